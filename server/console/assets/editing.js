/**
 * Asks before a page with unsaved text is left, and loads the editor for that text if the server has it.
 * @param {HTMLTextAreaElement} textarea
 * @param {string | undefined} script The editor's address.
 */
export async function edit(textarea, script) {
  let submitted = false;
  textarea.form?.addEventListener("submit", () => (submitted = true));
  addEventListener("beforeunload", (event) => {
    const unsaved = textarea.value !== textarea.defaultValue || "unsaved" in textarea.dataset;
    if (unsaved && !submitted) event.preventDefault();
    submitted = false; // The page may stay, or come back.
  });
  if (script) (await import(script)).enhance(textarea);
}
