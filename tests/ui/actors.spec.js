import { call, eventually } from "./cluster.js";
import { checkLayout, click, expect, follow, rows, status, test } from "./fixtures.js";

test("find a suspended actor and read its mailbox", async ({ page, cluster }) => {
  const leader = await cluster.leader();
  await cluster.run("actor", "suspend", "allocator");
  try {
    await cluster.withTask("blocked", "true", async () => {
      await page.goto(`${leader}/#/`);
      await expect(page.locator(".notice")).toContainText("allocator is suspended");
      await page.goto(`${leader}/#/actors`);
      await expect(rows(page).first()).toContainText(/^allocator.*suspended/);
      await expect(rows(page).first()).toHaveClass("attention");
      await follow(page, "Supervision tree");
      await follow(page.locator(".branch.attention"), "allocator");
      await expect(page.locator(".notice")).toContainText("mesos actor resume allocator@");
      await expect(page.locator(".card", { hasText: "Queued messages" })).toContainText("Facts");
      await follow(page, "Trace");
      await expect(page.getByText("No messages yet")).toBeVisible();
    });
  } finally {
    await cluster.run("actor", "resume", "allocator");
  }
  await expect(status(page)).not.toHaveText("suspended");
  await expect(rows(page).first()).toContainText("handled");
});

test("executors and frameworks are inspected too", async ({ page, cluster }) => {
  const leader = await cluster.leader();
  await cluster.withTask("sleeper", "trap '' TERM; sleep 600", async () => {
    const task = await cluster.runningTask("sleeper");
    const tree = await cluster.run("tree");
    expect(tree).toMatch(/\(executor on 127\.0\.0\.1:\d+\)\n.. executor /);
    expect(tree).toContain(`node ${new URL(cluster.marathon).host} (framework)`);
    expect(tree.match(/\(framework\)/g)).toHaveLength(3);

    await page.goto(`${leader}/#/actors?search=marathon`);
    await expect(rows(page).filter({ hasText: "marathon" }).first()).toContainText("framework");
    await page.goto(`${leader}/#/actors?search=election`);
    await expect(rows(page).filter({ hasText: "election" }).first()).toContainText("framework");
    await page.goto(`${leader}/#/actors?search=executor`);
    await follow(page, "executor");
    await follow(page, "State");
    await expect(page.locator("pre")).toContainText(task.id);
    const hops = decodeURIComponent(page.url().split("/").at(-2)).replace("/", "/node/");
    const trace = await fetch(`${leader}/inspect/node/${hops}/trace/executor?limit=1`);
    await call("POST", `${leader}/master/kill`, { task_id: task.id });
    expect(await trace.json()).toMatchObject({ actor: "executor", outcome: "handled" });
    await expect(page.getByText("Not found")).toBeVisible();
  });
});

test("a restarted actor shows its count", async ({ page, cluster }) => {
  await page.goto(`${await cluster.leader()}/#/actors?tab=tree&state=master`);
  await cluster.run("actor", "stop", "files");
  await expect(page.locator(".branch", { hasText: "1 restart" })).toContainText("files");
});

test("any node serves the inspector for itself", async ({ page, cluster }) => {
  const [agent] = (await call("GET", `${await cluster.leader()}/master/ui/agents`)).rows;
  await page.goto(`http://${agent.agent_address}/inspect/ui`);
  await expect(page.getByRole("link", { name: "agent", exact: true })).toBeVisible();
  await follow(page, "Connections");
  await expect(rows(page).filter({ hasText: "master" }).first()).toContainText("connected");
});

test("follow the message graph to an actor's load and monitors", async ({ page, cluster, expectedErrors }) => {
  const leader = await cluster.leader();
  const [agent] = (await call("GET", `${leader}/master/ui/agents`)).rows;
  await page.goto(`${leader}/#/actors?tab=graph&node=${agent.agent_address}`);
  await page.getByLabel("Node").selectOption(new URL(leader).host);
  await expect(page.locator(".flow path", { hasText: /→ master: \d+ message/ }).first()).toBeAttached();
  await click(page, "Pause");
  await expect(page.getByText("paused")).toBeVisible();
  await click(page, "Resume");
  await expect(page.getByText("tracing")).toBeVisible();
  // While the graph grows, a new receiver can move the link between aiming and clicking.
  await click(page, "Pause");
  await expect(page.getByText("paused")).toBeVisible();
  await checkLayout(page, "actor-graph");
  await follow(page.getByRole("list", { name: "Receivers" }), "master");
  await follow(page, "Links and monitors");
  await expect(rows(page).filter({ hasText: `monitorsagent${agent.agent_address}` })).toHaveCount(1);
  await expect(rows(page).filter({ hasText: `monitored bya remote actor${agent.agent_address}` })).toHaveCount(1);
  await expect(page.locator(".card", { hasText: "Messages per second" }).locator(".figure")).toHaveText(/[1-9]/);
  await checkLayout(page, "actor-relations");

  // An anonymous caller cannot control actors.
  expectedErrors.push(/status of 409/);
  await click(page, "Suspend");
  await click(page, "Suspend actor");
  await expect(page.getByRole("dialog")).toContainText("run `mesos actor suspend master@");
});

test("the connections of finished commands and executors are closed, not down", async ({ page, cluster }) => {
  const leader = await cluster.leader();
  await cluster.run("run", "true");
  await eventually(async () => {
    const { states } = await call("GET", `${leader}/inspect/all/connections`);
    expect(Object.keys(states).sort()).toEqual(["closed", "connected"]);
  });
  await page.goto(`${leader}/#/actors?tab=connections&state=closed`);
  await expect(rows(page).first().locator(".badge.idle")).toHaveText("closed");
});
