import { expect } from "@playwright/test";
import { cli, markup, press, rewrite, shows, test } from "./harness";

test("the plain editor numbers lines, leads to an error and keeps the indentation", async ({ admin: page }) => {
  // A server built with `go install` does not have the bundled editor.
  const body = 'export * from "../plain-editor.js";';
  await page.route("/assets/built/editor.js", (route) => route.fulfill({ contentType: "text/javascript", body }));
  await page.goto("/new?example=web&name=plain&provider=local");
  const [text, numbers] = [page.getByLabel("Manifest"), page.locator(".line-numbers")];
  const start = `apiVersion: provisionr/v1\nkind: Pool\nmetadata: {name: plain}\n${"# é😀\n".repeat(60)}spec:\n  provider: local\n`;
  await rewrite(page, `${start}  sise: 0`);
  await page.unrouteAll(); // While Playwright intercepts in Firefox, a redirect loses the cookie that it sets.
  await page.keyboard.type('\nos: {distribution: debian, release: "12"}');
  await expect(text).toHaveValue(/sise: 0\n  os:/);
  await expect(numbers).toHaveText(/^1\n2\n.*\n67$/s);

  await text.evaluate((element) => element.scrollTo(0, 0));
  await press(page, "Line 66");
  await expect(page.locator(".problems")).toContainText(/sise.*size/s);
  const scrolled = (element: Element) => Math.round(element.scrollTop);
  expect(await text.evaluate(scrolled)).toBeGreaterThan(500);
  await expect.poll(() => numbers.evaluate(scrolled)).toBe(await text.evaluate(scrolled));
  await page.keyboard.insertText(`x${markup}`);
  await expect(page.locator(".problems")).toContainText("<b id=injected>");
  await rewrite(page, (await text.inputValue()).replace(`x${markup}:`, "size:"));
  await expect(page.locator(".problems")).toBeEmpty();

  await press(page, "Plan");
  await press(page, "Apply");
  await shows(page, "The manifest is applied");
  cli(["delete", "pool", "plain", "--yes"]);
});
