// Secrets and users, and who may use frameworks, terminals and actors through the master.

import { writeFileSync } from "node:fs";
import { userInfo } from "node:os";
import { join } from "node:path";
import { Cluster, call, eventually, post } from "./cluster.js";
import { checkLayout, click, confirm, expect, followSection, rows, status, submit, test } from "./fixtures.js";

const PASSWORD = "long enough";

test.use({ clusterGroup: "operator" });

const as = (name, password = PASSWORD) => ({ Authorization: `Basic ${btoa(`${name}:${password}`)}` });
const statusOf = async (url, headers) => (await fetch(url, { headers })).status;

test("store, replace and remove a secret", async ({ page, cluster }) => {
  const value = () => cluster.run("run", "--role=eng", "--secret-env=VALUE=eng/db", 'echo "[$VALUE]"');
  await page.goto(await cluster.leader());
  await followSection(page, "Secrets");
  await submit(page, "New secret", { Name: "eng/db", Value: "pässword" }, "Store secret");
  await expect(rows(page)).toContainText(["eng/db"]);
  expect(await value()).toContain("[pässword]");
  await checkLayout(page, "secrets");
  await click(page, "Replace");
  await click(page, "Store secret");
  await expect(page.getByRole("dialog")).toContainText("Either type a value or choose a file");
  await checkLayout(page, "secret-form");
  await page.getByLabel("Or a file").setInputFiles({ name: "key", mimeType: "text/plain", buffer: Buffer.from("a\nb") });
  await click(page, "Store secret");
  await expect(page.getByRole("dialog")).toBeHidden();
  expect(await value()).toContain("[a\nb]");
  const pem = "-----BEGIN PRIVATE KEY-----\nMC4C\n-----END PRIVATE KEY-----\n";
  await submit(page, "Replace", { Value: pem }, "Store secret");
  expect(await value()).toContain(`[${pem}]`);
  await confirm(page, "Remove", "Remove secret");
  await expect(page.getByText("No secrets")).toBeVisible();
});

test("cross-site writes are refused", async ({ cluster }) => {
  const leader = await cluster.leader();
  const ofMaster = ["terminal", "terminal/input", "actors"].map((path) => `${leader}/master/${path}`);
  for (const url of [...ofMaster, `${await cluster.onMaster("marathon")}v2/apps`]) {
    expect((await post(url, [])).status, url).not.toBe(403);
    for (const headers of [{ Origin: cluster.chronos }, { "Sec-Fetch-Site": "same-site" }]) {
      expect(await (await post(url, [], headers)).text(), url).toContain("cross-site");
    }
  }
});

test("the master lends its own rights to no caller", async ({ cluster }) => {
  const marathon = await cluster.onMaster("marathon");
  expect((await post(`${marathon}operate/suspend/election`)).status).toBe(403);
  expect(await statusOf(`${marathon}logging/toggle?level=debug&duration=1secs`)).toBe(405);
  expect((await fetch(`${marathon}help`)).headers.get("content-security-policy")).toContain("sandbox");

  const direct = await cluster.framework("batch", "--http_credentials=own:password");
  const batch = await cluster.onMaster("batch");
  expect(await statusOf(`${direct}/v1/jobs`, as("own", "password"))).toBe(200);
  expect(await statusOf(`${batch}v1/jobs`, as("own", "password"))).toBe(403);
  expect((await fetch(batch, { redirect: "manual" })).headers.get("location")).toBe(direct);
  cluster.processes.at(-1).child.kill();
});

test("the masters' ACLs hold for frameworks behind the master", async () => {
  const nobody = { type: "NONE" };
  const acls = {
    run_tasks: [{ principals: nobody, users: { values: ["daemon"] } }],
    administer: [{ principals: { values: ["limited"] }, nodes: nobody }],
  };
  const cluster = new Cluster();
  try {
    await cluster.start(`--acls=${JSON.stringify(acls)}`);
    const apps = `${await cluster.onMaster("marathon")}v2/apps`;
    const createAs = async (user) => (await post(apps, { id: user, user, cmd: "true", instances: 0 })).status;
    await eventually(async () => expect(await createAs("nobody")).toBe(201));
    expect(await createAs("daemon")).toBe(403);

    const token = (await cluster.run("cluster", "token", "--role=framework", "--principal=limited")).trim();
    await cluster.framework("batch", `--join_token=${token}`);
    await eventually(async () => {
      const { frameworks } = await call("GET", `${await cluster.leader()}/master/trusted-frameworks`);
      expect(frameworks.find(({ kind }) => kind === "batch").path).toBeNull();
    });
  } finally {
    await cluster.stop();
  }
});

test.describe("with users", () => {
  let leader;
  let marathon;

  // The browser sends the password to the master alone.
  // eslint-disable-next-line no-empty-pattern -- Playwright reads a fixture's dependencies from this pattern
  test.use({ httpCredentials: ({}, use) => use({ username: "ada", password: PASSWORD, origin: leader }) });

  test.beforeAll(async ({ cluster }) => {
    leader = await cluster.leader();
    marathon = await cluster.onMaster("marathon");
    const file = join(cluster.directory, "password");
    writeFileSync(file, PASSWORD);
    const addUser = (name, ...grants) => cluster.run("user", "add", name, ...grants, `--password-file=${file}`);
    await addUser("ada", "--administrator");
    await addUser("eng", "--role=eng", `--run-as=${userInfo().username}`);
    await addUser("guest", "--role=eng", "--run-as=nobody");
    await addUser("viewer", "--viewer");
    await eventually(async () => expect(await statusOf(`${cluster.marathon}/v2/apps`)).toBe(401));
    await eventually(async () => expect(await statusOf(`${marathon}v2/apps`, as("viewer"))).toBe(200));
  });

  test.afterAll(async ({ cluster }) => {
    for (const name of ["eng", "guest", "viewer"]) await cluster.run("user", "remove", name);
    await cluster.disablePolicy("ada", cluster.marathon, cluster.chronos);
  });

  test("one login reaches a framework and a terminal, with that user's rights", async ({ page, cluster }) => {
    const create = async (id, headers, instances = 0) =>
      (await post(`${marathon}v2/apps`, { id, cmd: "sleep 600", cpus: 0.1, instances }, headers)).status;
    expect(await create("/sales/web", {})).toBe(401);
    expect(await create("/sales/web", as("viewer"))).toBe(403);
    expect(await create("/sales/web", as("eng"))).toBe(403);
    expect(await create("/sales/web", as("ada"))).toBe(201);
    expect(await create("/eng/web", as("eng"), 1)).toBe(201);
    const { apps } = await call("GET", `${marathon}v2/apps`, undefined, as("eng"));
    expect(apps.map(({ id }) => id)).toEqual(["/eng/web"]);
    expect(await statusOf(`${marathon}inspect/top`, as("eng"))).toBe(403);
    expect((await post(`${marathon}operate/suspend/election`, {}, as("ada"))).status).toBe(403);
    await page.goto(leader);
    await followSection(page, "Apps");
    await expect(rows(page)).toContainText(["/eng/web", "/sales/web"]);

    const task = await cluster.runningTask("web.eng", as("eng"));
    const size = [24, 80];
    const open = (user) =>
      post(
        `${leader}/master/terminal`,
        { framework_id: task.framework_id, task_id: task.id, command: ["cat"], size },
        as(user),
      );
    expect((await open("viewer")).status).toBe(403);
    expect((await open("guest")).status).toBe(403);
    const output = (await open("eng")).body.pipeThrough(new TextDecoderStream()).getReader();
    const { id } = JSON.parse((await output.read()).value);
    const type = async (user) => (await post(`${leader}/master/terminal/input`, { id, text: "x", size }, as(user))).status;
    expect([await type("ada"), await type("eng")]).toEqual([404, 200]);
    await output.cancel();
    for (const group of ["eng", "sales"])
      await call("DELETE", `${marathon}v2/groups/${group}?force=true`, undefined, as("ada"));
  });

  test("a member's framework is not served", async ({ cluster }) => {
    const token = (await cluster.run("cluster", "token", "--role=framework", "--principal=eng")).trim();
    await cluster.framework("aurora", `--join_token=${token}`, "--role=eng");
    await eventually(async () => {
      const { links } = await call("GET", `${leader}/master/ui/summary`, undefined, as("ada"));
      const { id } = links.find(({ kind, connected }) => connected && kind === "aurora");
      expect(await statusOf(`${leader}/master/framework/${id}/ui/lib/api.js`, as("ada"))).toBe(404);
    });
  });

  test("an administrator suspends and resumes actors", async ({ page, cluster }) => {
    const master = new URL(leader).host;
    for (const actor of [`${master}/allocator`, `${new URL(cluster.chronos).host}/election`]) {
      await page.goto(`${leader}/#/actors/${actor}`);
      await confirm(page, "Suspend", "Suspend actor");
      await expect(status(page)).toHaveText("suspended");
      await click(page, "Resume actor");
      await expect(status(page)).not.toHaveText("suspended");
    }
    const suspend = async (actor, user) =>
      (await post(`${leader}/master/actors`, { node: master, actor, suspended: true }, as(user))).status;
    expect(await suspend("allocator", "eng")).toBe(403);
    expect(await suspend("views", "ada")).toBe(409);
  });

  // It comes last, because it changes the administrator's password.
  test("manage users and grants", async ({ page, expectedErrors }) => {
    const whoami = `${leader}/master/auth/whoami`;
    const twice = (password) => ({ "New password": password, "Repeat the password": password });
    const bob = rows(page).filter({ hasText: "bob" });
    await page.goto(leader);
    await followSection(page, "Users");
    await submit(page, "New user", { Name: "bob", ...twice(PASSWORD) }, "Add user");
    await click(bob, "Grant");
    await page.getByRole("combobox").selectOption("member");
    await page.getByLabel("Role", { exact: true }).fill("sales");
    await page.getByLabel("Run as").fill("db, web");
    await checkLayout(page, "user-grant");
    await click(page, "Add grant");
    await expect(bob).toContainText("member of sales as db, web");
    await checkLayout(page, "users");
    await submit(bob, "Revoke member of sales as db, web", {}, "Revoke grant");
    expect((await call("GET", whoami, undefined, as("bob"))).user.grants).toEqual([{ level: "viewer" }]);
    await submit(bob, "Password", twice("another one"), "Set password");
    expect(await statusOf(whoami, as("bob", "another one"))).toBe(200);
    await submit(bob, "Remove", {}, "Remove user");
    await expect(bob).toBeHidden();

    expectedErrors.push(/status of (401|429)|net::ERR_/);
    await submit(page, "Change my password", { "Current password": PASSWORD, ...twice("a new one") }, "Set password");
    await page.close();
    expect(await statusOf(whoami, as("ada", "a new one"))).toBe(200);
  });
});
