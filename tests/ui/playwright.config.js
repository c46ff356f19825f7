import { defineConfig } from "@playwright/test";
import { existsSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

// The full browser needs much more CPU time, because it opens a window for each test.
const BROWSERS = ["/usr/bin/chromium-headless-shell", "/usr/bin/chromium"];

export default defineConfig({
  // Each worker has its own cluster, and runs one test at a time. The tests often wait, so three share two cores.
  workers: 3,
  timeout: 120_000,
  expect: { timeout: 30_000 },
  reporter: "list",
  outputDir: join(tmpdir(), `mesos-ui-results-${process.getuid()}`),
  use: {
    actionTimeout: 30_000,
    viewport: { width: 1360, height: 860 },
    launchOptions: { executablePath: process.env.CHROMIUM ?? BROWSERS.find(existsSync) },
  },
});
