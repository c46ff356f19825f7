// One deploy: its result, its failures, its tasks and its definition.

import { list } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { words } from "../lib/format.js";
import { live } from "../lib/live.js";
import { table } from "../lib/table.js";
import { card, facts, json, loaded, mono, notice, tabs } from "../lib/widgets.js";
import { api, belowRequest, stateBadge, taskLink, when } from "./common.js";
import { activeTasks, endedTasks } from "./task.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @type {import("../lib/table.js").Column[]} */
const FAILURE_COLUMNS = [
  { title: "Reason", class: "text", cell: (failure) => words(failure.reason) },
  { title: "Task", cell: ({ taskId }) => taskId && taskLink(taskId.id, `Instance ${taskId.instanceNo}`) },
  { title: "Message", class: "text", cell: (failure) => failure.message },
];

/** @param {Row} history */
function details({ deploy, deployMarker: marker, deployResult: result }) {
  const failures = list(result?.deployFailures);
  const tone = result?.deployState === "CANCELED" ? "idle" : "bad";
  return [
    result?.message && notice(tone, "Why this deploy was rolled back", h("p", result.message)),
    card(
      "Details",
      facts([
        ["Started", when(marker.timestamp)],
        ["Ended", result && when(result.timestamp)],
        ["Started by", marker.user],
        ["Message", marker.message],
        ["Version", deploy.version],
        ["Health check", deploy.healthcheck && mono(deploy.healthcheck.uri)],
      ]),
    ),
    failures.length > 0 && card("Failures", table(FAILURE_COLUMNS, failures)),
    tabs([
      ["definition", "Definition", () => h("section.card", json(deploy))],
      ["tasks", "Tasks", () => activeTasks(marker.requestId, marker.deployId)],
      ["history", "Task history", () => endedTasks(marker.requestId, marker.deployId)],
    ]),
  ];
}

/** @param {string} request @param {string} id @returns {import("../lib/shell.js").View} */
export function deployPage(request, id) {
  const entry = live(api("history", "request", request, "deploy", id));
  return {
    title: `Deploy ${id}`,
    parents: belowRequest(request),
    status: entry.data && stateBadge(entry.data.deployResult?.deployState ?? "deploying"),
    content: loaded(entry, details),
  };
}
