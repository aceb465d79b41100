// The editor of a server that was built without npm: the textarea itself, with line numbers, indentation and the server's checks.

// In milliseconds: how long typing must pause before a check.
const PAUSE = 500;

/**
 * @param {HTMLTextAreaElement} textarea
 * @param {import("./problems.js").Check} check
 */
export function enhance(textarea, check) {
  const numbers = Object.assign(document.createElement("pre"), { className: "line-numbers", ariaHidden: "true" });
  textarea.before(numbers);
  const align = () => (numbers.scrollTop = textarea.scrollTop);
  let timer = 0;
  function changed() {
    numbers.textContent = textarea.value.split("\n").map((_, i) => i + 1).join("\n");
    align();
    clearTimeout(timer);
    timer = window.setTimeout(() => check((range) => select(textarea, range)), PAUSE);
  }
  textarea.addEventListener("scroll", align);
  textarea.addEventListener("input", changed);
  textarea.addEventListener("keydown", (event) => {
    if (event.key === "Enter" && !(event.ctrlKey || event.metaKey || event.isComposing) && breakLine(textarea)) event.preventDefault();
  });
  addEventListener("pageshow", changed); // After the Back button, a browser may restore the text later than the editor starts.
  changed();
}

/**
 * Inserts a new line, indented to the first key of the current line, and reports whether the browser performed the insertion.
 * @param {HTMLTextAreaElement} textarea
 */
function breakLine({ value, selectionStart }) {
  const line = value.slice(0, selectionStart).split("\n").at(-1) ?? "";
  const indent = line.match(/^ *(- +(?=[\w./-]+:))?/)?.[0].length ?? 0;
  return document.execCommand("insertText", false, `\n${" ".repeat(indent)}`); // No newer call keeps the history of undo.
}

/**
 * @param {HTMLTextAreaElement} textarea
 * @param {import("./problems.js").Range} range
 */
function select(textarea, { from, to }) {
  textarea.setSelectionRange(from, to);
  textarea.focus();
  const line = textarea.value.slice(0, from).split("\n").length;
  textarea.scrollTop = line * parseFloat(getComputedStyle(textarea).lineHeight) - textarea.clientHeight / 2;
}
