// The runs of a stack's jobs, hooks `release` and commands.

import { NONE } from "../lib/format.js";
import { pagedTable } from "../lib/table.js";
import { badge, empty, link, muted, stacked, time } from "../lib/widgets.js";
import { taskHref } from "./common.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @param {Row} run */
function nameCell({ service, kind, job, task }) {
  const what = kind === "release" ? "hook release" : `${kind} ${job ?? ""}`;
  return stacked(`${service}: ${what}`, task && link(taskHref(task, "logs"), "Logs"));
}

/** @param {Row} run */
function result({ failure, progress }) {
  if (failure) return stacked(badge("failed", "bad"), failure);
  return progress ? muted(progress) : badge("succeeded", "good");
}

/** @param {Row} stack */
export const runList = (stack) =>
  pagedTable({
    path: `/v1/ui/stacks/${encodeURIComponent(stack.name)}/runs`,
    noun: "runs",
    empty: empty("No runs", "The stack has run no job, hook release or command."),
    columns: [
      { title: "Run", cell: nameCell },
      { title: "Result", class: "text", cell: result },
      { title: "Requested", sort: "requested", class: "wide", cell: (run) => time(run.requested) },
      { title: "By", sort: "author", class: "wide", cell: (run) => run.author ?? muted(NONE) },
      { title: "Revision", sort: "revision", class: "number wide", cell: (run) => run.revision },
    ],
  });
