import { patch } from "./patch.js";

// In milliseconds: the minimum interval between refreshes, the delay after a failed refresh, and how late a response may be.
const PAUSE = 300;
const RETRY = 2000;
const TIMEOUT = 15000;

/**
 * Keeps a page current for as long as the server asks for that, with one request at a time and none while the tab is hidden.
 * @param {HTMLElement} page
 * @param {HTMLElement} offline The warning to show while refreshing fails.
 */
export async function follow(page, offline) {
  // Refreshing pauses while a form is being sent, because a reload would cancel the navigation to its result.
  /** @type {Promise<unknown> | undefined} */
  let sending;
  addEventListener("submit", (event) => {
    if (!event.defaultPrevented) sending = sleep(TIMEOUT);
  });
  while (Number(page.dataset.seconds)) {
    try {
      if (offline.hidden) await nextChange(page.dataset);
      if (document.hidden) await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
      await sending;
      const next = await fetchPage();
      await sending;
      if (!next) return location.reload(); // The session has ended, and the server shows the sign-in form.
      patch(page, next);
      offline.hidden = true;
      await sleep(PAUSE);
    } catch {
      await sleep(RETRY); // Leaving the page cancels requests too, which must not flash the warning.
      offline.hidden = false;
    }
  }
}

/** @param {DOMStringMap} refresh */
async function nextChange({ seconds = "", after, pool = "" }) {
  const wait = Number(seconds) * 1000;
  if (after === undefined) return sleep(wait);
  await fetch(`/changes?${new URLSearchParams({ seconds, after, pool })}`, { signal: AbortSignal.timeout(wait + TIMEOUT) });
}

async function fetchPage() {
  const response = await fetch(location.href, { signal: AbortSignal.timeout(TIMEOUT) });
  if (response.status >= 429) throw new Error(`status ${response.status}`);
  return new DOMParser().parseFromString(await response.text(), "text/html").getElementById("page");
}

/** @param {number} milliseconds */
export function sleep(milliseconds) {
  return new Promise((resolve) => setTimeout(resolve, milliseconds));
}
