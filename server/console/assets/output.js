import { sleep } from "./live.js";

// In milliseconds: the time before a broken stream is opened again.
const RETRY = 2000;
// In characters: the limit on the page's total output, and the minimum share of each terminal.
const MOST = 2 << 20;
const LEAST = 2 << 10;

/**
 * One machine's output in one workflow step. It is stored here because it can arrive before the page has an element for it, and must
 * survive when a refresh replaces that element.
 * @typedef {{ element: HTMLElement, length: number }} Terminal
 * @type {Map<string, Terminal>}
 */
const terminals = new Map();

/**
 * Appends a run's output to its terminals as it is printed, until the run ends. Appending keeps the selection, and the style sheet
 * keeps a terminal at its end unless the reader has scrolled up.
 * @param {HTMLElement} steps
 */
export async function followOutput(steps) {
  const url = steps.dataset.output ?? "";
  const tail = Number(steps.dataset.tail);
  new MutationObserver(mount).observe(steps, { childList: true, subtree: true });
  while (!(await read(url, tail).catch(() => false))) await sleep(RETRY);
}

/**
 * Reads the output stream, starting with the tail of each command's output, and reports whether there is no more output to wait for.
 * @param {string} url
 * @param {number} tail
 */
async function read(url, tail) {
  const response = await fetch(url);
  if (!response.ok || !response.body) return response.status < 429;
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  const seen = new Set();
  let rest = "";
  for (let next = await reader.read(); !next.done; next = await reader.read()) {
    const lines = (rest + next.value).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines) {
      const span = JSON.parse(line);
      if (!span.terminal) return true;
      if (!seen.has(span.terminal)) terminals.set(span.terminal, { element: document.createElement("span"), length: 0 });
      seen.add(span.terminal);
      append(span, Math.max(LEAST, Math.min(4 * tail, MOST / terminals.size)));
    }
    mount();
  }
  return false;
}

/**
 * @param {{ terminal: string, class: string, text: string }} span
 * @param {number} most
 */
function append(span, most) {
  const terminal = terminals.get(span.terminal);
  if (!terminal) return;
  const text = span.text.slice(-most);
  terminal.element.append(Object.assign(document.createElement("span"), { className: span.class, textContent: text }));
  // Each span adds a fixed overhead to the length, so that the number of short spans is bounded too.
  const cost = (/** @type {string} */ content) => content.length + 32;
  terminal.length += cost(text);
  while (terminal.length > most && terminal.element.childNodes.length > 1) {
    terminal.length -= cost(terminal.element.firstChild?.textContent ?? "");
    terminal.element.firstChild?.remove();
    terminal.element.className = "cut";
  }
}

function mount() {
  for (const place of document.querySelectorAll("pre[data-keep]")) {
    const element = terminals.get(place.id)?.element;
    if (element && element.parentNode !== place) place.replaceChildren(element);
  }
}
