import { Cluster, call } from "./cluster.js";
import { checkLayout, expect, follow, followSection, test } from "./fixtures.js";

// The agents must report often, so this file has its own cluster.
let cluster;
test.beforeAll(() => {
  cluster = new Cluster();
  cluster.env.MESOS_USAGE_REPORT_INTERVAL = "1secs";
  return cluster.start();
});
test.afterAll(() => cluster.stop());

test("usage is charted, and an idle app gets a smaller size", async ({ page }) => {
  const leader = await cluster.leader();
  await page.goto(`${leader}/`);
  await followSection(page, "Usage");
  await expect(page.getByText("No usage in this time")).toBeVisible();

  await call("POST", `${cluster.marathon}/v2/apps`, { id: "shop/idle", cmd: "sleep 600", cpus: 2, mem: 2048 });
  const busy = { id: "busy", cmd: "timeout 5 yes >/dev/null; sleep 600", cpus: 0.1, mem: 48 };
  await call("POST", `${cluster.marathon}/v2/apps`, busy);
  const totals = page.locator(".card", { hasText: "Used / allocated" });
  await expect(page.getByRole("img", { name: "CPU hours per day" }).locator("g")).toHaveCount(8);
  await follow(totals, "Workload");
  await expect(totals.locator("tbody tr")).toContainText(["/shop/idle", "/busy"]);
  await follow(page, "24 hours");
  await expect(page.getByRole("img", { name: "Memory GiB hours per hour" }).locator("g")).toHaveCount(25);

  const oversized = page.locator(".card", { hasText: "Oversized workloads" });
  await expect(oversized).toContainText("No suggestions");
  await page.goto(`${page.url()}&min_runtime=3secs`);
  await expect(oversized.locator("tbody tr")).toHaveText([/\/shop\/idle.*2 → 0\.\d.*2 GiB → \d+ MiB/]);
  await checkLayout(page, "usage-history");
});
