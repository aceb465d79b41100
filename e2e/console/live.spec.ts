import { expect } from "@playwright/test";
import { apply, shows, test } from "./harness";

test("a new event appears, and the reader keeps their place", async ({ admin: page }) => {
  await page.goto("/events?q=Created");
  await page.getByRole("searchbox", { name: "Filter" }).fill("half a thou");
  const row = (await page.locator("tbody tr").nth(8).elementHandle())!;
  await page.setViewportSize({ width: 1360, height: 300 });
  await row.evaluate((element) => {
    element.closest<HTMLElement>(".scroll")!.focus();
    element.scrollIntoView();
  });
  await page.evaluate(() => new Promise(requestAnimationFrame));
  apply("User", "newcomer", { role: "viewer" });
  await shows(page, "newcomer was created");
  await expect.poll(async () => Math.abs((await row.boundingBox())!.y)).toBeLessThan(3);
  await expect(page.locator(".scroll")).toBeFocused();
  await expect(page.getByRole("searchbox", { name: "Filter" })).toHaveValue("half a thou");
});

test("a page warns while the server does not answer, and recovers", async ({ admin: page, expectedErrors }) => {
  expectedErrors.push(/ERR_FAILED/);
  await page.route(/\/changes/, (route) => route.abort(), { times: 1 });
  let recover = () => {};
  const recovered = new Promise<void>((resolve) => (recover = resolve));
  await page.route("/runs/compact-1", async (route, request) => {
    if (!request.isNavigationRequest()) await recovered;
    await route.continue();
  });
  await page.goto("/runs/compact-1");
  await page.locator("#step-0 > summary").click();
  await expect(page.locator("#offline")).toBeVisible();
  recover();
  await expect(page.locator("#offline")).toBeHidden();
  await expect(page.locator("#step-0")).not.toHaveAttribute("open");
});
