import { list, request, withQuery } from "../lib/api.js";
import { openDialog, perform } from "../lib/dialog.js";
import { h } from "../lib/dom.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @param {string} name */
export const jobPath = (name) => `/scheduler/job/${encodeURIComponent(name)}`;

/** Adds or replaces a job.
 * @param {Row} job @param {string} [ifVersion] */
export const saveJob = (job, ifVersion) =>
  request("POST", withQuery(`/scheduler/${job.parents?.length > 0 ? "dependency" : "iso8601"}`, { ifVersion }), job);

/** @param {string} name */
export const runNow = (name) =>
  perform(async () => {
    const skipped = (await request("PUT", jobPath(name))).headers.get("x-chronos-skipped");
    if (skipped) throw new Error(`The run was skipped: ${skipped}.`);
    return `Queued a run of ${name}.`;
  });

/** @param {string} name @param {boolean} disabled */
export const setDisabled = (name, disabled) =>
  perform(async () => {
    await saveJob({ ...(await request("GET", jobPath(name))).data, disabled });
    return `${disabled ? "Disabled" : "Enabled"} ${name}.`;
  });

/** @param {string} name */
export const stop = (name) =>
  openDialog({
    title: `Stop ${name}?`,
    content: h("p", "This kills the job's running tasks. They are not retried, and the schedule continues."),
    confirm: "Stop job",
    danger: true,
    run: () => request("DELETE", `/scheduler/task/kill/${encodeURIComponent(name)}`).then(() => `Stopping ${name}.`),
  });

/** @param {string} name */
export const remove = (name) =>
  openDialog({
    title: `Delete ${name}?`,
    content: h("p", "This deletes the job and its history. The jobs that run after it are disabled."),
    confirm: "Delete job",
    danger: true,
    run: async () => {
      const { data } = await request("POST", "/framework/change", { id: name, change: { remove: { destroy_data: false } } });
      location.hash = "#/jobs";
      return [`Deleted ${name}.`, ...list(data.warnings).map((warning) => `Side effect: ${warning}.`)].join(" ");
    },
  });
