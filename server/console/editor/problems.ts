// Shows what the server finds wrong with the text: at the lines, and in a list for those who cannot hover or have scrolled away.
import { type Diagnostic, linter, lintGutter } from "@codemirror/lint";
import type { Extension, Text } from "@codemirror/state";
import { EditorView } from "@codemirror/view";

// In milliseconds: how long typing must pause before a check, and how late the answer may be.
const PAUSE = 500;
const TIMEOUT = 15000;

/** Lines and columns count from 1, and columns count code points. A problem without a line concerns the whole text. */
interface Problem {
  line?: number;
  column?: number;
  message: string;
  hint?: string;
}

/** Posts the form to an address whenever typing pauses, and fills a list with the answer. */
export function showProblems(form: HTMLFormElement, address: string, list: HTMLElement): Extension {
  // A form that was refused comes back with its problems. The first check finds them again, and leads to the first one.
  let refused = document.querySelector("[data-editor-problems]");
  refused?.remove();
  let listed = "";
  const source = async (view: EditorView): Promise<Diagnostic[]> => {
    const { doc } = view.state;
    const problems = await check(form, address).catch((error: Error) => [{ message: `Cannot check the manifest: ${error.message}.` }] as Problem[]);
    if (view.state.doc !== doc) return []; // CodeMirror drops this result, and asks again.
    // A list that is filled again loses the focus, and is read out again.
    if (JSON.stringify(problems) !== listed) list.replaceChildren(...problems.map((problem) => listItem(view, problem)));
    listed = JSON.stringify(problems);
    if (refused && !view.hasFocus) list.querySelector("button")?.click();
    refused = null;
    return problems.filter(({ line }) => line).map((problem) => ({ ...rangeOf(doc, problem), severity: "error", message: sentence(problem) }));
  };
  return [linter(source, { delay: PAUSE }), lintGutter()];
}

async function check(form: HTMLFormElement, address: string): Promise<Problem[]> {
  const body = new URLSearchParams([...new FormData(form)].map(([name, value]) => [name, String(value)]));
  const response = await fetch(address, { method: "POST", body, signal: AbortSignal.timeout(TIMEOUT) }).catch(() => {
    throw new Error("the server does not answer");
  });
  if (response.status === 401) throw new Error("your session has ended. Sign in again in another tab, and your text stays here");
  if (!response.ok) throw new Error(`the server answers with status ${response.status}`);
  return (await response.json()).problems ?? [];
}

/** Returns the word at a problem's column or, if there is none, the line without its indentation. */
function rangeOf(doc: Text, { line = 1, column = 0 }: Problem): { from: number; to: number } {
  const { from, to, text } = doc.line(Math.min(line, doc.lines));
  const offset = [...text].slice(0, Math.max(column - 1, 0)).join("").length;
  const word = column > 0 && text.slice(offset).match(/^(\w[^\s,}\]]*?(?=:?(?:[\s,}\]]|$))|\S+)/)?.[0];
  return word ? { from: from + offset, to: from + offset + word.length } : { from: to - text.trimStart().length, to };
}

function sentence({ message, hint }: Problem): string {
  return hint ? `${message}\n${hint}` : message;
}

function listItem(view: EditorView, problem: Problem): HTMLElement {
  const item = document.createElement("li");
  item.className = "banner bad";
  if (problem.line) {
    const button = Object.assign(document.createElement("button"), { type: "button", textContent: `Line ${problem.line}` });
    button.addEventListener("click", () => {
      const anchor = rangeOf(view.state.doc, problem).from;
      view.dispatch({ selection: { anchor }, effects: EditorView.scrollIntoView(anchor, { yMargin: 80, xMargin: 80 }) });
      view.focus();
    });
    item.append(button);
  }
  item.append(Object.assign(document.createElement("span"), { textContent: sentence(problem) }));
  return item;
}
