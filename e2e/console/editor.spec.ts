import { expect, type Page } from "@playwright/test";
import { follow, rewrite, test } from "./harness";

const textarea = (page: Page) => page.locator("textarea[data-editor]");
const pool = "apiVersion: provisionr/v1\nkind: Pool\nmetadata: {name: zk}\nspec:\n";

/** Fills the editor, with the cursor in place of the ‸. */
async function write(page: Page, text: string) {
  await rewrite(page, text.replace("‸", ""));
  for (const _ of text.split("‸")[1] ?? "") await page.keyboard.press("ArrowLeft");
}

test("the editor completes keys and values by the kind of their document", async ({ admin: page }) => {
  await page.goto("/pools/zk/edit");
  for (const [before, completed, description] of [
    ["kind: Netw‸", "kind: Network", /^Network /],
    [`${pool}  os: {distri‸}`, `${pool}  os: {distribution: }`, /os-release/],
    [`${pool}  services:\n    - name: a\n      state: st‸`, `${pool}  services:\n    - name: a\n      state: stopped`, /running or stopped/],
    [`${pool}  size: 1\n---\nkind: Network\nspec:\n  cid‸`, `${pool}  size: 1\n---\nkind: Network\nspec:\n  cidr: `, /address/],
  ] as const) {
    await write(page, before);
    await page.keyboard.press("Control+Space");
    await expect(page.locator(".cm-completionInfo")).toHaveText(description);
    await page.getByRole("option", { selected: true }).click();
    await expect(textarea(page)).toHaveValue(completed);
  }
});

test("the editor marks an error at its line, lets the keyboard go, and asks before text is lost", async ({ admin: page }) => {
  await page.goto("/pools/zk/edit");
  await expect(page.getByRole("textbox", { name: "Manifest" }).and(page.locator(".cm-content"))).toBeVisible();
  await write(page, `${pool}  sise: 3\n  os: {distribution: debian, release: "12"}\n`);
  await expect(page.locator(".cm-line").nth(4).locator(".cm-lintRange-error")).toHaveText("sise");
  await expect(page.locator(".problems")).toContainText(/Line 5.*size/s);

  await page.keyboard.type("# /"); // Elsewhere the slash goes to the search field.
  await expect(textarea(page)).toHaveValue(/# \/$/);
  await page.keyboard.press("Escape");
  await page.keyboard.press("Tab");
  await expect(page.getByRole("button", { name: "Line 5" })).toBeFocused();

  const asked = page.waitForEvent("dialog").then((dialog) => dialog.accept().then(() => dialog.type()));
  await follow(page, "Overview");
  expect(await asked).toBe("beforeunload");
});
