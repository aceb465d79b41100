// Adds live updates, copy buttons and a keyboard shortcut to pages that work without them.
import { askBeforeLeaving, edit } from "./editing.js";
import { follow } from "./live.js";
import { followLogs } from "./logs.js";
import { followOutput } from "./output.js";

document.documentElement.classList.add("scripted");
document.querySelectorAll("nav [aria-current]").forEach((link) => {
  link.parentElement?.scrollBy(link.getBoundingClientRect().right - innerWidth + 48, 0); // On a phone it may be out of sight.
});

// A button copies the element whose ID it names, or else the node before it.
document.addEventListener("click", async ({ target }) => {
  if (!(target instanceof HTMLElement) || !target.matches("[data-copy]")) return;
  const source = target.dataset.copy ? document.getElementById(target.dataset.copy) : target.previousSibling;
  if (!source) return;
  try {
    await navigator.clipboard.writeText(source.textContent ?? "");
    target.textContent = "Copied";
  } catch {
    getSelection()?.selectAllChildren(source);
    target.textContent = "Selected";
  }
  setTimeout(() => (target.textContent = "Copy"), 1500);
});

// A menu closes at Escape, and at a click elsewhere.
for (const type of ["click", "keydown"]) {
  document.addEventListener(type, (event) => {
    const menu = document.querySelector(".menu[open]");
    if (menu && (event instanceof KeyboardEvent ? event.key === "Escape" : !event.composedPath().includes(menu))) menu.removeAttribute("open");
  });
}

document.addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || document.activeElement?.matches("input, textarea, select, .editor")) return;
  event.preventDefault();
  document.getElementById("search")?.focus();
});

// Enter adds a line to a text, so Ctrl+Enter sends its form. A form with several buttons needs a choice.
document.addEventListener("keydown", (event) => {
  const form = event.target instanceof HTMLTextAreaElement ? event.target.form : null;
  if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey) || form?.querySelectorAll("button").length !== 1) return;
  event.preventDefault();
  form.requestSubmit();
});

// A field of one line would join pasted lines, which changes their meaning unseen.
document.addEventListener("paste", (event) => {
  const field = event.target;
  if (!(field instanceof HTMLInputElement) || !/[\r\n]/.test(event.clipboardData?.getData("text").trim() ?? "")) return;
  event.preventDefault();
  field.setCustomValidity("Nothing was pasted: this field takes one line, and the text has several.");
  field.reportValidity();
  for (const type of ["input", "blur"]) field.addEventListener(type, () => field.setCustomValidity(""), { once: true });
});

const plan = document.querySelector("form[data-unsaved]");
if (plan instanceof HTMLFormElement) askBeforeLeaving(plan, () => true);

const manifest = document.querySelector("textarea[data-editor]");
if (manifest instanceof HTMLTextAreaElement) edit(manifest, document.documentElement.dataset.editorScript);

const page = document.getElementById("page");
const offline = document.getElementById("offline");
if (page && offline) follow(page, offline);

const steps = document.querySelector("[data-output]");
if (steps instanceof HTMLElement) followOutput(steps);

const log = document.querySelector("[data-logs]");
if (log instanceof HTMLElement) followLogs(log);
