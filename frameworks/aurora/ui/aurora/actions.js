// Changes to jobs and updates, as calls in Thrift's JSON protocol. A struct's members are the numbers of its fields.

import { request } from "../lib/api.js";
import { openDialog, perform } from "../lib/dialog.js";
import { h } from "../lib/dom.js";

/** @typedef {import("../lib/api.js").Row} Row */

const [VERSION, CALL, OK] = [1, 1, 1];

/** Returns the reply's remark, if it has one.
 * @param {string} name @param {Row} parameters @returns {Promise<string | undefined>} */
async function call(name, parameters) {
  const { data } = await request("POST", "/api", [VERSION, name, CALL, 0, parameters]);
  const { 1: code, 6: details } = data[4][0].rec;
  const remark = details.lst[2]?.[1].str;
  if (code.i32 !== OK) throw new Error(remark);
  return remark;
}

/** @param {string} job */
const jobKey = (job) => ({ rec: Object.fromEntries(job.split("/").map((part, at) => [at + 1, { str: part }])) });

/** @param {number} instance */
const only = (instance) => ({ set: ["i32", 1, instance] });

/** @param {string} name @param {Row} update */
const control = (name, { job, id }) => call(name, { 1: { rec: { 1: jobKey(job), 2: { str: id } } } });

/** Asks before an action that stops tasks.
 * @param {string} title @param {string} text @param {string} confirm @param {() => Promise<string | undefined>} run */
const ask = (title, text, confirm, run) => openDialog({ title, content: h("p", text), confirm, danger: true, run });

/** @param {string} job */
export const killJob = (job) =>
  ask(`Kill ${job}?`, "This kills all its tasks, and they do not start again. A cron schedule stays.", "Kill job", () =>
    call("killTasks", { 4: jobKey(job) }),
  );

/** @param {string} job @param {number} instance */
export const killInstance = (job, instance) =>
  ask(`Kill instance ${instance}?`, "The job then has one instance less.", "Kill instance", () =>
    call("killTasks", { 4: jobKey(job), 5: only(instance) }),
  );

/** @param {string} job @param {number} instance */
export const restartInstance = (job, instance) =>
  ask(`Restart instance ${instance}?`, "This kills its task, and starts a new one.", "Restart instance", () =>
    call("restartShards", { 5: jobKey(job), 3: only(instance) }),
  );

/** @param {string} job */
export const startRun = (job) =>
  ask(`Run ${job} now?`, "If a run is active, the job's collision policy applies.", "Start run", () =>
    call("startCronJob", { 4: jobKey(job) }),
  );

/** @param {string} job */
export const deschedule = (job) =>
  ask(`Deschedule ${job}?`, "This removes the schedule and its template. Active tasks go on.", "Deschedule job", () =>
    call("descheduleCronJob", { 4: jobKey(job) }),
  );

/** @param {Row} update */
export const pauseUpdate = (update) => perform(() => control("pauseJobUpdate", update).then(() => "Paused the update."));

/** @param {Row} update */
export const resumeUpdate = (update) => perform(() => control("resumeJobUpdate", update).then(() => "Resumed the update."));

/** @param {Row} update */
export const rollBackUpdate = (update) =>
  ask("Roll back the update?", "The instances get their earlier configurations again.", "Roll back update", () =>
    control("rollbackJobUpdate", update),
  );

/** @param {Row} update */
export const abortUpdate = (update) =>
  ask("Abort the update?", "Each instance keeps the configuration that it has now.", "Abort update", () =>
    control("abortJobUpdate", update),
  );
