import { request } from "../lib/api.js";
import { openDialog } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { plural } from "../lib/format.js";
import { jobPath } from "./common.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @param {Row} job */
export const cancel = ({ id }) =>
  openDialog({
    title: `Cancel job ${id}?`,
    content: h("p", "This kills the job's running tasks, and starts no others. A retry continues the job."),
    confirm: "Cancel job",
    danger: true,
    run: () => request("POST", `${jobPath(id)}/cancel`).then(() => `Cancelled job ${id}.`),
  });

/** @param {Row} job */
export function retry({ id, counts, spec }) {
  const effect = spec.gang
    ? "This runs the whole gang again."
    : `This runs the ${plural(counts.total - counts.succeeded, "task")} that did not succeed.`;
  openDialog({
    title: `Retry job ${id}?`,
    content: h("p", effect),
    confirm: "Retry job",
    run: () => request("POST", `${jobPath(id)}/retry`).then(() => `Retrying job ${id}.`),
  });
}

/** @param {Row} job */
export const remove = ({ id }) =>
  openDialog({
    title: `Remove job ${id}?`,
    content: h("p", "This removes the job and its results. Its sandboxes stay until the agents delete them."),
    confirm: "Remove job",
    danger: true,
    run: async () => {
      await request("DELETE", jobPath(id));
      location.hash = "#/batch";
      return `Removed job ${id}.`;
    },
  });
