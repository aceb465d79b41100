import { test as base, expect, type Page } from "@playwright/test";
import { execFileSync } from "node:child_process";
import { randomUUID } from "node:crypto";

/** An injection payload for every field that users fill in. If it is ever parsed as HTML, the page gets an element #injected. */
export const markup = `"'><b id=injected>bold</b>`;

export const desktop = { width: 1360, height: 860 };
export const phone = { width: 390, height: 844 };

export function cli(args: string[], input = ""): string {
  return execFileSync(`${__dirname}/../../bin/provisionr`, args, { input, encoding: "utf8", stdio: "pipe", timeout: 180_000 });
}

export function apply(kind: string, name: string, spec: object) {
  cli(["apply", "--yes", "--no-wait", "-f", "-"], JSON.stringify({ apiVersion: "provisionr/v1", kind, metadata: { name }, spec }));
}

export function applySimulator() {
  apply("Provider", "sim", { sim: { owner: "s1", latency: "1ms", boot: "1ms", consistency: "1ms" } });
  apply("Network", "sim", { provider: "sim", cidr: "127.119.0.0/20", managed: true });
}

export const os = { distribution: "debian", release: "12" };

export function applySimulatedPool(name: string, size: number, spec = {}) {
  apply("Pool", name, { size, os, provider: "sim", network: "sim", ...spec });
}

/** Waits until the output of a CLI command matches. */
export async function until(args: string[], pattern: RegExp) {
  await expect(() => expect(cli(args)).toMatch(pattern)).toPass({ intervals: [300, 1000, 2000] });
}

export const rolledOut = (pool: string) => until(["rollout", "status", pool, "-o", "json"], /"proven":\s*\d+,\s*"state":\s*"done"/);

export function newToken(role: string, ...flags: string[]) {
  const name = `${role}-${randomUUID().slice(0, 8)}`;
  return { name, secret: cli(["token", "create", name, "--role", role, ...flags]).match(/pvr_\S+/)![0] };
}

export const follow = (page: Page, name: string | RegExp) => page.getByRole("link", { name, exact: true }).first().click();
export async function more(page: Page, name: string) {
  await page.locator("#more-actions summary").click();
  await follow(page, name);
}
export const press = (page: Page, name: string) => page.getByRole("button", { name, exact: true }).click();

export async function shows(page: Page, text: string | RegExp) {
  await expect(page.locator("main")).toContainText(text, { useInnerText: true });
  expect(await page.locator("#injected").count()).toBe(0);
}

export const isShort = () => base.info().project.name === "short";
const isChromium = (page: Page) => page.context().browser()?.browserType().name() === "chromium";

/** Replaces the text of either editor. Playwright's fill would replace only the lines that CodeMirror has drawn. */
export async function rewrite(page: Page, text: string) {
  await page.locator(".cm-content, .line-numbers + textarea").press("Control+a");
  if (isChromium(page)) return page.keyboard.insertText(text);
  // In Firefox insertText presses keys, and the editor would indent each line again.
  await page.evaluate((text) => navigator.clipboard.writeText(text), text);
  await page.keyboard.press("Control+v");
}

export async function signIn(page: Page, secret: string, path = "/") {
  await page.goto(path);
  await page.getByLabel("Token").fill(secret);
  await press(page, "Sign in");
  await page.locator("#footer").waitFor();
}

let adminToken: string | undefined;

export const test = base.extend<{ admin: Page; expectedErrors: RegExp[] }>({
  // In Firefox a click returns before its page has loaded, and Playwright confuses a navigation that begins meanwhile with that one.
  page: async ({ page }, use) => {
    const goto = page.goto.bind(page);
    if (!isChromium(page)) page.goto = (url, options) => page.waitForLoadState().then(() => goto(url, options));
    await use(page);
  },
  // Fails a test on any request to another origin, and on any error in the browser's console that the test has not added here.
  expectedErrors: [
    async ({ page, baseURL }, use) => {
      const expected: RegExp[] = [];
      const errors: string[] = [];
      page.on("pageerror", (error) => errors.push(error.message));
      page.on("console", (message) => message.type() === "error" && errors.push(`${message.text()} ${message.location().url}`));
      page.on("request", (request) => request.url().startsWith(baseURL!) || errors.push(`request to ${request.url()}`));
      await use(expected);
      expect(errors.filter((error) => !expected.some((pattern) => pattern.test(error)))).toEqual([]);
    },
    { auto: true },
  ],
  admin: async ({ page }, use) => {
    await page.request.post("/sign-in", { form: { token: (adminToken ??= newToken("admin").secret) } });
    await use(page);
  },
});
