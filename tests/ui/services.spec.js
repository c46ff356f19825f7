import { call, eventually } from "./cluster.js";
import { click, confirm, expect, follow, followSection, rows, status, test, useCheckout } from "./fixtures.js";

const running = (page, count) => expect(page.getByText(`${count} of ${count} instances ready`)).toBeVisible();

test("create, scale, edit, roll back, restart, suspend and destroy an app", async ({ page, cluster }) => {
  await page.goto(`${await cluster.leader()}/`);
  await expect(page.getByRole("link", { name: "Apps", includeHidden: true })).toHaveJSProperty(
    "href",
    `${await cluster.onMaster("marathon")}#/services`,
  );
  await followSection(page, "Apps");
  await follow(page, "Create app");
  await page.getByLabel("ID", { exact: true }).fill("store/api");
  await page.getByLabel("Command").fill("echo version $V; exec sleep 600");
  await click(page, "Add variable");
  await page.getByLabel("Name", { exact: true }).fill("V");
  await page.getByLabel("Value").fill("1");
  await confirm(page, "Create and deploy", "Deploy");
  await running(page, 1);
  await expect(status(page)).toHaveText("running");

  await click(page, "Scale");
  await page.getByLabel("Instances", { exact: true }).fill("2");
  await click(page, "Scale app");
  await running(page, 2);
  await expect(rows(page)).toHaveCount(2);
  await expect(status(page)).toHaveText("running");

  await follow(page, "Edit");
  await page.getByLabel("Memory (MiB)").fill("24");
  await click(page, "JSON");
  const text = page.getByLabel("JSON definition");
  await text.fill((await text.inputValue()).replace('"V": "1"', '"V": "2"'));
  await confirm(page, "Save and deploy", "Deploy");
  await follow(page, "Versions");
  await expect(page.locator(".diff div")).toHaveText(["- mem: 16", "+ mem: 24", '- env.V: "1"', '+ env.V: "2"']);
  await expect(status(page)).toHaveText("running");
  await confirm(page, "Roll back to this version", "Roll back app");
  const app = async () => (await call("GET", `${cluster.marathon}/v2/apps/store/api`)).app;
  await eventually(async () => expect(await app()).toMatchObject({ mem: 16, env: { V: "1" }, deployments: [] }));

  const before = (await app()).tasks.map((task) => task.id);
  await confirm(page, "Restart", "Restart app");
  await eventually(async () => expect((await app()).deployments).toEqual([]));
  expect((await app()).tasks.filter((task) => before.includes(task.id))).toEqual([]);

  await follow(page, "Instances");
  await expect(rows(page).filter({ hasText: "outdated" })).toHaveCount(0);
  await page.goto(`${await cluster.leader()}/#/tasks/-/${(await app()).tasks[0].id}?tab=logs`);
  await expect(page.getByRole("log")).toContainText("version 1");
  await page.goBack();

  await confirm(page, "Stop", "Stop app");
  await expect(status(page)).toHaveText("stopped (suspended)");
  await confirm(page, "Remove", "Remove app");
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("Apps");
  await expect(page.getByRole("link", { name: "/store/api" })).toBeHidden();
  await expect(app()).rejects.toThrow("404");
});

test("an app that waits says why, and mistakes are explained", async ({ page, cluster, expectedErrors }) => {
  expectedErrors.push(/status of (409|422)/);
  await call("POST", `${cluster.marathon}/v2/apps`, { id: "huge", cmd: "sleep 600", cpus: 64 });
  await page.goto(`${cluster.marathon}/#/new`);
  await page.getByLabel("ID", { exact: true }).fill("huge");
  await page.getByLabel("Command").fill("true");
  await page.getByLabel("CPUs").fill("-1");
  await click(page, "Create and deploy");
  await expect(page.getByLabel("CPUs")).toHaveAttribute("aria-invalid", "true");
  await page.getByLabel("CPUs").fill("1");
  await click(page, "Create and deploy");
  await expect(page.getByRole("alert")).toContainText("already exists");

  await page.goto(`${cluster.marathon}/#/services/huge`);
  await expect(page.locator(".notice")).toContainText(/no offer fits.*cpus/);
  await click(page, "Stop");
  await click(page, "Stop app");
  await click(page, "Override deployment");
  await expect(status(page)).toHaveText("stopped (suspended)");
  await call("DELETE", `${cluster.marathon}/v2/apps/huge`);
});

test("the plan shows unknown members and conflicts, and a crash its cause", async ({ page, cluster, expectedErrors }) => {
  expectedErrors.push(/status of 409/);
  const url = `${cluster.marathon}/v2/apps/shared`;
  const dialog = page.getByRole("dialog");
  await call("PUT", url, { cmd: "exec sleep 600", cpus: 0.1, mem: 16, instances: 0 });
  await page.goto(`${cluster.marathon}/#/services/shared?tab=edit`);
  await click(page, "JSON");
  const edited = { cmd: "echo '<b>no table</b>' >&2; exit 3", cpus: 0.1, memory: 32, backoffSeconds: 600 };
  await page.getByLabel("JSON definition").fill(JSON.stringify(edited));
  await click(page, "Save and deploy");
  await expect(dialog).toContainText('/memory: unknown member; did you mean "mem"?');

  await call("PATCH", `${url}?force=true`, { instances: 2 });
  await eventually(async () => expect((await call("GET", url)).app.deployments).toEqual([]));
  await click(dialog, "Deploy");
  await expect(dialog.getByRole("alert")).toContainText("was changed meanwhile");
  await click(dialog, "Cancel");
  await click(page, "Save and deploy");
  await expect(dialog).toContainText(/changed after you opened the form.*from 2 to 1 instances.*Instances that restart/);
  await click(dialog, "Overwrite");
  await expect(page.locator(".notice", { hasText: "has failed" })).toContainText(/status 3.*<b>no table<\/b>/);
  await follow(page, "Open its stderr");
  await expect(page.getByRole("log")).toContainText("no table");
  await call("DELETE", url);
});

test("the form sets a container's fields, and keeps what it does not show", async ({ page, cluster }) => {
  const url = `${cluster.marathon}/v2/apps/boxed`;
  const definition = async () => ({ ...(await call("GET", url)).app, version: 0, versionInfo: 0, deployments: 0 });
  await page.goto(`${cluster.marathon}/#/new`);
  for (const [label, text] of Object.entries({ ID: "boxed", Instances: "0", Image: "nginx" })) {
    await page.getByLabel(label, { exact: true }).fill(text);
  }
  await page.getByLabel("Network", { exact: true }).selectOption("container/bridge");
  for (const item of ["port mapping", "health check", "constraint", "volume", "URI"]) await click(page, `Add ${item}`);
  for (const [label, text] of Object.entries({ "Container path": "/data", "Host path": "/srv", URI: "file:///site.tgz" })) {
    await page.getByLabel(label, { exact: true }).fill(text);
  }
  await confirm(page, "Create and deploy", "Deploy");
  await expect(status(page)).toHaveText("stopped (suspended)");
  await call("PATCH", `${url}?force=true`, { backoffSeconds: 7, env: { LINES: "a\nb" } });
  const before = await definition();
  expect(before).toMatchObject({
    container: { type: "DOCKER", portMappings: [{ containerPort: 80 }], volumes: [{ hostPath: "/srv" }] },
    networks: [{ mode: "container/bridge" }],
    healthChecks: [{ protocol: "HTTP" }],
    constraints: [["hostname", "UNIQUE"]],
    uris: ["file:///site.tgz"],
  });

  await page.reload();
  await expect(status(page)).toHaveText("stopped (suspended)");
  await follow(page, "Edit");
  await click(page, "Remove URI 1");
  await click(page, "Remove constraint 1");
  await confirm(page, "Save and deploy", "Deploy");
  await expect(status(page)).toHaveText("stopped (suspended)");
  expect(await definition()).toEqual({ ...before, uris: [], fetch: [], constraints: [] });
  await call("DELETE", url);
});

test("an edit keeps the role and the network, and pasted lines stay lines", async ({ page, cluster }) => {
  const url = `${cluster.marathon}/v2/apps/eng/sealed`;
  const definition = async () => ({ ...(await call("GET", url)).app, version: 0, versionInfo: 0, deployments: 0 });
  const container = { type: "DOCKER", docker: { image: "nginx", network: "NONE" } };
  await call("PUT", url, { role: "eng", cmd: "old", instances: 0, container, env: { KEY: "" } });
  await eventually(async () => expect((await call("GET", url)).app.deployments).toEqual([]));
  const before = await definition();
  expect(before).toMatchObject({ role: "eng", container });

  await page.goto(`${cluster.marathon}/#/services/eng/sealed?tab=edit`);
  await page.getByLabel("Command").fill("new");
  await page.getByLabel("Value").evaluate((input) => {
    const { ClipboardEvent, DataTransfer } = input.ownerDocument.defaultView;
    const clipboardData = new DataTransfer();
    clipboardData.setData("text/plain", "a\nb\n");
    input.dispatchEvent(new ClipboardEvent("paste", { clipboardData }));
  });
  await confirm(page, "Save and deploy", "Deploy");
  expect(await definition()).toEqual({ ...before, cmd: "new", env: { KEY: "a\nb\n" } });
  await call("DELETE", `${cluster.marathon}/v2/groups/eng?force=true`);
});

test("kill selected instances, scale a pod, and scale and remove a group", async ({ page, cluster }) => {
  const container = {
    name: "main",
    resources: { cpus: 0.1, mem: 32 },
    exec: { command: { shell: "echo in the pod; sleep 600" } },
  };
  await page.goto(`${cluster.marathon}/#/new`);
  await click(page, "JSON");
  await page.getByLabel("JSON definition").fill(JSON.stringify({ id: "/team/pod", containers: [container] }));
  await confirm(page, "Create and deploy", "Deploy");
  await expect(status(page)).toHaveText("running");
  const first = await rows(page).locator(".mono").textContent();
  await follow(page, "Logs");
  await expect(page.getByRole("log")).toHaveText("in the pod");
  await page.goBack();
  await confirm(page, "Kill", "Kill 1 instance");
  await expect(rows(page).filter({ hasText: "running", hasNotText: first })).toHaveCount(1);
  await confirm(page, "Stop", "Stop app");
  await expect(status(page)).toHaveText("stopped (suspended)");

  await call("POST", `${cluster.marathon}/v2/apps`, { id: "team/app", cmd: "sleep 600", cpus: 0.1 });
  await follow(page, "team");
  await expect(rows(page)).toContainText([/app.*running/, /pod.*suspended/]);
  await confirm(page, "Scale group", "Scale group");
  await follow(page, "/team/app");
  await running(page, 2);
  await expect(status(page)).toHaveText("running");
  await rows(page).getByRole("checkbox").first().check();
  await click(page, "Kill 1 selected");
  await page.getByLabel("Scale down instead").check();
  await click(page, "Kill 1 instance");
  await running(page, 1);
  await expect(status(page)).toHaveText("running");
  await follow(page, "team");
  await confirm(page, "Remove group", "Remove group");
  await expect(page.getByText("No apps yet")).toBeVisible();
});

test("the page and its data need the API's credentials", async ({ browser, cluster }) => {
  const flags = ["--http_credentials=ops:secret", "--framework_name=guarded", "--zk=zk://localhost/guarded"];
  const url = await cluster.framework("marathon", ...flags);
  for (const path of ["/", "/ui/lib/dom.js", "/inspect/ui", "/inspect/watch?path=/v2/apps", "/v2/ui/services"]) {
    expect((await fetch(url + path)).status, path).toBe(401);
  }
  const context = await browser.newContext({ httpCredentials: { username: "ops", password: "secret" } });
  await useCheckout(context);
  const page = await context.newPage();
  await page.goto(url);
  await expect(page.getByText("No apps yet")).toBeVisible();
  await page.goto(`${url}/inspect/ui`);
  await follow(page, "election");
  await expect(page.getByText("Queued messages")).toBeVisible();
  await context.close();
  cluster.processes.at(-1).child.kill("SIGKILL");
});
