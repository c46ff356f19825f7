// The form that creates and edits an app. Pods are edited as JSON.

import { confirmPlan } from "../framework/plan.js";
import { list, request, withQuery } from "../lib/api.js";
import { local } from "../lib/app.js";
import { editor } from "../lib/editor.js";
import { change } from "./actions.js";
import { apiPath, editable, serviceHref } from "./common.js";

/** @typedef {import("../lib/api.js").Row} Row */
/** @typedef {import("../lib/fields.js").Field} Field */

const NEW_APP = { id: "", cpus: 0.1, mem: 16, disk: 0, instances: 1 };

/** @param {string} path @param {string} label @returns {Field} */
const numeric = (path, label) => ({ path, label, type: "number" });

/** @param {Row} app */
const hasImage = (app) => Boolean(app.container?.docker?.image);
/** @param {Row} app */
const mapsPorts = (app) => (app.networks?.[0]?.mode ?? "host") !== "host";
/** @param {Row} check */
const isHttp = (check) => check.protocol.includes("HTTP");

/** @type {Field[]} */
const PAIR = [
  { path: "key", label: "Name" },
  { path: "value", label: "Value" },
];
/** @type {Field[]} */
const PORT = [
  { path: "protocol", label: "Protocol", options: ["tcp", "udp", "udp,tcp"] },
  { path: "name", label: "Port name" },
  { path: "labels/VIP_0", label: "VIP" },
];

/** @param {boolean} exists @returns {import("../lib/editor.js").FormSection[]} */
const sections = (exists) => [
  {
    title: "General",
    hint: "What runs, and what each instance needs.",
    fields: [
      {
        path: "id",
        label: "ID",
        full: true,
        readonly: exists,
        placeholder: "/shop/web",
        hint: "Slashes put the app into groups.",
      },
      numeric("cpus", "CPUs"),
      numeric("mem", "Memory (MiB)"),
      numeric("disk", "Disk (MiB)"),
      numeric("instances", "Instances"),
      { path: "cmd", label: "Command", type: "lines", placeholder: "python3 -m http.server $PORT0" },
    ],
  },
  {
    title: "Container",
    hint: "Without an image, the command runs on the agent's file system.",
    fields: [
      { path: "container/docker/image", label: "Image", placeholder: "nginx:stable" },
      { path: "container/type", label: "Containerizer", options: ["DOCKER", "MESOS"], when: hasImage },
      { path: "networks/0/mode", label: "Network", options: ["host", "container/bridge", "container"] },
      { path: "networks/0/name", label: "Network name", when: (app) => app.networks?.[0]?.mode === "container" },
      { path: "container/docker/forcePullImage", label: "Always pull", type: "check", when: hasImage },
      { path: "container/docker/privileged", label: "Privileged", type: "check", when: hasImage },
      { path: "container/docker/parameters", label: "Docker parameter", each: PAIR, when: hasImage },
    ],
  },
  {
    title: "Ports",
    hint: "Each port becomes $PORT0, $PORT1 and so on. 0 picks a free one. By default there is one.",
    fields: [
      {
        path: "portDefinitions",
        label: "port",
        blank: { port: 0 },
        when: (app) => !mapsPorts(app),
        each: [numeric("port", "Service port"), ...PORT],
      },
      {
        path: "container/portMappings",
        label: "port mapping",
        blank: { containerPort: 80, hostPort: 0 },
        when: mapsPorts,
        each: [
          numeric("containerPort", "Container port"),
          numeric("hostPort", "Host port"),
          numeric("servicePort", "Service port"),
          ...PORT,
        ],
      },
    ],
  },
  {
    title: "Environment",
    hint: "Everyone who may read apps sees these values.",
    fields: [{ path: "env", label: "variable", each: PAIR }],
  },
  {
    title: "Labels",
    hint: "For search, load balancers and other tools.",
    fields: [{ path: "labels", label: "label", each: PAIR }],
  },
  {
    title: "Health checks",
    hint: "Unhealthy instances are replaced, and upgrades wait for healthy ones.",
    fields: [
      {
        path: "healthChecks",
        label: "health check",
        blank: {
          protocol: "HTTP",
          gracePeriodSeconds: 300,
          intervalSeconds: 60,
          timeoutSeconds: 20,
          maxConsecutiveFailures: 3,
        },
        each: [
          {
            path: "protocol",
            label: "Protocol",
            options: ["HTTP", "HTTPS", "TCP", "COMMAND", "MESOS_HTTP", "MESOS_HTTPS", "MESOS_TCP"],
          },
          { path: "path", label: "Path", placeholder: "/", when: isHttp },
          { path: "command/value", label: "Check command", when: (check) => check.protocol === "COMMAND" },
          ...[numeric("portIndex", "Port index"), numeric("port", "Or port number")].map((field) => ({
            ...field,
            when: (/** @type {Row} */ check) => check.protocol !== "COMMAND",
          })),
          numeric("gracePeriodSeconds", "Grace period (s)"),
          numeric("intervalSeconds", "Interval (s)"),
          numeric("timeoutSeconds", "Timeout (s)"),
          numeric("maxConsecutiveFailures", "Failures allowed"),
          { path: "ignoreHttp1xx", label: "Ignore 1xx", type: "check", when: isHttp },
        ],
      },
    ],
  },
  {
    title: "Volumes",
    hint: "Give a host path, or a size for a persistent volume.",
    fields: [
      {
        path: "container/volumes",
        label: "volume",
        blank: { mode: "RW" },
        each: [
          { path: "containerPath", label: "Container path" },
          { path: "hostPath", label: "Host path" },
          numeric("persistent/size", "Persistent size (MiB)"),
          { path: "mode", label: "Mode", options: ["RW", "RO"] },
        ],
      },
    ],
  },
  {
    title: "Optional settings",
    hint: "Placement, files for the sandbox, the role and the Unix user.",
    fields: [
      { path: "role", label: "Role", placeholder: "Default" },
      { path: "user", label: "User" },
      { path: "executor", label: "Executor" },
      { path: "acceptedResourceRoles", label: "Accepted roles", type: "list", placeholder: "*" },
      {
        path: "constraints",
        label: "constraint",
        blank: { 0: "hostname", 1: "UNIQUE" },
        each: [
          { path: "0", label: "Field" },
          { path: "1", label: "Operator", options: ["UNIQUE", "CLUSTER", "GROUP_BY", "LIKE", "UNLIKE", "MAX_PER", "IS"] },
          { path: "2", label: "Value" },
        ],
      },
      {
        path: "fetch",
        label: "URI",
        each: [
          { path: "uri", label: "URI" },
          { path: "extract", label: "Extract", type: "check" },
          { path: "executable", label: "Executable", type: "check" },
        ],
        blank: { extract: true },
      },
    ],
  },
];

/** Fields edit maps as lists of pairs, and tuples as objects.
 * @param {Row} app */
function toForm(app) {
  const pairs = (/** @type {Row | undefined} */ map) => Object.entries(map ?? {}).map(([key, value]) => ({ key, value }));
  const env = pairs(app.env);
  return {
    ...app,
    env: env.filter(({ value }) => typeof value !== "object"),
    secretEnv: env.filter(({ value }) => typeof value === "object"),
    labels: pairs(app.labels),
    networks: { ...app.networks },
    constraints: list(app.constraints).map((parts) => ({ ...parts })),
    healthChecks: list(app.healthChecks).map((check) => ({ protocol: "HTTP", ...check })),
  };
}

/** Also drops the values of fields that the form hides.
 * @param {Row} model */
function fromForm({ secretEnv, ...app }) {
  const map = (/** @type {Row[]} */ pairs) =>
    Object.fromEntries(pairs.filter((pair) => pair.key).map(({ key, value }) => [key, value ?? ""]));
  if (mapsPorts(app)) delete app.portDefinitions;
  else delete app.container?.portMappings;
  if (mapsPorts(app)) delete app.container?.docker?.network;
  if (app.networks?.[0]?.mode !== "container") delete app.networks?.[0]?.name;
  if (app.container && !hasImage(app)) app.container = { ...app.container, type: "MESOS", docker: undefined };
  for (const check of list(app.healthChecks)) {
    const unused =
      check.protocol === "COMMAND" ? ["path", "port", "portIndex"] : ["command", ...(isHttp(check) ? [] : ["path"])];
    unused.forEach((name) => delete check[name]);
  }
  const converted = {
    ...app,
    env: map([...secretEnv, ...app.env]),
    labels: map(app.labels),
    networks: Object.values(app.networks ?? {}),
    constraints: list(app.constraints).map((parts) =>
      [parts[0] ?? "", parts[1], parts[2]].filter((part) => part !== undefined),
    ),
  };
  const isBlank = (/** @type {string} */ name, /** @type {object} */ value) =>
    ["env", "labels", "networks", "constraints", "healthChecks"].includes(name) && Object.keys(value).length === 0;
  return Object.fromEntries(Object.entries(converted).filter(([name, value]) => !isBlank(name, value)));
}

/** @param {Row} [service] The app to edit. */
export function serviceForm(service) {
  const opened = local(`opened ${service?.id}`, () => ({ version: service?.version }));
  const save = async (/** @type {Row} */ definition) => {
    const id = service?.id ?? String(definition.id);
    const done = () => {
      location.hash = serviceHref(id);
      return `Deploying ${id}.`;
    };
    const { data: preview } = await request("POST", "/v2/plan", service ? { ...definition, id } : definition);
    if (!service && preview.version) throw new Error(`/id: ${id} already exists; edit it, or choose another ID`);
    const query = { partialUpdate: false, ifVersion: preview.version };
    const run = () =>
      service
        ? change("PUT", withQuery(apiPath(service), query), definition, done)
        : change("POST", definition.containers ? "/v2/pods" : "/v2/apps", definition, done);
    confirmPlan(preview, { title: `Deploy ${id}?`, confirm: "Deploy", opened: opened.version, run });
  };
  return editor({
    initial: service ? editable(service.definition) : NEW_APP,
    sections: sections(Boolean(service)),
    needsJson: (definition) => Boolean(definition.containers),
    toForm,
    fromForm,
    save,
    confirm: service ? "Save and deploy" : "Create and deploy",
    cancel: serviceHref(service?.id ?? ""),
  });
}
