import { NONE, number } from "../lib/format.js";
import { href } from "../lib/router.js";
import { bar } from "../lib/widgets.js";
import { onMaster, workloadStates } from "../navigation.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** The states of tasks that are not grey.
 * @type {Record<string, string | undefined>} */
const TONES = { succeeded: "good", running: "busy", failed: "bad" };

/** Of jobs and of tasks. */
export const STATES = workloadStates("batch");

export const TASK_STATES = ["waiting", "running", "succeeded", "failed", "cancelled"];

/** @param {string | number} id */
export const jobPath = (id) => `/v1/jobs/${encodeURIComponent(id)}`;

/** @param {string | number} id @param {import("../lib/api.js").Query} [query] */
export const jobHref = (id, query) => href(["batch", String(id)], query);

/** @param {string | number} id @param {string | number} index */
export const taskHref = (id, index) => href(["batch", String(id), String(index)]);

/** @param {Row} job */
export const hasEnded = (job) => ["succeeded", "failed", "cancelled"].includes(job.state);

/** Tasks with a result.
 * @param {Row} job */
export const finished = ({ counts }) => counts.succeeded + counts.failed;

/** Seconds since the job got resources, until it ended.
 * @param {Row} job */
export const runTime = (job) => (job.started ? Math.max(0, (job.ended ?? Date.now() / 1000) - job.started) : undefined);

/** @param {Row} job */
export function progress({ counts }) {
  /** @param {string} state @returns {[number, string, string]} */
  const segment = (state) => [
    // One failure among a million tasks must still be visible.
    counts[state] && Math.max(counts[state], counts.total / 50),
    TONES[state] ?? "idle",
    `${number(counts[state])} ${state}`,
  ];
  return bar(counts.total, ["succeeded", "failed", "running", "cancelled"].map(segment));
}

/** @param {Row} task */
export function result(task) {
  if (task.exceeded) return `${task.exceeded} limit`;
  return task.timed_out ? "time limit" : (task.exit_code ?? NONE);
}

/** @param {Row} used */
export const usage = (used) =>
  `${used.seconds.toFixed(2)} s · ${used.cpu_seconds.toFixed(2)} s of CPU · ${Math.ceil(used.peak_mem)} MiB at most`;

/** The master's page with a task's output, if the task has run.
 * @param {Row} task @param {string} [tab] */
export function outputHref({ sandbox, position, index }, tab) {
  if (!sandbox) return undefined;
  const segments = ["sandboxes", sandbox.agent_id, sandbox.framework_id, sandbox.executor_id];
  return onMaster(href(segments, { position, index, tab }));
}
