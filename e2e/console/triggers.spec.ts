import { expect } from "@playwright/test";
import { apply, cli, follow, markup, newToken, press, shows, test, until } from "./harness";

test("a failing workflow needs a person, who suspends it and acknowledges the failure", async ({ admin: page }) => {
  apply("Workflow", "nightly", { triggers: [{ schedule: "0 4 29 2 *" }], steps: [{ name: "ask", approve: {}, timeout: "1s" }] });
  const headers = { Authorization: `Bearer ${newToken("operator").secret}` };
  await expect(await page.request.post("/v1/workflows/nightly:webhook", { headers })).toBeOK();
  await until(["workflow", "runs"], /nightly-1 +expired/);
  await page.goto("/");
  await follow(page, /Workflow nightly has failed/);
  await follow(page, "Suspend nightly");
  await page.getByLabel("Reason").fill(markup);
  await press(page, "Suspend");
  await shows(page, /It has failed.*Its schedules are suspended by/s);
  await follow(page, "Acknowledge nightly");
  await press(page, "Acknowledge");
  await expect(page.locator("main")).not.toContainText("It has failed");
  cli(["workflow", "delete", "nightly", "--yes"]);
});
