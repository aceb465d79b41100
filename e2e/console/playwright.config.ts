// TestConsole in ../console_test.go starts the cluster and runs one of these projects.
import { defineConfig } from "@playwright/test";
import { execSync } from "node:child_process";

export default defineConfig({
  workers: 1,
  maxFailures: 1,
  reporter: "list",
  outputDir: "../../bin/tests/console",
  timeout: 600_000,
  expect: { timeout: 180_000 },
  use: {
    baseURL: process.env.CONSOLE_URL,
    actionTimeout: 180_000,
    ignoreHTTPSErrors: true, // The cluster has its own certificate authority.
    launchOptions: {
      executablePath: process.env.CHROMIUM ?? execSync("command -v chromium", { encoding: "utf8" }).trim(),
      args: ["--disable-gpu", "--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
    },
  },
  projects: [
    { name: "scene", testMatch: "scene.ts" },
    { name: "tests", testMatch: "*.spec.ts", dependencies: ["scene"] },
    { name: "screenshots", testMatch: "screenshots.ts", dependencies: ["scene"] },
    { name: "pictures", testMatch: "pictures.ts" },
    { name: "jobs", testMatch: "jobs.ts" },
    { name: "bench", testMatch: "bench.ts" },
  ],
});
