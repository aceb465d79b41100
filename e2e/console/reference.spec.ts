import { expect } from "@playwright/test";
import { follow, phone, test } from "./harness";

test("the API reference is one click away, has an index and fits a phone", async ({ admin: page }) => {
  await page.goto("/");
  await follow(page, "API reference");
  await page.locator('.index a[href="#ScalePool"]').click();
  await expect(page.locator(":target")).toContainText("/v1/pools/{name}:scale");
  await page.setViewportSize(phone);
  expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBeLessThanOrEqual(phone.width);
});
