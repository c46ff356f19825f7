// Frameworks that announce a section, played by subscriptions to the scheduler API.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { call, eventually } from "./cluster.js";
import { LAPTOP, expect, follow, followSection, rows, test } from "./fixtures.js";

const MARKUP = "<img src=x>";
const PASSWORD = "long enough";

// The first user needs every master to be up, and another file kills one.
test.use({ clusterGroup: "users" });

const subscriptions = [];
test.afterEach(() => subscriptions.splice(0).forEach((subscription) => subscription.abort()));

/** Stays subscribed until the test ends, or the result is aborted. */
async function announce(leader, name, kind, title, url, more = {}, headers = {}) {
  const labels = [
    { key: "mesos.framework", value: kind },
    { key: "mesos.ui.title", value: title },
  ];
  const info = { user: "nobody", name, webui_url: url, labels: { labels }, ...more };
  const subscription = new AbortController();
  subscriptions.push(subscription);
  const response = await fetch(`${leader}/master/api/v1/scheduler`, {
    method: "POST",
    headers: { "Content-Type": "application/json", Accept: "application/json", ...headers },
    body: JSON.stringify({ type: "SUBSCRIBE", subscribe: { framework_info: info } }),
    signal: subscription.signal,
  });
  expect(response.status).toBe(200);
  response.body.pipeTo(new WritableStream()).catch(() => {});
  return subscription;
}

const sidebar = (page) => page.getByRole("navigation", { name: "Sections" });
const entry = (page, name) => sidebar(page).getByRole("link", { name, exact: true, includeHidden: true });

test("the sidebars list the frameworks that announce a section", async ({ page, cluster }) => {
  const leader = await cluster.leader();
  const site = `${cluster.chronos}/inspect/ui#/actors`;
  const queue = await announce(leader, "queue", "a/b ü", MARKUP, site, { failover_timeout: 600 });
  await announce(leader, "script", "script", "Tasks", "javascript://x/%0aalert(1)");
  await announce(leader, "left", "twins", "Twins", `${leader}/health`);
  await announce(leader, "right", "twins", "Twins", `${leader}/version`);
  await announce(leader, "chronos-like", "verbose", "W".repeat(500), site);
  await announce(leader, "renamed", "marathon", "Second Marathon", cluster.marathon);
  await announce(leader, "untitled", "untitled", " ", site);

  for (const server of [leader, cluster.chronos, cluster.marathon]) {
    await page.goto(server);
    const listed = [MARKUP, "Tasks (script)", "Twins", `${"W".repeat(19)}…`, "Roles and quota"];
    await expect(sidebar(page).locator("a")).toContainText(listed);
    await expect(sidebar(page).locator("a")).toContainText(["Apps", "Jobs"]);
    await expect(sidebar(page)).not.toContainText(/Second|untitled|Marathon|Chronos/);
    await page.keyboard.press("g");
    await page.keyboard.press("1");
    await expect(page).toHaveURL(site);
  }

  const choices = async () => (await rows(page).getByRole("link").allTextContents()).sort();
  await page.goto(leader);
  await expect(entry(page, MARKUP)).toHaveAttribute("href", site);
  await expect(entry(page, "Jobs")).toHaveJSProperty("href", `${await cluster.onMaster("chronos")}#/jobs`);
  await follow(sidebar(page), "Twins");
  await expect.poll(choices).toEqual(["Open left", "Open right"]);
  await expect(entry(page, "Twins")).toHaveAttribute("aria-current", "page");
  await follow(sidebar(page), "Tasks (script)");
  await expect(rows(page)).toContainText(["javascript:"]);
  await expect(rows(page).getByRole("link")).toHaveCount(0);
  await followSection(page, "Apps");
  await expect.poll(choices).toEqual(["Open marathon", "Open renamed"]);

  queue.abort();
  await expect(entry(page, MARKUP)).toBeHidden();
});

test("frameworks without workloads fold away, and Actors stays in view", async ({ page, cluster }) => {
  const leader = await cluster.leader();
  const fold = sidebar(page).locator("summary");
  await page.setViewportSize(LAPTOP);
  await page.goto(leader);
  await expect(fold).toHaveText("2 unused");
  await expect(entry(page, "Apps")).toBeHidden();
  await fold.press("Enter");
  await page.keyboard.press("Tab");
  await expect(entry(page, "Apps")).toBeFocused();
  await page.keyboard.press("Enter");
  await expect(sidebar(page).locator("details[open] [aria-current]")).toHaveText("Apps");

  await call("POST", `${cluster.marathon}/v2/apps`, { id: "used", cmd: "true", instances: 0 });
  await page.goto(leader);
  await expect(fold).toHaveText("1 unused");
  await expect(entry(page, "Apps")).toBeVisible();
  await call("DELETE", `${cluster.marathon}/v2/apps/used?force=true`);

  for (const name of "ABCDEFGHIJKL") await announce(leader, name, name, name, `${leader}/health`);
  await expect(entry(page, "L")).toBeVisible();
  await expect(entry(page, "Actors")).toBeInViewport({ ratio: 1 });
  await page.keyboard.press("g");
  await page.keyboard.press("j");
  await expect(page.getByText("No jobs yet")).toBeVisible();
});

test("a link keeps the focus when a section appears above it", async ({ page, cluster }) => {
  const leader = await cluster.leader();
  await page.goto(leader);
  await entry(page, "Users").focus();
  await announce(leader, "late", "late", "Late", `${leader}/health`);
  await expect(entry(page, "Late")).toBeVisible();
  await expect(entry(page, "Users")).toBeFocused();
});

test("a framework lists only the sections that the master shows to the caller", async ({ cluster }) => {
  const [leader, file] = [await cluster.leader(), join(cluster.directory, "password")];
  writeFileSync(file, PASSWORD);
  await cluster.run("user", "add", "ops", "--administrator", `--password-file=${file}`);
  await cluster.run("user", "add", "member", "--role=eng", `--password-file=${file}`);
  try {
    const as = (name) => ({ Authorization: `Basic ${btoa(`${name}:${PASSWORD}`)}` });
    for (const role of ["eng", "sales"]) await announce(leader, role, `of-${role}`, role, leader, { role }, as("ops"));
    const kinds = async (name) => {
      const { sections } = await (await fetch(`${cluster.chronos}/ui/sections`, { headers: as(name) })).json();
      return sections.flatMap(({ kind }) => (kind.startsWith("of-") ? [kind] : [])).sort();
    };
    await eventually(async () => expect(await kinds("ops")).toEqual(["of-eng", "of-sales"]));
    await eventually(async () => expect(await kinds("member")).toEqual(["of-eng"]));
  } finally {
    await cluster.run("user", "remove", "member");
    await cluster.disablePolicy("ops", cluster.chronos);
  }
});
