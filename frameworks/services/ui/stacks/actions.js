// Changes to stacks, services, instances and volumes that need no form.

import { list, messageOf, request, withQuery } from "../lib/api.js";
import { input, openDialog, toast } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { mebibytes, plural } from "../lib/format.js";
import { href } from "../lib/router.js";
import { notice } from "../lib/widgets.js";
import { stackPath } from "./common.js";
import { showPlan } from "./plan.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @param {string} stack @param {string} service @param {string} action @param {Row} body */
const changeService = (stack, service, action, body) =>
  request("POST", `${stackPath(stack)}/services/${encodeURIComponent(service)}/${action}`, body);

/** @param {Row} volume */
const volumePath = ({ id }) => `/v1/volumes/${encodeURIComponent(id)}`;

/** The instance that a volume was made for, from its id `STACK.SERVICE.INDEX.UNIQUE`.
 * @param {Row} volume @returns {string} */
const instanceOf = ({ id }) => /^[^.]+\.[^.]+\.\d+(?=\.)/.exec(id)?.[0].replace(/\.(\d+)$/, "-$1") ?? id;

/** Data is destroyed only after the user has typed the name of its owner.
 * @param {string} name */
const nameInput = (name) =>
  input(`Type ${name} to destroy the data`, { name: "name", autocomplete: "off", autocapitalize: "off" });

/** @param {FormData} form @param {string} name */
function checkName(form, name) {
  if (String(form.get("name")).trim() !== name) throw new Error(`Nothing was changed. Type ${name} to destroy the data.`);
}

/** @param {Row} stack */
export const startStack = ({ name }) => showPlan({ name }, "Start").catch((error) => toast(messageOf(error), "bad"));

/** @param {Row} stack @param {number} [revision] */
export const rollBack = ({ name }, revision) =>
  openDialog({
    title: `Roll back ${name}?`,
    content: h(
      "p",
      "This rolls out the file and options of ",
      revision ? `revision ${revision}.` : "the last other revision that was rolled out completely.",
    ),
    confirm: "Roll back stack",
    run: async () => {
      const { data: plan } = await request("POST", `${stackPath(name)}/rollback`, { revision });
      return `Rolling back ${name} to revision ${plan.revision}.`;
    },
  });

/** @param {Row} stack */
export const stopStack = ({ name }) =>
  openDialog({
    title: `Stop ${name}?`,
    content: h("p", "This stops all instances, dependents first. The stack keeps its definition and its volumes."),
    confirm: "Stop stack",
    danger: true,
    run: () => request("POST", "/framework/change", { id: name, change: "stop" }).then(() => `Stopping ${name}.`),
  });

/** @param {Row} stack */
export const removeStack = ({ name }) =>
  openDialog({
    title: `Remove ${name}?`,
    content: h(
      "p",
      "This stops all instances, dependents first. The volumes stay, and are used again when the stack starts. ",
      "A stack without volumes is deleted. If it has a scheduler of its own, that one's tasks are killed.",
    ),
    confirm: "Remove stack",
    danger: true,
    run: () => request("DELETE", stackPath(name)).then(() => `Removing ${name}.`),
  });

/** @param {Row} stack */
export const restartStack = ({ name, services }) =>
  openDialog({
    title: `Restart ${name}?`,
    content: h("p", "This restarts the instances of all services, each by its rules for updates."),
    confirm: "Restart stack",
    run: async () => {
      for (const service of list(services).filter(({ wanted }) => wanted > 0)) await changeService(name, service.name, "restart", {});
      return `Restarting ${name}.`;
    },
  });

/** @param {Row} stack */
export const scaleStack = (stack) =>
  stack.services.length === 1 ? scale(stack, stack.services[0]) : toast("Choose the service to scale.");

/** @param {Row} stack */
export const destroyStack = ({ name }) =>
  openDialog({
    title: `Destroy ${name} and its data?`,
    content: [
      notice(
        "bad",
        "This cannot be undone",
        h("p", "It stops the stack, and deletes its revisions, volumes, generated secrets, call tokens and framework state."),
      ),
      nameInput(name),
    ],
    confirm: "Destroy stack and data",
    danger: true,
    run: async (form) => {
      checkName(form, name);
      await request("DELETE", withQuery(stackPath(name), { destroy_data: true }));
      location.hash = href(["stacks"]);
      return `Destroying ${name}.`;
    },
  });

/** @param {Row} stack @param {Row} service */
export const scale = (stack, service) =>
  openDialog({
    title: `Scale ${stack.name}.${service.name}`,
    content: [
      h("p", "Scaling down removes the highest indexes", service.stateful ? ", and keeps their volumes." : "."),
      input("Instances", { name: "instances", type: "number", min: 0, required: true }, service.wanted),
      input("Remove instances at once, without their leave hook", { name: "force", type: "checkbox" }, "yes"),
    ],
    confirm: "Scale service",
    run: async (form) => {
      const instances = Number(form.get("instances"));
      await changeService(stack.name, service.name, "scale", { instances, force: form.has("force") });
      return `Scaling ${service.name} to ${plural(instances, "instance")}.`;
    },
  });

/** @param {Row} stack @param {Row} service */
export const restartService = (stack, service) =>
  openDialog({
    title: `Restart ${stack.name}.${service.name}?`,
    content: h("p", "This restarts all instances, by the service's rules for updates."),
    confirm: "Restart service",
    run: () => changeService(stack.name, service.name, "restart", {}).then(() => `Restarting ${service.name}.`),
  });

/** @param {Row} instance */
export const restartInstance = ({ name, stack, service, index }) =>
  openDialog({
    title: `Restart ${name}?`,
    content: h("p", "This restarts the instance at once, even if others are not ready."),
    confirm: "Restart instance",
    run: () => changeService(stack, service, "restart", { index }).then(() => `Restarting ${name}.`),
  });

/** @param {Row} instance */
export function replace({ name, stack, service, index, state }) {
  // If the instance becomes ready while the dialog is open, the user has had no warning, and the server refuses.
  const force = state === "ready";
  openDialog({
    title: `Replace ${name}?`,
    content: [
      force && notice("warn", "This instance is ready", h("p", "Replacing it stops it at once.")),
      h("p", "The instance starts empty, on any agent that fits. Its old volume is kept as unknown, unless you destroy it."),
      input("Destroy the old volume", { name: "destroy", type: "checkbox" }, "yes"),
      nameInput(name),
    ],
    confirm: "Replace instance",
    danger: true,
    run: async (form) => {
      if (form.has("destroy")) checkName(form, name);
      else if (form.get("name")) throw new Error("Nothing was changed. Select “Destroy the old volume”, or clear the name.");
      await changeService(stack, service, "replace", { index, force, start_empty: true, destroy_data: form.has("destroy") });
      return `Replacing ${name}.`;
    },
  });
}

/** @param {Row} volume */
export const adopt = (volume) =>
  openDialog({
    title: `Give this volume to ${instanceOf(volume)}?`,
    content: h("p", `The instance restarts on ${volume.hostname} with ${volume.id}. Its own volume is kept as unknown.`),
    confirm: "Adopt volume",
    run: () => request("POST", `${volumePath(volume)}/adopt`).then(() => `${instanceOf(volume)} has adopted the volume.`),
  });

/** @param {Row} volume */
export const destroyVolume = (volume) =>
  openDialog({
    title: `Destroy this volume of ${instanceOf(volume)}?`,
    content: [
      notice(
        "bad",
        "This cannot be undone",
        h("p", `It deletes ${volume.id} (${mebibytes(volume.size)}) on ${volume.hostname}.`),
      ),
      nameInput(instanceOf(volume)),
    ],
    confirm: "Destroy volume",
    danger: true,
    run: async (form) => {
      checkName(form, instanceOf(volume));
      await request("DELETE", volumePath(volume));
      return "The volume is destroyed when its agent next offers it.";
    },
  });
