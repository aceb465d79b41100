// Adds live updates, copy buttons and a keyboard shortcut to pages that work without them.
import { follow } from "./live.js";
import { followOutput } from "./output.js";

document.documentElement.classList.add("scripted");
document.querySelectorAll("nav [aria-current]").forEach((link) => {
  link.parentElement?.scrollBy(link.getBoundingClientRect().right - innerWidth + 48, 0); // On a phone it may be out of sight.
});

document.addEventListener("click", async ({ target }) => {
  if (!(target instanceof HTMLElement) || !target.matches("[data-copy]") || !target.previousSibling) return;
  try {
    await navigator.clipboard.writeText(target.previousSibling.textContent ?? "");
    target.textContent = "Copied";
  } catch {
    getSelection()?.selectAllChildren(target.previousSibling);
    target.textContent = "Selected";
  }
  setTimeout(() => (target.textContent = "Copy"), 1500);
});

document.addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || document.activeElement?.matches("input, textarea, select")) return;
  event.preventDefault();
  document.getElementById("search")?.focus();
});

const page = document.getElementById("page");
const offline = document.getElementById("offline");
if (page && offline) follow(page, offline);

const steps = document.querySelector("[data-output]");
if (steps instanceof HTMLElement) followOutput(steps);
