import type { Page } from "@playwright/test";
import { desktop, phone, test } from "./harness";
import { forms, pages } from "./pages";

async function capture(page: Page, name: string) {
  for (const [width, size] of Object.entries({ phone, desktop })) {
    await page.setViewportSize(size);
    for (const colorScheme of ["dark", "light"] as const) {
      await page.emulateMedia({ colorScheme });
      await page.screenshot({ path: `${__dirname}/../../bin/screenshots/${name}.${width}.${colorScheme}.png`, fullPage: true, caret: "initial" });
    }
  }
}

test("capture every page", async ({ admin: page, context }) => {
  for (const path of [...Object.keys(pages), ...forms]) {
    await page.goto(path);
    await capture(page, path.slice(1).split("?")[0].replaceAll("/", "-") || "overview");
  }
  await context.clearCookies();
  await page.goto("/");
  await capture(page, "sign-in");
});
