// Visits every page of a busy cluster. UI_SCREENSHOTS=DIRECTORY saves each in both themes and at phone width.

import { call, eventually } from "./cluster.js";
import { SCREENSHOTS, checkLayout, expect, test } from "./fixtures.js";

const LOG = 'while sleep 0.5; do echo "$(date +%T) GET /cart/$((n += 7)) 200"; done';

async function populate({ marathon, chronos }, leader) {
  const healthChecks = [{ protocol: "COMMAND", command: { value: "true" }, intervalSeconds: 5, delaySeconds: 0 }];
  const container = { name: "main", resources: { cpus: 0.4, mem: 256 }, exec: { command: { shell: "sleep 600" } } };
  await call("PUT", `${marathon}/v2/apps`, [
    { id: "shop/web", cmd: LOG, cpus: 0.5, mem: 256, instances: 3, healthChecks, labels: { tier: "front" } },
    { id: "shop/db", cmd: "sleep 600", cpus: 1.5, mem: 2048, disk: 4096, labels: { tier: "data" } },
  ]);
  await call("POST", `${marathon}/v2/pods`, { id: "/metrics", containers: [container] });
  await call("POST", `${marathon}/v2/apps`, { id: "trainer", cmd: "sleep 600", cpus: 16, mem: 1024 });
  await call("POST", `${marathon}/v2/apps`, { id: "importer", cmd: "exit 3", cpus: 0.1, backoffSeconds: 600 });
  const jobs = [
    ["iso8601", { name: "extract", command: "echo extracted", schedule: "R//PT5M" }],
    ["iso8601", { name: "backup", command: "echo saved", schedule: "*/10 * * * *" }],
    ["dependency", { name: "clean", command: "true", parents: ["extract"] }],
    ["dependency", { name: "validate", command: "exit 1", parents: ["extract"], retries: 0 }],
    ["dependency", { name: "publish", command: "true", parents: ["clean", "validate"] }],
  ];
  for (const [kind, job] of jobs) await call("POST", `${chronos}/scheduler/${kind}`, job);
  await call("PUT", `${chronos}/scheduler/job/extract`);
  const config = {
    role: "analytics",
    guarantees: { cpus: { value: 0.5 } },
    limits: { cpus: { value: 4 }, mem: { value: 2048 } },
  };
  await call("POST", `${leader}/master/api/v1`, { type: "UPDATE_QUOTA", update_quota: { quota_configs: [config] } });
  const unavailability = { start: { nanoseconds: (Date.now() + 86400e3) * 1e6 }, duration: { nanoseconds: 7200e9 } };
  await call("POST", `${leader}/master/maintenance/schedule`, {
    windows: [{ machine_ids: [{ hostname: "agent-9" }], unavailability }],
  });
  await eventually(() => call("PATCH", `${marathon}/v2/apps/shop/web`, { instances: 4 }));
}

test("every page shows its data and fits a phone", async ({ page, cluster }) => {
  test.skip(!SCREENSHOTS && !process.env.MESOS_TEST_FULL, "slow; tests/run --full runs it");
  test.setTimeout(SCREENSHOTS ? 600_000 : 180_000);
  const [leader, { marathon, chronos }] = [await cluster.leader(), cluster];
  await populate(cluster, leader);
  const [task] = (await call("GET", `${leader}/master/ui/tasks?search=web&state=active&sort=started`)).rows;
  const [master, taskPage, agent] = [`${leader}/#`, `tasks/${task.framework_id}/${task.id}`, `agents/${task.slave_id}`];
  const actor = `actors/${new URL(leader).host}/master`;
  /** Name, URL and a text that depends on the page's data. */
  const pages = [
    ["agents", `${master}/agents`, "agent-2"],
    ["agent", `${master}/${agent}`, task.id],
    ["agent-containers", `${master}/${agent}?tab=containers`, "Memory limit"],
    ["agent-executors", `${master}/${agent}?tab=executors`, /No custom executors|marathon/],
    ["agent-log", `${master}/${agent}?tab=log`, "INFO"],
    ["frameworks", `${master}/frameworks`, "chronos"],
    ["framework", `${master}/frameworks/${task.framework_id}`, task.id],
    ["framework-offers", `${master}/frameworks/${task.framework_id}?tab=offers`, "role"],
    ["tasks", `${master}/tasks`, task.id],
    ["task", `${master}/${taskPage}`, /MiB\s*of/],
    ["task-logs", `${master}/${taskPage}?tab=logs`, "GET /cart"],
    ["task-sandbox", `${master}/${taskPage}?tab=files`, "stderr"],
    ["roles", `${master}/roles`, "analytics"],
    ["role", `${master}/roles/analytics`, "Quota consumed"],
    ["offers", `${master}/offers`, /No outstanding offers|marathon/],
    ["maintenance", `${master}/maintenance`, "agent-9"],
    ["machine", `${master}/maintenance/agent-9`, "2 h"],
    ["actors", `${master}/actors`, "allocator"],
    ["actors-tree", `${master}/actors?tab=tree`, "rest for one"],
    ["actors-nodes", `${master}/actors?tab=nodes`, "executor"],
    ["actors-restarts", `${master}/actors?tab=restarts`, /No actor failed|Reason/],
    ["actors-deadletters", `${master}/actors?tab=deadletters`, /No dead letters|Receiver/],
    ["actors-connections", `${master}/actors?tab=connections`, "RTT"],
    ["actor", `${master}/${actor}`, "Queued messages"],
    ["actor-state", `${master}/${actor}?tab=state`, "agents"],
    ["actor-trace", `${master}/${actor}?tab=trace`, "Outcome"],
    ["actor-times", `${master}/${actor}?tab=times`, "p99"],
    ["master-log", `${master}/overview/log`, "INFO"],
    ["overview", `${master}/`, "importer"],
    ["services", `${marathon}/#/`, "no offer fits"],
    ["deployments", `${marathon}/#/services?tab=deployments`, "no offer fits"],
    ["service", `${marathon}/#/services/shop/web`, "4 healthy"],
    ["service-versions", `${marathon}/#/services/shop/web?tab=versions`, "+ instances: 4"],
    ["service-edit", `${marathon}/#/services/shop/web?tab=edit`, "Check command"],
    ["service-waiting", `${marathon}/#/services/trainer?tab=debug`, "insufficient cpus"],
    ["service-delayed", `${marathon}/#/services/importer?tab=debug`, "Reset delay"],
    ["pod", `${marathon}/#/services/metrics`, "1 of 1 instances"],
    ["jobs", `${chronos}/#/`, "after clean, validate"],
    ["jobs-timeline", `${chronos}/#/jobs?tab=timeline`, "backup"],
    ["jobs-graph", `${chronos}/#/jobs?tab=graph`, "failed"],
    ["job", `${chronos}/#/jobs/extract`, "agent-"],
    ["job-edit", `${chronos}/#/jobs/extract?tab=edit`, "Time zone"],
  ];
  for (const [name, url, text] of pages) {
    await test.step(name, async () => {
      await page.goto(url);
      await expect(page.locator("main")).toContainText(text);
      await expect(page.locator(".loading, .empty.failed")).toHaveCount(0);
      await checkLayout(page, name);
    });
  }
});
