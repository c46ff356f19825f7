// What spans the cluster: attention, history, search and volumes.

import { call, eventually } from "./cluster.js";
import { checkLayout, click, expect, follow, followSection, rows, status, test } from "./fixtures.js";

test.use({ clusterGroup: "operator" });

const card = (page, name) => page.locator(".card", { has: page.getByRole("heading", { name, exact: true }) });

test("find failing and waiting apps from the overview, and by search", async ({ page, cluster }) => {
  const leader = await cluster.leader();
  const apps = `${cluster.marathon}/v2/apps`;
  await call("POST", apps, { id: "/shop/crash", cmd: "exit 3", cpus: 0.1, instances: 3, backoffSeconds: 300 });
  await call("POST", apps, { id: "/shop/huge", cmd: "true", cpus: 64 });
  const job = { name: "shop report", command: "true", schedule: "R1/2999-01-01T00:00:00Z/PT1H" };
  await call("POST", `${cluster.chronos}/scheduler/iso8601`, job);
  await eventually(async () => expect((await call("GET", `${leader}/master/ui/history`)).cpus.length).toBeGreaterThan(1));

  await page.goto(leader);
  const problems = card(page, "Needs attention").getByRole("row");
  await expect(problems.filter({ hasText: "crash" })).toHaveText([/shop.crash.*failing.*status 3/]);
  await expect(problems.filter({ hasText: "/shop/huge" })).toContainText(/waiting.*cpus/i);
  await expect(card(page, "Running tasks").locator("path.line")).toHaveAttribute("d", /(L.+){3}/);
  await checkLayout(page, "overview-attention");
  await follow(card(page, "Needs attention"), "View all");
  await expect(page.getByLabel("Search problems")).toBeVisible();
  await expect(rows(page)).toContainText([/shop.crash.*failing.*status 3/, /shop.huge.*waiting/, /crash.shop.*failed \d+ tasks.*3/]);
  await checkLayout(page, "attention");
  await follow(page, "crash.shop");
  await follow(page.locator(".subtitle"), "App /shop/crash");
  await expect(page).toHaveURL(`${await cluster.onMaster("marathon")}#/services/shop/crash`);
  await expect(status(page)).toHaveText(/^failing/);
  await follow(page.locator(".crumbs"), "Apps");
  await expect(rows(page).locator(".badge")).toHaveText([/^failing/, "waiting"]);

  await follow(page, "Search");
  await expect(page.getByRole("searchbox")).toBeFocused();
  await page.keyboard.type("shop");
  await expect(card(page, "Workloads of marathon").getByRole("link")).toHaveText(["/shop/crash", "/shop/huge"]);
  await expect(card(page, "Workloads of marathon").locator(".badge")).toHaveText(["failing", "waiting"]);
  await expect(card(page, "Tasks")).toContainText("crash.shop");
  await checkLayout(page, "search");
  await follow(page, "shop report");
  await expect(page.getByText("This job has not run yet")).toBeVisible();
  await page.keyboard.press("s");
  await page.getByLabel("Search everything").fill("<nothing>");
  await expect(page.getByText("Nothing matches")).toBeVisible();
  await page.getByLabel("Search everything").fill("agent-2");
  await follow(card(page, "Agents"), "agent-2");
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("agent-2");
  await call("DELETE", `${cluster.marathon}/v2/groups/shop?force=true`);
});

test("list and destroy volumes", async ({ page, cluster }) => {
  const leader = await cluster.leader();
  const [agent] = (await call("GET", `${leader}/master/ui/agents`)).rows;
  const operate = (name, fields) =>
    call("POST", `${leader}/api/v1`, { type: name.toUpperCase(), [name]: { agent_id: { value: agent.id }, ...fields } });
  const disk = (value) => ({
    name: "disk",
    type: "SCALAR",
    scalar: { value },
    reservations: [{ type: "DYNAMIC", role: "db" }],
  });
  const volume = (id) => ({ ...disk(64), disk: { persistence: { id }, volume: { container_path: "data", mode: "RW" } } });
  await operate("reserve_resources", { resources: [disk(448)] });
  await operate("create_volumes", { volumes: Array.from({ length: 7 }, (_, index) => volume(`orders-${index}`)) });
  await page.goto(leader);
  await followSection(page, "Persistent volumes");
  await expect(rows(page)).toHaveCount(7);
  await expect(rows(page).first()).toContainText(/orders-0.*data.*unused.*agent-.*db.*64 MiB/);
  await checkLayout(page, "volumes");
  await page.goto(`${leader}/#/search?search=orders`);
  await follow(card(page, "Volumes"), "View all 7");

  await click(page, "Destroy");
  await page.getByLabel("ID to confirm").fill("orders-1");
  await click(page, "Destroy volume");
  await expect(page.getByRole("dialog")).toContainText("Type orders-0 to confirm");
  await page.getByLabel("ID to confirm").fill("orders-0");
  await click(page, "Destroy volume");
  await expect(rows(page)).toHaveCount(6);
  await expect(rows(page).first()).toContainText("orders-1");

  const container = { type: "MESOS", volumes: [{ containerPath: "data", mode: "RW", persistent: { size: 8 } }] };
  await call("POST", `${cluster.marathon}/v2/apps`, {
    id: "/store/main",
    role: "store",
    cmd: "sleep 600",
    cpus: 0.1,
    container,
  });
  await page.getByLabel("Search volumes").fill("store");
  await expect(rows(page)).toHaveText([/in use/]);
  await expect(rows(page).getByRole("button")).toHaveCount(0);
});
