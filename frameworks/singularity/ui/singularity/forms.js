// The forms for a request and for a deploy. Their documents are the API's.

import { request as send, withQuery } from "../lib/api.js";
import { toast } from "../lib/dialog.js";
import { editor } from "../lib/editor.js";
import { href } from "../lib/router.js";
import { loaded } from "../lib/widgets.js";
import { REQUESTS, api, belowRequest, hasInstances, isLongRunning, liveRequest, requestHref } from "./common.js";

/** @typedef {import("../lib/api.js").Row} Row */
/** @typedef {import("../lib/editor.js").FormSection} FormSection */
/** @typedef {import("../lib/shell.js").View} View */

const TYPES = ["SERVICE", "WORKER", "SCHEDULED", "ON_DEMAND", "RUN_ONCE"];

/** @param {Row} request */
const isScheduled = (request) => request.requestType === "SCHEDULED";

/** @param {boolean} exists @returns {FormSection[]} */
const requestSections = (exists) => [
  {
    title: "Request",
    hint: "The ID and the type cannot be changed later. Placement rules are set in the JSON view.",
    fields: [
      { path: "id", label: "ID", readonly: exists },
      { path: "requestType", label: "Type", options: exists ? undefined : TYPES, readonly: exists },
      { path: "instances", label: "Instances", type: "number", when: hasInstances },
      { path: "schedule", label: "Schedule", placeholder: "0 3 * * *", when: isScheduled },
      { path: "scheduleTimeZone", label: "Time zone", placeholder: "UTC", when: isScheduled },
      {
        path: "numRetriesOnFailure",
        label: "Retries",
        type: "number",
        placeholder: "0",
        when: (one) => !isLongRunning(one),
      },
      { path: "owners", label: "Owners", type: "list", hint: "Mail addresses, separated by commas" },
      { path: "requiredRole", label: "Role" },
      { path: "rackSensitive", label: "Spread over racks", type: "check" },
    ],
  },
];

/** @type {FormSection} */
const TASK_SECTION = {
  title: "Task",
  hint: "What each task runs, and what it needs. Variables, URIs and containers are set in the JSON view.",
  fields: [
    { path: "id", label: "Deploy ID", full: true, placeholder: "Generated", hint: "Letters, digits, dots and underscores" },
    { path: "command", label: "Command", type: "lines", placeholder: "python3 -m http.server $PORT" },
    { path: "resources/cpus", label: "CPUs", type: "number" },
    { path: "resources/memoryMb", label: "Memory (MiB)", type: "number" },
    { path: "resources/diskMb", label: "Disk (MiB)", type: "number", placeholder: "0" },
    { path: "resources/numPorts", label: "Ports", type: "number", placeholder: "0" },
  ],
};

/** @type {FormSection} */
const ROLLOUT_SECTION = {
  title: "Rollout",
  hint: "A deploy whose tasks do not become healthy is rolled back. Canary settings are in the JSON view.",
  fields: [
    { path: "healthcheck/uri", label: "Health check path", placeholder: "None" },
    { path: "deployHealthTimeoutSeconds", label: "Health timeout (s)", type: "number", placeholder: "120" },
    { path: "deployInstanceCountPerStep", label: "Instances per step", type: "number", placeholder: "All" },
  ],
};

/** @param {Row} document */
const unchanged = (document) => document;

/** Drops the values of the fields that the form hides for the chosen type.
 * @param {Row} model */
function withoutHidden(model) {
  const hidden = requestSections(false)[0].fields.filter((field) => field.when && !field.when(model));
  for (const { path } of hidden) delete model[path];
  return model;
}

/** The API creates and replaces requests with the same call, and a new request must not replace one by accident.
 * @param {string} id */
async function checkUnused(id) {
  const { data } = await send("GET", withQuery(api("requests", "batch"), { id }));
  if (data.requests.length > 0) throw new Error(`/id: the request ${id} exists; choose another ID, or edit it`);
}

/** @param {Row} [existing] */
const requestEditor = (existing) =>
  editor({
    initial: existing ?? { id: "", requestType: "SERVICE" },
    sections: requestSections(Boolean(existing)),
    // The server derives the Quartz form, and an old one would contradict an edited schedule.
    toForm: (request) => (request.schedule ? { ...request, quartzSchedule: undefined } : request),
    fromForm: existing ? unchanged : withoutHidden,
    save: async (request) => {
      if (request.id && request.id !== existing?.id) await checkUnused(request.id);
      await send("POST", api("requests"), request);
      location.hash = requestHref(request.id);
      toast(`Saved ${request.id}.`);
    },
    confirm: existing ? "Save request" : "Create request",
    cancel: existing ? requestHref(existing.id) : href(["requests"]),
  });

/** @returns {View} */
export const newForm = () => ({ title: "New request", parents: [REQUESTS], content: requestEditor() });

/** @param {string} id @returns {View} */
export const editForm = (id) => ({
  title: `Edit ${id}`,
  parents: belowRequest(id),
  content: loaded(liveRequest(id), ({ request }) => requestEditor(request)),
});

/** With `shell`, the arguments of a run are appended to the command. */
const NEW_DEPLOY = { command: "", shell: true, resources: { cpus: 0.1, memoryMb: 128 } };

/** A copy of a deploy, without its identity and its run. `healthcheck` has the values of the older flat members.
 * @param {Row} deploy */
function template(deploy) {
  const isOwn = (/** @type {string} */ name) => /^(id|requestId|timestamp|runImmediately|healthcheck.+)$/.test(name);
  const copy = Object.fromEntries(Object.entries(deploy).filter(([name]) => !isOwn(name)));
  // The server derives the canary settings from this member, and they must not outlast it.
  if (copy.deployInstanceCountPerStep) {
    copy.canaryDeploySettings = { ...copy.canaryDeploySettings, enableCanaryDeploy: false };
  }
  return copy;
}

/** @param {Row} parent */
function deployEditor({ request, state, activeDeploy }) {
  const paused = state === "PAUSED";
  return editor({
    initial: activeDeploy ? template(activeDeploy) : NEW_DEPLOY,
    sections: isLongRunning(request) ? [TASK_SECTION, ROLLOUT_SECTION] : [TASK_SECTION],
    toForm: unchanged,
    fromForm: unchanged,
    save: async (deploy) => {
      await send("POST", api("deploys"), {
        deploy: { ...deploy, requestId: request.id },
        unpauseOnSuccessfulDeploy: paused,
      });
      location.hash = requestHref(request.id);
      toast(`Deploying ${request.id}.`);
    },
    confirm: paused ? "Deploy and unpause" : "Start deploy",
    cancel: requestHref(request.id, "deploys"),
  });
}

/** @param {string} id @returns {View} */
export const deployForm = (id) => ({
  title: `Deploy ${id}`,
  parents: belowRequest(id),
  content: loaded(liveRequest(id), deployEditor),
});
