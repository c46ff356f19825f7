// One job: its progress, tasks, failures and definition.

import { h } from "../lib/dom.js";
import { duration, mebibytes, number, plural } from "../lib/format.js";
import { live } from "../lib/live.js";
import { href } from "../lib/router.js";
import { button, card, facts, json, link, loaded, mono, muted, notice, tabs, time } from "../lib/widgets.js";
import { cancel, remove, retry } from "./actions.js";
import { STATES, finished, hasEnded, jobHref, jobPath, progress, runTime, usage } from "./common.js";
import { failures, taskList } from "./tasks.js";

/** @typedef {import("../lib/api.js").Row} Row */

const SUBTITLE_MAX = 200;
const DEPENDENCIES = ["after", "after_any", "after_failure", "after_each", "input_from"];

/** @param {Row} job */
function message(job) {
  if (!job.message) return null;
  if (job.state === "failed") return notice("bad", "Why this job failed", h("p", job.message));
  if (hasEnded(job) || job.state === "stopping") return notice("idle", "Why this job stopped", h("p", job.message));
  return notice("warn", "Why this job is waiting", h("p", job.message));
}

/** @param {Row[]} agents */
function avoided(agents) {
  const reasons = agents.map((agent) => h("p", `${agent.host}: ${agent.reason}`));
  return notice("warn", "Agents that this job avoids", reasons);
}

/** @param {Row} spec */
const resources = ({ cpus, mem, disk, gpus }) =>
  [plural(cpus, "CPU"), `${mebibytes(mem)} memory`, disk && `${mebibytes(disk)} disk`, gpus && plural(gpus, "GPU")]
    .filter(Boolean)
    .join(" · ");

/** @param {Row} job */
function overview(job) {
  /** @type {number[]} */
  const after = [...new Set(DEPENDENCIES.flatMap((member) => job.spec[member] ?? []))];
  return card(
    `${number(finished(job))} of ${plural(job.counts.total, "task")} finished`,
    [
      h("div.padded.large", { style: { "padding-bottom": "0" } }, progress(job)),
      facts([
        ["Submitter", job.submitter],
        ["Submitted", time(job.submitted)],
        ["Estimated start", job.estimated_start && time(job.estimated_start)],
        ["Run time", job.started && duration(runTime(job))],
        ["Ended", job.ended && time(job.ended)],
        ["Each task", resources(job.spec)],
        ["Most used by a task", job.max_usage && usage(job.max_usage)],
        ["At a time", "max_running" in job.spec && plural(job.spec.max_running, "task")],
        ["Gang", job.spec.gang && plural(job.spec.gang, "member")],
        ["Revocable", job.spec.revocable && "yes"],
        ["Evictions", job.evictions && number(job.evictions)],
        ["Role", job.role],
        ["Group of actors", job.spec.group],
        ["User", job.spec.user],
        ["Image", job.spec.image],
        ["After", after.length > 0 && after.map((id, at) => [at > 0 && ", ", link(jobHref(id), `job ${id}`)])],
      ]),
    ],
    job.slots > 0 && muted(`Resources for ${plural(job.slots, "task")}`),
  );
}

/** @param {Row} job */
const buttons = (job) =>
  hasEnded(job)
    ? [
        job.state !== "succeeded" && button("Retry", () => retry(job), "primary"),
        button("Remove", () => remove(job), "danger"),
      ]
    : job.state !== "stopping" && button("Cancel", () => cancel(job), "danger");

/** @param {string} command */
const shortened = (command) => (command.length > SUBTITLE_MAX ? `${command.slice(0, SUBTITLE_MAX)}…` : command);

/** For a job of sbatch, the script in place of the command that starts it.
 * @param {Row} spec @returns {string} */
function commandLine({ command, env }) {
  const script = env.MESOS_SBATCH_SCRIPT;
  return script === undefined ? command : command.replace("exec bash job.sh", () => script || "sbatch");
}

/** @param {string} id @returns {import("../lib/shell.js").View} */
export function jobPage(id) {
  const entry = live(jobPath(id));
  const job = entry.data?.spec && entry.data;
  return {
    title: job ? `Job ${id}: ${job.name}` : `Job ${id}`,
    parents: [["Batch", href(["batch"])]],
    status: job && STATES.badge(job),
    subtitle: job && mono(shortened(commandLine(job.spec))),
    actions: job && buttons(job),
    content: loaded(
      entry,
      () =>
        job && [
          message(job),
          job.avoided && avoided(job.avoided),
          overview(job),
          tabs([
            ["tasks", "Tasks", () => taskList(job)],
            ["failures", `Failures (${number(job.counts.failed)})`, () => failures(job)],
            ["definition", "Definition", () => h("section.card", json(job.spec))],
          ]),
        ],
    ),
  };
}
