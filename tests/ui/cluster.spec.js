import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { appendFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { call, eventually } from "./cluster.js";
import { checkLayout, click, confirm, expect, follow, rows, status, test } from "./fixtures.js";

const MARKUP = "<img src=x onerror=alert(1)>";

const heading = (page) => page.getByRole("heading", { level: 1 });

test("follow a log, browse the sandbox and kill the task", async ({ page, cluster }) => {
  const [leader, signal] = [await cluster.leader(), join(cluster.directory, "signal")];
  const origins = new Set();
  page.on("request", (request) => origins.add(new URL(request.url()).origin));
  const command = `mkdir out; seq 30000 >out/long; echo '${MARKUP}' >out/page.html; echo first; echo oops >&2
    until [ -e ${signal} ]; do sleep 0.1; done; echo 'second ✓'; exec sleep 600`;
  await cluster.withTask("writer", command, async () => {
    await page.goto(`${leader}/#/tasks?search=writer`);
    await follow(page, "writer");
    await expect(page.locator(".history")).toContainText("running");
    await expect(page.locator(".card", { hasText: "Memory" }).first()).toContainText(/iB\s*of \d+ MiB/);
    await follow(page, "Logs");
    await expect(page.getByRole("log")).toHaveText("first");
    writeFileSync(signal, "");
    await expect(page.getByRole("log")).toHaveText("first second ✓");
    await follow(page, "stderr");
    await expect(page.getByRole("log")).toContainText("oops");

    await follow(page, "Sandbox");
    await follow(page, "out");
    await follow(page, "page.html");
    await expect(page.getByRole("log")).toHaveText(MARKUP);
    const download = await fetch(leader + (await page.getByRole("link", { name: "Download" }).getAttribute("href")));
    expect(download.headers.get("content-type")).toBe("application/octet-stream");
    expect(download.headers.get("content-disposition")).toMatch(/^attachment/);
    expect(await download.text()).toBe(`${MARKUP}\n`);

    await follow(page, "out");
    await follow(page, "long");
    const lines = async () => (await page.getByRole("log").textContent()).trim().split("\n");
    await expect.poll(async () => (await lines()).at(-1)).toBe("30000");
    for (let step = 0; step < 2; step++) {
      const before = (await lines()).length;
      await click(page, "Load older");
      await expect.poll(async () => (await lines()).length).toBeGreaterThan(before);
    }
    expect((await lines()).join()).toBe(Array.from({ length: 30000 }, (_, index) => index + 1).join());

    await click(page, "Kill");
    await click(page, "Cancel");
    await expect(status(page)).toHaveText("running");
    await confirm(page, "Kill", "Kill task");
    await expect(status(page)).toHaveText("killed");
  });
  expect([...origins]).toEqual([leader]);
});

// A download keeps the task staging, and the test writes the pull log, because a real pull needs root.
for (const kind of ["app", "pod"]) {
  test(`a staging ${kind} shows the end of its pull log`, async ({ page, cluster }) => {
    const leader = await cluster.leader();
    const server = createServer().listen(0, "127.0.0.1");
    await once(server, "listening");
    const requested = once(server, "request");
    const [id, command] = [`pulling-${kind}`, "sleep 600"];
    const uris = [{ uri: `http://127.0.0.1:${server.address().port}/file` }];
    const resources = { cpus: 0.1, mem: 32 };
    const definitions = {
      app: { id, cmd: command, ...resources, fetch: uris },
      pod: { id, containers: [{ name: "main", resources, exec: { command: { shell: command } }, artifacts: uris }] },
    };
    await call("POST", `${cluster.marathon}/v2/${kind}s`, definitions[kind]);
    try {
      const [, download] = await requested;
      const [task] = (await call("GET", `${leader}/master/ui/tasks?search=${id}`)).rows;
      const [agent] = (await call("GET", `${leader}/master/ui/agents?slave_id=${task.slave_id}`)).rows;
      const executor = `slaves/${agent.id}/frameworks/${task.framework_id}/executors/${task.executor_id}/runs/latest`;
      const sandbox = join(cluster.directory, String(agent.port), executor, kind === "pod" ? `tasks/${task.id}` : "");
      const append = (...lines) => appendFileSync(join(sandbox, "image-pull.log"), `${lines.join("\n")}\n`);
      const card = page.locator(".card", { hasText: "Image pull" });

      await page.goto(`${leader}/#/tasks/${task.framework_id}/${task.id}`);
      await expect(status(page)).toHaveText(/staging|starting/);
      await expect(card).toHaveCount(0);
      append(`pulling ${MARKUP}`);
      await expect(card.getByRole("log")).toHaveText(`pulling ${MARKUP}`);
      await expect(page.locator("main img")).toHaveCount(0);
      const progress = Array.from({ length: 30 }, (_, index) => `layer: ${index + 1}.0 of 30.0 MB`);
      append(...progress);
      await expect(card.getByRole("log")).toHaveText(progress.slice(-10).join("\n"));
      await checkLayout(page, `pull-${kind}`);

      download.end();
      await expect(status(page)).toHaveText("running");
      await expect(card).toHaveCount(0);
    } finally {
      server.close().closeAllConnections();
      await call("DELETE", `${cluster.marathon}/v2/${kind}s/${id}?force=true`);
    }
    await expect(status(page)).toHaveText("killed");
  });
}

test("names stay text, and a framework can be torn down", async ({ page, cluster }) => {
  const leader = await cluster.leader();
  await cluster.withTask(MARKUP, "sleep 600", async () => {
    await page.goto(`${leader}/#/tasks`);
    await follow(page, MARKUP);
    await expect(page.getByRole("heading", { level: 1 })).toHaveText(MARKUP);
    await expect(page.locator("main img")).toHaveCount(0);
    await page.goto(`${leader}/`);
    await page.locator(".map").getByRole("link", { name: MARKUP }).first().click();
    await page.locator(".facts div", { hasText: "Framework" }).getByRole("link").click();
    await confirm(page, "Tear down", "Tear down framework");
    await expect(status(page)).toHaveText("completed");
  });
});

test("search, sort, drain and reactivate an agent with the keyboard", async ({ page, cluster }) => {
  await page.goto(`${await cluster.leader()}/`);
  await expect(page.locator(".card", { hasText: "Raft role" }).locator("td .badge")).toHaveCount(3);
  await page.keyboard.type("ga");
  await expect(rows(page)).toContainText(["agent-1", "agent-2"]);
  await follow(page, "Agent ↑");
  await page.reload();
  await expect(rows(page)).toContainText(["agent-2", "agent-1"]);
  await page.keyboard.type("/agent-1");
  await expect(rows(page)).toHaveCount(1);
  for (const key of ["Escape", "j", "Enter"]) await page.keyboard.press(key);
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("agent-1");
  await click(page, "Drain");
  await page.getByLabel("Longest grace period").fill("1");
  await click(page, "Drain agent");
  await expect(status(page)).toHaveText("drained");
  await confirm(page, "Reactivate", "Reactivate agent");
  await expect(status(page)).toHaveText("active");
});

test("the server pages the task list and pushes its changes", async ({ page, cluster }) => {
  const leader = await cluster.leader();
  const watched = [];
  page.on(
    "request",
    (request) => request.url().includes("/watch") && watched.push(new URL(request.url()).searchParams.getAll("path")),
  );
  await page.goto(`${leader}/#/tasks`);
  await cluster.run("run", "--name=batch", "--instances=3", "true");
  await expect(rows(page).filter({ hasText: /batch.*finished/ })).toHaveCount(3);
  // mesos-bench ui measures these paths. It leaves out the sidebar's counts, which the frameworks serve.
  const paths = ["/master/masters", "/master/trusted-frameworks", "/master/ui/summary", "/master/ui/tasks?limit=50"];
  const isCount = (path) => path.endsWith("/framework/list?limit=0");
  expect(watched.filter((stream) => !stream.every(isCount))).toEqual([paths]);

  const list = (query) => call("GET", `${leader}/master/ui/tasks?${query}`);
  const [all, last] = [await list("search=BATCH&state=finished"), await list("search=batch&offset=2&limit=2")];
  expect([all.total, last.total, last.rows]).toEqual([3, 3, all.rows.slice(2)]);
  expect((await list("search=batch&state=active")).total).toBe(0);
  for (const query of ["limit=100000", "sort=colour", "offset=x"]) await expect(list(query)).rejects.toThrow("400");
});

test("pages have a strict policy, and their helpers only read", async ({ cluster }) => {
  const leader = await cluster.leader();
  for (const url of [leader, cluster.marathon, cluster.chronos, `${leader}/inspect/ui`]) {
    const policy = (await fetch(url)).headers.get("content-security-policy");
    expect(policy).toMatch(/^default-src 'none'; script-src 'self'; style-src 'self';/);
    expect(policy).not.toMatch(/unsafe|\*/);
  }
  const headers = { Origin: "http://elsewhere.invalid", "Content-Type": "application/json" };
  for (const url of [`${leader}/master/kill`, `${cluster.marathon}/v2/apps`, `${cluster.chronos}/scheduler/iso8601`]) {
    expect((await fetch(url, { method: "POST", headers, body: "{}" })).status, url).toBe(403);
  }
  for (const path of ["/logging/toggle", "/inspect/watch"]) {
    const reader = (await fetch(`${leader}/inspect/watch?path=${path}`)).body
      .pipeThrough(new TextDecoderStream())
      .getReader();
    let text = "";
    while (!text.includes("status")) text += (await reader.read()).value;
    expect(text).toContain('"status":403');
    await reader.cancel();
  }
  const [agent] = (await call("GET", `${leader}/master/ui/agents`)).rows;
  for (const path of [`/master/agent/${agent.id}/flags`, `/inspect/node/${agent.agent_address}/watch`]) {
    expect((await fetch(leader + path)).status, path).toBe(404);
  }
});

test("offers and maintenance windows have lists and detail pages", async ({ page, cluster }) => {
  const leader = await cluster.leader();
  // Resources that earlier tests still hold would come in a separate offer.
  await eventually(async () => {
    for (const agent of (await call("GET", `${leader}/master/slaves`)).slaves) {
      expect([agent.used_resources.cpus, agent.offered_resources.cpus], JSON.stringify(agent)).toEqual([0, 0]);
    }
  });
  const body = JSON.stringify({ type: "SUBSCRIBE", subscribe: { framework_info: { user: "nobody", name: "hoarder" } } });
  const events = await fetch(`${leader}/api/v1/scheduler`, {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body,
  });
  await page.goto(`${leader}/#/offers?search=hoarder`);
  await expect(rows(page)).toHaveCount(2);
  await rows(page).filter({ hasText: "agent-2" }).getByRole("link").first().click();
  await expect(page.locator(".facts")).toContainText("4 cpus");
  await events.body.cancel();
  await expect(page.getByText("no longer outstanding")).toBeVisible();

  const windows = [{ machine_ids: [{ hostname: "spare" }], unavailability: { start: { nanoseconds: Date.now() * 1e6 } } }];
  await call("POST", `${leader}/master/maintenance/schedule`, { windows });
  await follow(page, "Maintenance");
  await follow(page, "spare");
  await confirm(page, "Start maintenance", "Start maintenance");
  await expect(status(page)).toHaveText("down");
  await confirm(page, "End maintenance", "End maintenance");
  await follow(page, "Maintenance");
  await expect(page.getByText("No maintenance is scheduled")).toBeVisible();
});

test("another local user sees the cluster, but no actors or foreign sandboxes", async ({ cluster }) => {
  test.skip(process.getuid() !== 0, "only root can act as another user");
  const leader = await cluster.leader();
  const asNobody = (path) => {
    const script = `fetch(process.argv[1]).then(async (response) => {
      let text = "";
      for await (const chunk of response.body) if ((text += Buffer.from(chunk)).includes('"status"')) break;
      console.log(/^data: .*"status":(\\d+)/m.exec(text)?.[1] ?? String(response.status));
      process.exit();
    })`;
    return Number(execFileSync(process.execPath, ["-e", script, leader + path], { uid: 65534, gid: 65534, cwd: "/" }));
  };
  await cluster.run("run", "--name=private", "true");
  const [task] = (await call("GET", `${leader}/master/ui/tasks?search=private`)).rows;
  const sandbox = `/frameworks/${task.framework_id}/executors/${task.id}/runs/latest`;
  const file = `/master/agent/${task.slave_id}/files/read?path=${sandbox}/stdout`;
  await call("GET", leader + file);
  const watch = (path) => `/inspect/watch?path=${encodeURIComponent(path)}`;
  const marathon = new URL(await cluster.onMaster("marathon")).pathname;
  expect([`${marathon}v2/apps`, `${marathon}flags`, "/master/terminal"].map(asNobody)).toEqual([200, 403, 403]);
  expect(["/", watch("/master/ui/tasks")].map(asNobody)).toEqual([200, 200]);
  expect([file, watch(file), watch("/flags"), watch("/inspect/all/top")].map(asNobody)).toEqual([403, 403, 403, 403]);
});

test("a follower's page waits until the leader responds", async ({ page, cluster, expectedErrors }) => {
  expectedErrors.push(/net::ERR_FAILED/);
  const leader = await cluster.leader();
  const follower = [...cluster.masters.keys()].find((url) => url !== leader);
  let refusals = 0;
  await page.route(`${leader}/health`, (route) => route.abort().then(() => refusals++));
  await page.goto(`${follower}/#/agents`);
  await expect.poll(() => refusals).toBeGreaterThan(1);
  await expect(page).toHaveURL(`${follower}/#/agents`);
  await page.unrouteAll();
  await expect(page).toHaveURL(`${leader}/#/agents`);
});

test("a disconnected framework's page asks the browser to reload it", async ({ cluster }) => {
  const url = await cluster.onMaster("chronos");
  const chronos = cluster.processes.find(({ child }) => child.spawnargs[2] === "chronos").child;
  chronos.kill("SIGSTOP");
  try {
    await eventually(async () => {
      const response = await fetch(url, { signal: AbortSignal.timeout(2000) });
      expect([response.status, response.headers.get("refresh")]).toEqual([503, "2"]);
    });
  } finally {
    chronos.kill("SIGCONT");
  }
  await eventually(async () => expect((await fetch(url)).status).toBe(200));
});

test("the page recovers when its leader is killed", async ({ page, cluster, expectedErrors }) => {
  expectedErrors.push(/net::ERR_(CONNECTION_\w+|INCOMPLETE_CHUNKED_ENCODING|EMPTY_RESPONSE)/);
  const old = await cluster.leader();
  await page.goto(`${[...cluster.masters.keys()].find((url) => url !== old)}/#/agents?search=agent-2`);
  await expect(page).toHaveURL(`${old}/#/agents?search=agent-2`);
  await expect(rows(page)).toHaveCount(1);

  // A framework's page moves to the first master that responds. One tab finds the new leader, and the other a follower.
  const tabs = [];
  for (const findsLeader of [true, false]) {
    const tab = await page.context().newPage();
    await tab.route("**/health", async (route) => {
      const isLeader = route.request().url() === `${await cluster.leader().catch(() => "")}/health`;
      return isLeader === findsLeader || !tab.url().startsWith(old) ? route.continue() : route.abort();
    });
    await tab.goto(`${await cluster.onMaster("chronos")}#/jobs?search=a%20b`);
    await expect(heading(tab)).toHaveText("Jobs");
    tabs.push(tab);
  }

  // Both arrive before the framework has subscribed again.
  const chronos = cluster.processes.find(({ child }) => child.spawnargs[2] === "chronos").child;
  chronos.kill("SIGSTOP");
  cluster.masters.get(old).kill("SIGKILL");
  cluster.masters.delete(old);
  await expect(page.getByRole("alert")).toContainText("This data is stale");
  await expect(rows(page)).toHaveCount(1);
  await eventually(async () => expect(page.url()).toBe(`${await cluster.leader()}/#/agents?search=agent-2`));
  await expect(rows(page)).toContainText([/agent-2.*active/]);
  await expect(page.getByRole("alert")).toBeHidden();
  for (const tab of tabs) {
    await expect(tab).toHaveURL(new RegExp(`^${await cluster.leader()}/#/frameworks/`));
    await expect(tab.locator("main")).toContainText("Waiting for the framework");
  }
  chronos.kill("SIGCONT");
  for (const tab of tabs) {
    await expect(tab).toHaveURL(`${await cluster.onMaster("chronos")}#/jobs?search=a%20b`);
    await expect(heading(tab)).toHaveText("Jobs");
  }
  await page.keyboard.type("go");
  await expect(page.locator("tr.attention")).toContainText(new URL(old).host);
  await eventually(async () =>
    expect((await call("GET", `${await cluster.leader()}/master/ui/summary`)).activated_slaves).toBe(2),
  );
});
