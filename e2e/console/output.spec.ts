import { expect } from "@playwright/test";
import { apply, cli, markup, shows, test } from "./harness";

test("output appears while it is printed, and the reader keeps their place", async ({ admin: page }) => {
  const script = `seq 200; echo "$PARAM_note" >&2; until [ -e /run/printed ]; do date +now=%s%3N; sleep 0.3; done; echo finished`;
  const steps = [{ name: "print", machines: { names: ["zk-1"], nonDisruptive: true, steps: [{ script }] } }];
  apply("Workflow", "printing", { parameters: [{ name: "note" }], steps });
  const run = cli(["workflow", "run", "printing", "--detach", "-p", `note=${markup}`]).match(/printing-\d+/)![0];
  await page.goto(`/runs/${run}`);
  const output = page.locator("pre[data-keep]");
  await expect(output.locator("span > .stderr")).toHaveText(markup);

  // The machine shares the browser's clock.
  const delay = await output.evaluate(async (element) => {
    const delays: number[] = [];
    while (delays.length < 7) {
      await new Promise((resolve) => new MutationObserver(resolve).observe(element, { childList: true, subtree: true }));
      const printed = element.textContent?.match(/now=(\d+)\n$/);
      if (printed) delays.push((Date.now() - Number(printed[1])) / 1000);
    }
    return delays.sort((a, b) => a - b)[3];
  });
  console.log(`RESULT console-output-delay ${delay.toFixed(2)} s goal 1 ${delay > 1 ? "short" : "ok"}`);

  const terminal = page.locator(".terminal");
  expect(await terminal.evaluate((element) => element.scrollTop)).toBe(0); // The end, in a reversed column.
  const selected = output.locator(".stderr");
  await terminal.evaluate((element) => element.scrollBy(0, -100));
  await selected.selectText();
  const place = async () => (await selected.boundingBox())!.y - (await terminal.boundingBox())!.y;
  const before = await place();
  cli(["exec", "zk-1", "--", "touch", "/run/printed"]);
  await expect(output).toContainText(/^finished$/m, { useInnerText: true });
  await shows(page, "succeeded");
  expect(Math.abs((await place()) - before)).toBeLessThan(3);
  expect(await page.evaluate(() => getSelection()?.toString())).toContain(markup);

  const download = await page.request.get((await page.getByRole("link", { name: "Download the whole output" }).getAttribute("href"))!);
  expect(await download.text()).toMatch(/\n1\n2\n[^]*\nfinished\n$/);
});
