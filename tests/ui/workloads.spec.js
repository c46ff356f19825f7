// The list of all workloads.

import { call, eventually } from "./cluster.js";
import { checkLayout, click, confirm, expect, follow, followSection, rows, test } from "./fixtures.js";

// Other files expect only Marathon and Chronos.
test.use({ clusterGroup: "workloads" });

test("list all kinds of workloads, and change them with the commands' verbs", async ({ page, cluster }) => {
  const [batch, services] = [await cluster.framework("batch"), await cluster.framework("services")];
  const web = { id: "/web", cmd: "exec sleep 600", cpus: 0.1, mem: 32, instances: 2 };
  await call("POST", `${cluster.marathon}/v2/apps`, web);
  await call("POST", `${cluster.chronos}/scheduler/iso8601`, { name: "report", command: "true", schedule: "R1/2999-01-01T00:00:00Z/PT1H" });
  await call("POST", `${batch}/v1/jobs`, { name: "render", command: "sleep 600", cpus: 0.1, mem: 32 });
  await call("POST", `${services}/v1/stacks`, { source: "name: shop\nservices: {api: {command: exec sleep 600, update: {watch: 1ms}}}" });

  const all = `${await cluster.leader()}/#/workloads`;
  const row = (name) => rows(page).filter({ has: page.getByRole("link", { name, exact: true }) });
  const dialog = page.getByRole("dialog");
  /** The dialog may open on the workload's own page. */
  async function change(name, verb, confirmation, instances) {
    await click(row(name), verb);
    if (instances) await dialog.getByLabel("Instances", { exact: true }).fill(instances);
    await click(dialog, confirmation);
    await expect(dialog).toBeHidden();
    await page.goto(all);
  }

  await page.goto(await cluster.leader());
  await followSection(page, "All workloads");
  await expect(rows(page)).toHaveCount(4);
  await expect(row("/web")).toContainText(/app of marathon.*running.*2 of 2/);
  await expect(row("/web").getByRole("button")).toHaveText(["Stop", "Restart", "Scale", "Roll back", "Remove"]);
  await expect(row("report").getByRole("button")).toHaveText(["Stop", "Remove"]);
  await checkLayout(page, "workloads");

  await change("report", "Stop", "Stop job");
  await follow(page.locator(".segmented"), "stopped");
  await expect(rows(page)).toHaveText([/report.*stopped/]);
  await change("report", "Restart", "Restart job");
  await expect(row("report")).toContainText("idle");
  await change("report", "Remove", "Remove job");
  // The rows below move up when the job has gone.
  await expect(rows(page)).toHaveCount(3);
  await change("1 (render)", "Stop", "Stop batch job");
  await click(row("1 (render)"), "Remove");
  await dialog.getByLabel(/destroy its data/).check();
  await click(dialog, "Remove batch job");
  await expect(dialog).toBeHidden();
  await expect(rows(page)).toHaveCount(2);

  await change("shop", "Scale", "Scale service", "2");
  await expect(row("shop")).toContainText(/running.*2 of 2/);
  await change("shop", "Stop", "Stop stack");
  await expect(row("shop")).toContainText("stopped");
  await change("shop", "Remove", "Remove stack");

  // The old instances serve while the new version never becomes ready.
  const broken = { ...web, healthChecks: [{ protocol: "COMMAND", command: { value: "false" } }] };
  await call("PUT", `${cluster.marathon}/v2/apps/web`, broken);
  await eventually(async () => expect((await call("GET", `${cluster.marathon}/v2/apps/web`)).app.tasksRunning).toBeGreaterThan(2));
  await expect(row("/web")).toContainText(/deploying.*2 of 2/);
  for (const words of [["list"], ["app", "list"]]) expect(await cluster.run(...words)).toMatch(/\/web .* 2\/2 /);
  await follow(page, "/web");
  await expect(page.getByText("2 of 2 instances ready")).toBeVisible();
  await expect(page.getByText("2 of 2 ready; 0 updated, 2 to replace")).toBeVisible();
  await follow(page.locator(".crumbs"), "Apps");
  await expect(rows(page)).toContainText(["2 of 2"]);

  await page.goto(all);
  await change("/web", "Roll back", "Roll back app");
  await expect(row("/web")).toContainText(/running.*2 of 2/);
  await change("/web", "Stop", "Stop app");
  await expect(row("/web")).toContainText("stopped");
  await change("/web", "Restart", "Restart app");
  await expect(row("/web")).toContainText(/running.*2 of 2/);
  await confirm(page, "Remove", "Remove app");

  const container = { type: "MESOS", volumes: [{ containerPath: "data", mode: "RW", persistent: { size: 8 } }] };
  await call("POST", `${cluster.marathon}/v2/apps`, { id: "/store/main", role: "store", cmd: "true", instances: 0, container });
  await page.goto(all);
  await click(row("/store/main"), "Remove");
  await dialog.getByLabel("Also destroy its persistent volumes").check();
  await click(dialog, "Remove app");
  await expect(dialog).toBeHidden();
  await page.goto(all);
  await expect(page.getByText("No workloads yet")).toBeVisible();
});
