// Changes to apps and deployments.

import { confirmPlan } from "../framework/plan.js";
import { ApiError, list, request, withQuery } from "../lib/api.js";
import { input, openDialog, perform } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { plural } from "../lib/format.js";
import { apiPath, editable, escapedId } from "./common.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** Sends a change. If a deployment has locked the app, it offers to override that deployment.
 * @param {string} method @param {string} path @param {Row | undefined} body @param {() => string} done Returns a message. */
export async function change(method, path, body, done) {
  const send = (/** @type {boolean} */ force) =>
    request(method, withQuery(path, { force: force || undefined }), body).then(done);
  try {
    return await send(false);
  } catch (error) {
    if (!(error instanceof ApiError && error.body.deployments)) throw error;
    openDialog({
      title: "A deployment is in progress",
      content: h("p", "It has locked this service. You can wait for it, or cancel it and apply your change now."),
      confirm: "Override deployment",
      danger: true,
      run: () => send(true),
    });
    return undefined;
  }
}

/** @param {Row} service @returns {Promise<Row>} */
const explain = async (service) => (await request("GET", `/v2/why${escapedId(service.id)}`)).data;

/** @param {Row} service @param {number} instances */
async function scaleTo(service, instances) {
  const pod = service.kind === "pod" && editable((await request("GET", apiPath(service))).data);
  const body = pod ? { ...pod, scaling: { ...pod.scaling, instances } } : { instances };
  return change(
    pod ? "PUT" : "PATCH",
    apiPath(service),
    body,
    () => `Scaling ${service.id} to ${plural(instances, "instance")}.`,
  );
}

/** @param {Row} service */
export const scale = (service) =>
  openDialog({
    title: `Scale ${service.id}`,
    content: input("Instances", { name: "instances", type: "number", min: 0, required: true }, service.wanted || 1),
    confirm: "Scale app",
    run: (form) => scaleTo(service, Number(form.get("instances"))),
  });

/** @param {Row} service */
export const stop = (service) =>
  openDialog({
    title: `Stop ${service.id}?`,
    content: h("p", "This stops all instances and keeps the definition."),
    confirm: "Stop app",
    danger: true,
    run: () => scaleTo(service, 0),
  });

/** Starts a stopped app with the number of instances that it last had.
 * @param {Row} service */
export async function start(service) {
  const instances = (await explain(service)).lastInstances ?? 1;
  openDialog({
    title: `Restart ${service.id}?`,
    content: h("p", `This starts ${plural(instances, "instance")}.`),
    confirm: "Restart app",
    run: () => scaleTo(service, instances),
  });
}

/** @param {Row} service */
export const restart = (service) =>
  openDialog({
    title: `Restart ${service.id}?`,
    content: h("p", "Every instance is replaced, at the pace of the app's upgrade strategy."),
    confirm: "Restart app",
    run: () => change("POST", apiPath(service, "restart"), undefined, () => `Restarting ${service.id}.`),
  });

/** Keeps the app's volumes unless the user asks otherwise, as `mesos remove` does.
 * @param {Row} service */
export function remove(service) {
  const { id, definition } = service;
  const hasData = list(definition.volumes ?? definition.container?.volumes).some((volume) => volume.persistent);
  openDialog({
    title: `Remove ${id}?`,
    content: [
      h("p", "This stops all instances, and deletes the definition. It cannot be undone."),
      hasData && input("Also destroy its persistent volumes", { name: "destroy", type: "checkbox" }, "yes"),
    ],
    confirm: "Remove app",
    danger: true,
    run: (form) =>
      change("POST", "/v2/change", { remove: { id, destroyData: form.has("destroy") } }, () => {
        location.hash = "#/services";
        return `Removed ${id}.`;
      }),
  });
}

/** @param {Row} service */
export const resetDelay = (service) =>
  perform(() => request("DELETE", `/v2/queue${escapedId(service.id)}/delay`).then(() => "The next launch is not delayed."));

/** Goes to an earlier configuration, by default the previous one, and keeps the number of instances.
 * @param {Row} service @param {string} [version] */
export async function rollBack(service, version) {
  const intent = { rollback: { id: service.id, to: version } };
  const { data: preview } = await request("POST", "/v2/change?dryRun=true", intent);
  confirmPlan(preview, {
    title: `Roll back ${service.id}?`,
    confirm: "Roll back app",
    run: () => change("POST", "/v2/change", intent, () => `Rolling back ${service.id}.`),
  });
}

/** @param {Row} service @param {Row[]} instances */
export function killInstances(service, instances) {
  const [isPod, count] = [service.kind === "pod", plural(instances.length, "instance")];
  const choice = (/** @type {string} */ label, /** @type {string} */ name) =>
    input(label, { name, type: "checkbox" }, "yes");
  const done = () => `Killing ${count}.`;
  openDialog({
    title: `Kill ${count}?`,
    content: [
      h("p", "Marathon starts replacements."),
      !isPod && choice("Scale down instead", "scale"),
      !isPod && instances.some((one) => one.localVolumes.length > 0) && choice("Delete the persistent volumes", "wipe"),
    ],
    confirm: `Kill ${count}`,
    danger: true,
    run: (form) => {
      if (isPod)
        return change(
          "DELETE",
          apiPath(service, "instances"),
          instances.map((one) => one.instanceId),
          done,
        );
      const path = withQuery("/v2/tasks/delete", { scale: form.has("scale"), wipe: form.has("wipe") });
      return change("POST", path, { ids: instances.map((one) => one.id) }, done);
    },
  });
}

/** @param {string} group */
export const scaleGroup = (group) =>
  openDialog({
    title: `Scale everything in ${group}`,
    content: input("Factor", { name: "factor", type: "number", min: 0, step: "any", required: true }, 2),
    confirm: "Scale group",
    run: (form) =>
      change("PUT", `/v2/groups${escapedId(group)}`, { scaleBy: Number(form.get("factor")) }, () => `Scaling ${group}.`),
  });

/** Keeps the volumes of the group's apps unless the user asks otherwise.
 * @param {string} group */
export const removeGroup = (group) =>
  openDialog({
    title: `Remove everything in ${group}?`,
    content: [
      h("p", "This stops and deletes all apps in the group and its subgroups. It cannot be undone."),
      input("Also destroy their persistent volumes", { name: "destroy", type: "checkbox" }, "yes"),
    ],
    confirm: "Remove group",
    danger: true,
    run: (form) =>
      change("POST", "/v2/change", { remove: { id: group, destroyData: form.has("destroy") } }, () => {
        location.hash = "#/services";
        return `Removed ${group}.`;
      }),
  });

/** @param {Row} deployment @param {boolean} revert */
export const endDeployment = (deployment, revert) =>
  openDialog({
    title: revert ? "Roll back this deployment?" : "Stop this deployment?",
    content: h(
      "p",
      revert
        ? "Its apps return to their previous definitions. An app that it created is removed."
        : "Its remaining steps are skipped. The new definitions stay in place.",
    ),
    confirm: revert ? "Roll back deployment" : "Stop deployment",
    danger: true,
    run: async () => {
      await request("DELETE", withQuery(`/v2/deployments/${encodeURIComponent(deployment.id)}`, { force: !revert }));
      return revert ? "Rolling back." : "The deployment was stopped.";
    },
  });
