import { expect } from "@playwright/test";
import { applySimulatedPool, cli, press, rewrite, shows, test } from "./harness";

test.describe("without JavaScript", { tag: ["@chromium", "@long"] }, () => {
  test.use({ javaScriptEnabled: false });

  test("create a pool from an example, and delete it", async ({ admin: page }) => {
    await page.goto("/new");
    await page.getByLabel("Name", { exact: true }).fill("made");
    await page.getByLabel("Provider").selectOption("sim");
    await page.getByRole("radio", { name: /^web/ }).check();
    await press(page, "Continue");
    await press(page, "Plan");
    await shows(page, "This creates made-[1-2]");
    await press(page, "Apply");
    await expect(page).toHaveURL("/pools/made/rollout");
    await page.goto("/pools/made/delete");
    await page.getByLabel("Name of the pool").fill("made");
    await press(page, "Delete pool");
    await shows(page, "Pool made is being deleted");
  });
});

test("the browser's Back button keeps an edit, and what it began with", async ({ admin: page, expectedErrors }) => {
  expectedErrors.push(/status of 409/);
  applySimulatedPool("edited", 0);
  await page.goto("/pools/edited/edit");
  await shows(page, "last applied from standard input");
  const text = page.locator("textarea[data-editor]");
  await rewrite(page, (await text.inputValue()).replace("size: 0", "size: 3 # mine"));
  await press(page, "Plan");
  await shows(page, "size: 0 -> 3");
  const asked = page.waitForEvent("dialog").then((dialog) => dialog.dismiss().then(() => dialog.type()));
  await page.getByLabel("Breadcrumb").getByRole("link").first().click({ noWaitAfter: true });
  expect(await asked).toBe("beforeunload");
  cli(["scale", "edited", "1", "--yes"]);
  await page.goBack();
  await expect(page.locator(".cm-content")).toContainText("# mine");
  await press(page, "Plan");
  await shows(page, "has been changed since you began to edit it");
  await expect(text).toHaveValue(/# mine/);
});
