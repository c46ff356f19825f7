import { h } from "../lib/dom.js";
import { number } from "../lib/format.js";
import { icon } from "../lib/icons.js";
import { href } from "../lib/router.js";
import { pagedList, pagedTable } from "../lib/table.js";
import { button, empty, link, mono, stacked, tabs, time } from "../lib/widgets.js";
import { runNow } from "./actions.js";
import { graph } from "./graph.js";
import { STATES, rangePicker, timeline } from "./timeline.js";

/** @typedef {import("../lib/api.js").Row} Row */

const noJobs = () =>
  empty("No jobs yet", ["Create one here, or add a definition with ", h("code", "mesos job add FILE"), "."]);

/** @param {Row} job */
export const trigger = (job) =>
  job.parents.length === 0
    ? mono(job.schedule)
    : [
        "after ",
        /** @type {string[]} */ (job.parents).map((name, index) => [index > 0 && ", ", link(href(["jobs", name]), name)]),
      ];

/** Why a job is queued.
 * @param {Row} job */
export const waitingFor = (job) => job.state === "queued" && (job.waitingFor ?? "waiting for an offer");

const jobs = () =>
  pagedTable({
    path: "/scheduler/ui/jobs",
    noun: "jobs",
    sort: "name",
    stateName: STATES.name,
    empty: noJobs(),
    rowClass: (job) => job.disabled && "dimmed",
    columns: [
      { title: "Job", sort: "name", cell: (job) => stacked(link(href(["jobs", job.name]), job.name), mono(job.command)) },
      { title: "State", sort: "state", class: "text", cell: (job) => stacked(STATES.badge(job), waitingFor(job)) },
      { title: "Schedule", sort: "schedule", class: "words wide", cell: trigger },
      { title: "Next run", sort: "nextRun", class: "number wide", cell: (job) => time(job.nextRun) },
      {
        title: "Succeeded",
        sort: "counters.successCount",
        class: "number wide",
        cell: (job) => number(job.counters.successCount),
      },
      { title: "Failed", sort: "counters.errorCount", class: "number wide", cell: (job) => number(job.counters.errorCount) },
      {
        title: "",
        class: "number wide",
        cell: (job) => !job.disabled && button([icon("play"), "Run now"], () => runNow(job.name), "small"),
      },
    ],
  });

const runs = () =>
  pagedList(
    { path: "/scheduler/ui/timeline", noun: "jobs", limit: 25, states: [], empty: noJobs(), tools: rangePicker() },
    (page) => timeline(page.rows),
  );

function dependencies() {
  const none = empty("No job depends on another", "Give a job parents, and it runs after they succeed.");
  return pagedList({ path: "/scheduler/ui/graph", noun: "jobs", limit: 500, states: [], empty: none }, (page) =>
    graph(page.rows),
  );
}

/** @returns {import("../lib/shell.js").View} */
export const jobList = () => ({
  title: "Jobs",
  subtitle: "Commands that run on a schedule, or after other jobs",
  actions: h("a.button.primary", { href: href(["new"]), "data-create": true }, icon("plus"), "Create job"),
  content: tabs([
    ["jobs", "Jobs", jobs],
    ["timeline", "Timeline", runs],
    ["graph", "Dependencies", dependencies],
  ]),
});
