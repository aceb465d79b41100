// The jobs of examples/jobs: ann starts each in the console, and bob approves it. TestJobs in ../workflows/jobs_long_test.go makes the pools.
import { expect, test as base, type Browser, type Page } from "@playwright/test";
import { apply, cli, follow, newToken, press, shows, signIn } from "./harness";

async function session(browser: Browser, user: string, use: (page: Page) => Promise<void>) {
  apply("User", user, { role: "operator" });
  const page = await browser.newPage();
  await signIn(page, newToken("operator", "--user", user).secret);
  await use(page);
  await page.close();
}

const test = base.extend<{ ann: Page; bob: Page }>({
  ann: ({ browser }, use) => session(browser, "ann", use),
  bob: ({ browser }, use) => session(browser, "bob", use),
});

const on = (machine: string, ...command: string[]) => cli(["exec", machine, "--", ...command]).trim();
const sql = (machine: string, statement: string) => on(machine, "sql", "-c", statement);
const eventually = (check: () => void) => expect(check).toPass({ timeout: 60_000 });

/** Fills in a workflow's form, and goes on to its review. */
async function review(page: Page, workflow: string, parameters: Record<string, string | boolean>) {
  await page.goto("/workflows");
  await follow(page, `Start ${workflow}`);
  for (const [name, value] of Object.entries(parameters)) {
    const field = page.locator(`[name="p.${name}"]`).first();
    if (typeof value === "boolean") await field.setChecked(value);
    else if (await field.evaluate((e) => e instanceof HTMLSelectElement)) await field.selectOption(value);
    else await field.fill(value);
  }
  if (Object.keys(parameters).length > 0) await press(page, "Review");
}

/** Starts the run that ann has reviewed, lets bob read and approve it, and waits for its end. */
async function run(ann: Page, bob: Page, reads: (string | RegExp)[], outcome = "succeeded") {
  const timeout = 1_800_000;
  const state = ann.locator("#heading .badge");
  await press(ann, "Start");
  await expect(state).toHaveText(/waiting|failed|paused/, { timeout });
  expect(await state.textContent(), await ann.locator("main").innerText()).toBe("waiting");
  await bob.goto(ann.url());
  await follow(bob, "Approve or reject");
  for (const text of reads) await shows(bob, text);
  await press(bob, "Approve");
  await shows(ann, "bob approved");
  await expect(state).toHaveText(/succeeded|failed|paused/, { timeout });
  expect(await state.textContent(), await ann.locator("main").innerText()).toBe(outcome);
}

test("a cold backup and its restore", async ({ ann, bob }) => {
  sql("db-1", "CREATE TABLE orders AS SELECT n, md5(n::text) FROM generate_series(1, 500000) n");
  await review(ann, "cold-backup", { machine: "db-1" });
  await run(ann, bob, ["systemctl stop db", "tar -czf backup.tar.gz.new", "root", "db-1"]);
  await shows(ann, /Database cluster state: +shut down/);

  sql("db-1", "DROP TABLE orders");
  await review(ann, "restore", { machine: "db-1", other: "db-2" });
  await run(ann, bob, [/Go back to the backup of \w{3} /, "mv unpacked/data data"]);
  for (const machine of ["db-1", "db-2"]) expect(sql(machine, "SELECT count(*) FROM orders")).toBe("500000");
});

test("a switchover", async ({ ann, bob }) => {
  sql("db-1", "CREATE TABLE words AS SELECT 'before' AS word");
  await review(ann, "switchover", {});
  await run(ann, bob, ["from db-1 to db-2", "pg_promote()"]);
  sql("db-2", "INSERT INTO words VALUES ('after')");
  await eventually(() => expect(sql("db-1", "SELECT count(*), pg_is_in_recovery() FROM words")).toBe("2|t"));
});

test("a rotation of a password", async ({ ann, bob }) => {
  const password = `n3w 'pass" $word\\`;
  const signsIn = (given: string) => on("db-1", "env", `PGPASSWORD=${given}`, "psql", "-Atw", "-h", "localhost", "postgres", "analyst", "-c", "SELECT 1");
  sql("db-2", "CREATE ROLE analyst LOGIN PASSWORD 'old'");
  await review(ann, "rotate-password", { login: "analyst", disconnect: true });
  await ann.locator("[type=password]").fill(password);
  await run(ann, bob, ["ALTER ROLE", "PARAM_login=analyst"]);
  const record = cli(["workflow", "show", "rotate-password-1", "-o", "json"]) + cli(["events", "--limit", "1000"]) + (await ann.content());
  expect(record).not.toContain("n3w");
  expect(signsIn(password)).toBe("1");
  expect(() => signsIn("old")).toThrow(/authentication failed/);
});

test("a release with a rollback", async ({ ann, bob }) => {
  const served = () => on("shop-2", "curl", "-s", "localhost:8080/order");
  await review(ann, "release", { version: "2.0 #1" });
  await run(ann, bob, ["Replace 1.0 by 2.0 #1?", "/etc/shop/version"]);
  expect(served()).toBe("2.0 #1 on shop-2");

  await review(ann, "release", { version: "3.0 broken" });
  await run(ann, bob, ["Replace 2.0 #1 by 3.0 broken?"], "failed");
  await shows(ann, "takes no orders, and was rolled back");
  expect(served()).toBe("2.0 #1 on shop-2");
});

test("a kernel update with reboots", async ({ ann, bob }) => {
  test.setTimeout(3_600_000); // Without KVM the machines are emulated.
  expect(on("vm-2", "uname", "-r")).toMatch(/^6\.1\./);
  await review(ann, "kernel-update", { pool: "vm", package: "linux-image-6.12-cloud-amd64" });
  await run(ann, bob, ["The first machine runs the new kernel", "vm-2", "apt-get"]);
  for (const machine of ["vm-1", "vm-2"]) expect(on(machine, "uname", "-r")).toMatch(/^6\.12\./);
});
