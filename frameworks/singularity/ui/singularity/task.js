// The lists of tasks, and one task. Its logs and its sandbox are on the master's page.

import { list, withQuery } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { NONE, duration, words } from "../lib/format.js";
import { live } from "../lib/live.js";
import { href } from "../lib/router.js";
import { pagedTable, table } from "../lib/table.js";
import { button, card, empty, facts, link, loaded, mono, muted, stacked } from "../lib/widgets.js";
import { onMaster } from "../navigation.js";
import { dropRun, killTask } from "./actions.js";
import { REQUESTS, api, belowRequest, deployLink, isLongRunning, listPath, stateBadge, taskLink, when } from "./common.js";

/** @typedef {import("../lib/api.js").Row} Row */
/** @typedef {import("../lib/table.js").Column} Column */

const ACTIVE_STATES = ["launched", "staging", "starting", "running", "cleaning", "killing", "unreachable"];

/** @param {string} id @param {"logs" | "files"} tab */
const masterHref = (id, tab) => onMaster(href(["tasks", "-", id], { tab }));

/** @param {Row} task */
function nameCell({ id, instance, state }) {
  if (state === "pending") return muted("Not launched");
  const links = [link(masterHref(id, "logs"), "Logs"), " · ", link(masterHref(id, "files"), "Sandbox")];
  return stacked(taskLink(id, `Instance ${instance}`), links);
}

/** @param {string} request @returns {Column[]} */
const columns = (request) => [
  { title: "Task", sort: "instance", cell: nameCell },
  { title: "State", sort: "state", class: "text", cell: (task) => stacked(stateBadge(task.state), task.message) },
  { title: "Deploy", sort: "deploy", class: "wide", cell: (task) => deployLink(request, task.deploy) },
  { title: "Agent", sort: "host", class: "wide", cell: (task) => task.host ?? muted(NONE) },
  { title: "Start", sort: "started", class: "number wide", cell: (task) => when(task.started) },
];

/** @param {Row} task */
function stopButton({ id, state, isRun, canDrop }) {
  if (state === "pending") return canDrop && button("Drop", () => dropRun(id), "small danger");
  return button("Kill", () => killTask(id, !isRun), "small danger");
}

/** The active and the pending tasks of a request, or of one of its deploys.
 * @param {string} request @param {string} [deploy] */
export const activeTasks = (request, deploy) =>
  pagedTable({
    path: withQuery(listPath("requests", request, "tasks"), { deploy }),
    noun: "tasks",
    sort: "instance",
    empty: empty("No task is active or pending"),
    columns: [...columns(request), { title: "", cell: (task) => h("div.tools", stopButton(task)) }],
  });

/** @param {string} request @param {string} [deploy] */
export const endedTasks = (request, deploy) =>
  pagedTable({
    path: withQuery(listPath("requests", request, "history"), { deploy }),
    noun: "tasks",
    sort: "-updated",
    empty: empty("No ended task is in the history"),
    columns: [
      ...columns(request),
      { title: "End", sort: "updated", class: "number wide", cell: (one) => when(one.updated) },
    ],
  });

/** @type {Column[]} */
const UPDATE_COLUMNS = [
  { title: "State", cell: (update) => stateBadge(update.taskState) },
  {
    title: "Message",
    class: "text",
    cell: (one) => stacked(one.statusMessage, one.statusReason && words(one.statusReason)),
  },
  { title: "Time", class: "number", cell: (update) => when(update.timestamp) },
];

/** @type {Column[]} */
const CHECK_COLUMNS = [
  { title: "Status", cell: (check) => check.statusCode ?? muted(NONE) },
  { title: "Response", class: "text", cell: (check) => check.errorMessage ?? mono(check.responseBody) },
  { title: "Duration", class: "number wide", cell: (check) => duration(check.durationMillis / 1000) },
  { title: "Time", class: "number", cell: (check) => when(check.timestamp) },
];

/** @param {Row} history */
function details({ task: { taskId, offer, rackId, taskRequest }, taskUpdates, healthcheckResults }) {
  const run = taskRequest.pendingTask;
  return [
    card(
      "Details",
      facts([
        ["Deploy", deployLink(taskId.requestId, taskId.deployId)],
        ["Agent", link(onMaster(href(["agents", offer.agentId.value])), offer.hostname)],
        ["Rack", rackId],
        ["Started", when(taskId.startedAt)],
        ["Started by", run.user],
        ["Run ID", run.runId],
        ["Arguments", run.cmdLineArgsList?.length > 0 && mono(run.cmdLineArgsList.join(" "))],
      ]),
    ),
    card("Status updates", table(UPDATE_COLUMNS, taskUpdates.toReversed())),
    healthcheckResults.length > 0 && card("Last health checks", table(CHECK_COLUMNS, healthcheckResults.toReversed())),
  ];
}

/** @param {string} id @returns {import("../lib/shell.js").View} */
export function taskPage(id) {
  const entry = live(api("history", "task", id));
  const task = entry.data?.task;
  const state = list(entry.data?.taskUpdates).at(-1)?.taskState ?? "launched";
  return {
    title: task ? `Instance ${task.taskId.instanceNo}` : "Task",
    parents: task ? belowRequest(task.taskId.requestId) : [REQUESTS],
    status: task && stateBadge(state),
    subtitle: mono(id),
    actions: task && [
      h("a.button", { href: masterHref(id, "logs") }, "Logs"),
      h("a.button", { href: masterHref(id, "files") }, "Sandbox"),
      ACTIVE_STATES.includes(words(state)) &&
        button("Kill", () => killTask(id, isLongRunning(task.taskRequest.request)), "danger"),
    ],
    content: loaded(entry, details),
  };
}
