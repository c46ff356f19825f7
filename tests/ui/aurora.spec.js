// The Aurora section. The jobs are submitted in Thrift's JSON protocol.

import { userInfo } from "node:os";
import { call } from "./cluster.js";
import { checkLayout, checkOwnerLinks, click, confirm, expect, follow, followSection, rows, status, test as base } from "./fixtures.js";

const MARKUP = "<img src=x onerror=alert(1)>";
const ROLE = userInfo().username;

const test = base.extend({
  aurora: [async ({ cluster }, use) => use(await cluster.framework("aurora")), { scope: "worker", timeout: 120_000 }],
});
test.use({ clusterGroup: "aurora" });

const key = (name) => ({ rec: { 1: { str: ROLE }, 2: { str: "prod" }, 3: { str: name } } });

function task(name, cmdline, isService) {
  const data = JSON.stringify({ task: { processes: [{ name: "main", cmdline }] } });
  const resources = { set: ["rec", 3, { 1: { dbl: 0.1 } }, { 2: { i64: 64 } }, { 3: { i64: 16 } }] };
  const executor = { rec: { 1: { str: "AuroraExecutor" }, 2: { str: data } } };
  return { rec: { 7: { tf: Number(isService) }, 25: executor, 28: key(name), 32: resources } };
}

async function submit(aurora, name, request, others = {}) {
  const reply = (await call("POST", `${aurora}/api`, [1, name, 1, 0, { 1: { rec: request }, ...others }]))[4][0].rec;
  expect(reply[1].i32, JSON.stringify(reply)).toBe(1);
}

test("control a service, its update and a cron job", async ({ page, cluster, aurora }) => {
  await submit(aurora, "createJob", { 6: task("web", "sleep 600", true), 8: { i32: 2 }, 9: key("web") });
  const cron = { 4: { str: "0 0 29 2 *" }, 6: task("report", "true", false), 8: { i32: 1 }, 9: key("report") };
  await submit(aurora, "scheduleCronJob", cron);
  await page.goto(`${await cluster.leader()}/`);
  await followSection(page, "Aurora");
  await expect(rows(page)).toHaveCount(2);
  await checkLayout(page, "aurora-jobs");

  await follow(page, `${ROLE}/prod/report`);
  await confirm(page, "Run now", "Start run");
  await follow(page, "History");
  await expect(rows(page)).toContainText("finished");
  await confirm(page, "Deschedule", "Deschedule job");
  await expect(status(page)).toHaveText("stopped");

  // The link that Aurora's client prints.
  await page.goto(`${aurora}/scheduler/${ROLE}/prod/web`);
  await expect(status(page)).toHaveText("running");
  await checkLayout(page, "aurora-job");
  await checkOwnerLinks(page, cluster, `Job ${ROLE}/prod/web`, `${ROLE}/prod/web`);
  await confirm(page, "Restart", "Restart instance");
  await follow(page, "History");
  await expect(rows(page)).toContainText("killed");
  await follow(page, "Configuration");
  await expect(page.getByText('"cmdline": "sleep 600"')).toBeVisible();

  const settings = { rec: { 1: { i32: 1 }, 5: { i32: 3_600_000 } } };
  const update = { 1: task("web", "sleep 601", true), 2: { i32: 2 }, 3: settings };
  await submit(aurora, "startJobUpdate", update, { 3: { str: MARKUP } });
  await follow(page, "Show the update");
  await expect(page.getByText(MARKUP)).toBeVisible();
  await click(page, "Pause");
  await expect(status(page)).toHaveText("roll forward paused");
  await checkLayout(page, "aurora-update");
  await click(page, "Resume");
  await expect(status(page)).toHaveText("rolling forward");
  await confirm(page, "Roll back", "Roll back update");
  await expect(status(page)).toHaveText("rolling back");
  await confirm(page, "Abort", "Abort update");
  await expect(status(page)).toHaveText("aborted");

  await follow(page, `${ROLE}/prod/web`);
  await confirm(page, "Kill", "Kill instance");
  await expect(rows(page)).toHaveCount(1);
  await confirm(page, "Kill all", "Kill job");
  await expect(status(page)).toHaveText("stopped");
});
