/**
 * Asks before a page with unsaved text is left, and loads the editor for that text if the server has it.
 * @param {HTMLTextAreaElement} textarea
 * @param {string | undefined} script The editor's address.
 */
export async function edit(textarea, script) {
  askBeforeLeaving(textarea.form, () => textarea.value !== textarea.defaultValue || "unsaved" in textarea.dataset);
  if (script) (await import(script)).enhance(textarea);
}

/**
 * Asks before a page is left in any other way than by sending its form.
 * @param {HTMLFormElement | null} form
 * @param {() => boolean} unsaved
 */
export function askBeforeLeaving(form, unsaved) {
  let submitted = false;
  form?.addEventListener("submit", () => (submitted = true));
  addEventListener("beforeunload", (event) => {
    if (unsaved() && !submitted) event.preventDefault();
    submitted = false; // The page may stay, or come back.
  });
}
