import { expect } from "@playwright/test";
import { applySimulatedPool, cli, follow, press, rolledOut, shows, test } from "./harness";

test("set a secret and change it, and find its value nowhere", async ({ admin: page }) => {
  const seen: string[] = [];
  page.on("request", (request) => seen.push(request.url()));
  await page.goto("/secrets");
  await follow(page, "Set a secret");
  await page.getByRole("textbox", { name: "Name" }).fill("tls-key");
  await press(page, "Review");
  await page.getByLabel("Value").fill("s3cret");
  await press(page, "Set secret");
  await shows(page, "Secret tls-key is set");

  applySimulatedPool("proxy", 1, { files: [{ path: "/etc/key", secret: "tls-key" }] });
  await rolledOut("proxy");
  cli(["rollout", "pause", "proxy"]);
  await follow(page, "Change tls-key");
  await shows(page, /revision 1, is replaced.*pool proxy gets a new value/is);
  await page.getByLabel("Or several lines").fill("s3cret\nlines\n");
  await press(page, "Set secret");
  await shows(page, "It waits for a paused or halted rollout in proxy");
  seen.push(await page.content());
  await page.goBack();
  await expect(page.getByLabel("Or several lines")).toHaveValue("");

  await page.goto("/audit?q=tls-key");
  await shows(page, "set secret tls-key");
  seen.push(await page.content(), cli(["events", "-o", "json"]));
  expect(seen.join()).not.toMatch(new RegExp(`s3cret|${btoa("s3cret")}`));
  cli(["rollout", "resume", "proxy"]);
});
