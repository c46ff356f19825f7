// The dialogs that change requests, deploys, tasks and machines.

import { request as send, withQuery } from "../lib/api.js";
import { input, openDialog, perform } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { plural } from "../lib/format.js";
import { href } from "../lib/router.js";
import { api, isLongRunning } from "./common.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @param {string} label @param {string} name */
const check = (label, name) => input(label, { name, type: "checkbox" }, "yes");

/** @param {string} label */
const minutes = (label) => input(label, { name: "minutes", type: "number", min: 1, placeholder: "Never" });

const message = () => input("Message for the history", { name: "message", autocomplete: "off" });

/** The members that most actions take, from the inputs `message` and `minutes`.
 * @param {FormData} form */
const common = (form) => ({
  message: form.get("message") || undefined,
  durationMillis: Number(form.get("minutes")) * 60_000 || undefined,
});

/** @param {string} method @param {string} id @param {string} action @param {Row} [body] */
const act = (method, id, action, body) => send(method, api("requests", "request", id, action), body);

/** @param {Row} request */
export const run = ({ id }) =>
  openDialog({
    title: `Run ${id} now?`,
    content: [
      h("label.field", h("span", "Arguments, one on each line"), h("textarea.mono", { name: "arguments" })),
      message(),
    ],
    confirm: "Run request",
    run: async (form) => {
      const commandLineArgs = String(form.get("arguments")).split(/\r?\n/).filter(Boolean);
      await act("POST", id, "run", { ...common(form), commandLineArgs });
      return `Queued a run of ${id}.`;
    },
  });

/** @param {Row} request */
export const scale = ({ id, instances = 1 }) =>
  openDialog({
    title: `Scale ${id}`,
    content: [
      input("Instances", { name: "instances", type: "number", min: 1, required: true }, instances),
      minutes("Scale back after (minutes)"),
      message(),
      instances > 10 && check("Allow a large scale-down", "large"),
    ],
    confirm: "Scale request",
    run: async (form) => {
      const wanted = Number(form.get("instances"));
      const path = withQuery(api("requests", "request", id, "scale"), { largeScaleDownAcknowledged: form.has("large") });
      await send("PUT", path, { ...common(form), instances: wanted });
      return `Scaling ${id} to ${plural(wanted, "instance")}.`;
    },
  });

/** @param {Row} request */
export const bounce = ({ id }) =>
  openDialog({
    title: `Bounce ${id}?`,
    content: [
      h("p", "This starts new tasks, and kills the old ones when all new ones are healthy."),
      check("Kill an old task as soon as one new task is healthy", "incremental"),
      message(),
    ],
    confirm: "Bounce request",
    run: (form) =>
      act("POST", id, "bounce", { ...common(form), incremental: form.has("incremental") }).then(() => `Bouncing ${id}.`),
  });

/** @param {Row} request */
export const pause = (request) =>
  openDialog({
    title: `Pause ${request.id}?`,
    content: [
      h("p", "This kills the request's tasks, and starts no others."),
      !isLongRunning(request) && check("Let running tasks finish", "keep"),
      minutes("Unpause after (minutes)"),
      message(),
    ],
    confirm: "Pause request",
    danger: true,
    run: (form) =>
      act("POST", request.id, "pause", { ...common(form), killTasks: !form.has("keep") }).then(
        () => `Paused ${request.id}.`,
      ),
  });

/** @param {Row} request */
export const unpause = ({ id }) =>
  openDialog({
    title: `Unpause ${id}?`,
    content: [h("p", "The request can start tasks again."), message()],
    confirm: "Unpause request",
    run: (form) => act("POST", id, "unpause", common(form)).then(() => `Unpaused ${id}.`),
  });

/** @param {Row} request */
export const exitCooldown = ({ id }) =>
  openDialog({
    title: `End the cooldown of ${id}?`,
    content: [h("p", "Failed tasks are replaced at once. If they keep failing, the cooldown starts again."), message()],
    confirm: "End cooldown",
    run: (form) => act("POST", id, "exit-cooldown", common(form)).then(() => `${id} has left its cooldown.`),
  });

/** @param {string} id @param {string} action The last segment of the expiring action's path. */
export const makePermanent = (id, action) =>
  perform(() => act("DELETE", id, action).then(() => "The change no longer expires."));

/** @param {string} id */
export const cancelBounce = (id) =>
  perform(() => act("DELETE", id, "bounce").then(() => "Cancelled the bounce. Tasks that were not replaced stay."));

/** @param {Row} request */
export const remove = ({ id }) =>
  openDialog({
    title: `Remove ${id}?`,
    content: [h("p", "This kills the request's tasks, and removes the request. Its history is kept."), message()],
    confirm: "Remove request",
    danger: true,
    run: async (form) => {
      await send("DELETE", api("requests", "request", id), common(form));
      location.hash = href(["requests"]);
      return `Removing ${id}.`;
    },
  });

/** @param {Row} marker The deploy's `requestId` and `deployId`. @param {number} next @param {number} most */
export const advanceDeploy = ({ requestId, deployId }, next, most) =>
  openDialog({
    title: `Advance deploy ${deployId}`,
    content: input(
      "Instances on this deploy",
      { name: "instances", type: "number", min: 1, max: most, required: true },
      next,
    ),
    confirm: "Advance deploy",
    run: async (form) => {
      const targetActiveInstances = Number(form.get("instances"));
      await send("POST", api("deploys", "update"), { requestId, deployId, targetActiveInstances });
      return `Moving ${plural(targetActiveInstances, "instance")} to ${deployId}.`;
    },
  });

/** @param {Row} marker The deploy's `requestId` and `deployId`. */
export const cancelDeploy = ({ requestId, deployId }) =>
  openDialog({
    title: `Cancel deploy ${deployId}?`,
    content: h("p", "This kills the deploy's tasks. All instances return to the active deploy, if there is one."),
    confirm: "Cancel deploy",
    danger: true,
    run: () =>
      send("DELETE", api("deploys", "deploy", deployId, "request", requestId)).then(() => `Cancelling ${deployId}.`),
  });

/** @param {string} id @param {boolean} longRunning */
export const killTask = (id, longRunning) =>
  openDialog({
    title: "Kill this task?",
    content: [h("p.mono", id), longRunning && check("Wait until its replacement is healthy", "wait"), message()],
    confirm: "Kill task",
    danger: true,
    run: async (form) => {
      await send("DELETE", api("tasks", "task", id), { ...common(form), waitForReplacementTask: form.has("wait") });
      return "Killing the task.";
    },
  });

/** @param {string} id A pending task's. */
export const dropRun = (id) =>
  openDialog({
    title: "Drop this run?",
    content: h("p", "The run is taken out of the queue, and does not start."),
    confirm: "Drop run",
    danger: true,
    run: () => send("DELETE", api("tasks", "scheduled", "task", id)).then(() => "Dropped the run."),
  });

/** @type {Record<string, string>} */
const MACHINE_EFFECTS = {
  Decommission: "It gets no new tasks. Long-running tasks move elsewhere, and other tasks may finish.",
  Freeze: "It gets no new tasks, and keeps those that it has.",
  Activate: "It can get new tasks again.",
};

/** @param {"agent" | "rack"} kind @param {Row} machine @param {string} verb A key of `MACHINE_EFFECTS`. */
export function changeMachine(kind, { id, host }, verb) {
  const name = kind === "agent" ? host : id;
  openDialog({
    title: `${verb} ${kind} ${name}?`,
    content: [h("p", MACHINE_EFFECTS[verb]), message()],
    confirm: `${verb} ${kind}`,
    danger: verb === "Decommission",
    run: (form) => send("POST", api(`${kind}s`, kind, id, verb.toLowerCase()), common(form)).then(() => `Updated ${name}.`),
  });
}
