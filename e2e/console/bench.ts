// Measures the console with a pool of 1,000 simulated machines, which run the real agent inside the server's process.
import { expect } from "@playwright/test";
import { applySimulatedPool, applySimulator, newToken, rolledOut, test } from "./harness";

function report(name: string, samples: number[], unit: string, goal: number) {
  const median = samples.sort((a, b) => a - b)[samples.length >> 1];
  console.log(`RESULT console-${name} ${median.toFixed(1)} ${unit} goal ${goal} ${median <= goal ? "ok" : "short"}`);
}

test("1,000 machines", async ({ admin: page, context, request }) => {
  test.slow(); // The simulator launches two machines a second, like EC2.
  applySimulator();
  applySimulatedPool("big", 1000);
  await rolledOut("big");

  const paths = { overview: "/", pools: "/pools", machines: "/machines", proofs: "/pools/big/proofs", pool: "/pools/big" };
  for (const [name, path] of Object.entries(paths)) {
    const loads: PerformanceNavigationTiming[] = [];
    for (let i = 0; i < 11; i++) {
      await page.goto(path);
      loads.push(await page.evaluate(() => performance.getEntriesByType("navigation")[0].toJSON()));
    }
    report(`${name}-first-byte`, loads.map((load) => load.responseStart - load.requestStart), "ms", 50);
    report(`${name}-loaded`, loads.map((load) => load.domComplete), "ms", 500);
    report(`${name}-size`, loads.map((load) => load.decodedBodySize / 1024), "KiB", 256);
  }
  await expect(page.locator(".cells a")).toHaveCount(1000);
  await page.screenshot({ path: `${__dirname}/../../bin/screenshots/pools-big.png`, caret: "initial" });

  const devtools = await context.newCDPSession(page);
  const headers = { Authorization: `Bearer ${newToken("operator").secret}` };
  const delays: number[] = [];
  const nodes: number[] = [];
  for (let round = 0; round < 2; round++) {
    for (let i = 0; i < 20; i++) {
      const paused = i % 2 === 0;
      const start = performance.now();
      await expect(await request.post(`/v1/rollouts/big:${paused ? "pause" : "resume"}`, { headers, data: {} })).toBeOK();
      await page.evaluate(async (paused) => {
        while (Boolean(document.getElementById("rollout")) !== paused) await new Promise(requestAnimationFrame);
      }, paused);
      delays.push(performance.now() - start);
    }
    await devtools.send("HeapProfiler.collectGarbage");
    nodes.push((await devtools.send("Memory.getDOMCounters")).nodes);
  }
  const heap = await devtools.send("Runtime.getHeapUsage");
  report("slowest-update", [Math.max(...delays)], "ms", 1000);
  report("browser-heap", [(heap.usedSize + heap.embedderHeapUsedSize) / 2 ** 20], "MiB", 32);
  report("nodes-after-40-to-20-updates", [nodes[1] / nodes[0]], "ratio", 1.1);
});
