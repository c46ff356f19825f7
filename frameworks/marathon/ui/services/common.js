import { list } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { href } from "../lib/router.js";
import { bar, muted } from "../lib/widgets.js";
import { workloadStates } from "../navigation.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @param {string} id @param {import("../lib/api.js").Query} [query] */
export const serviceHref = (id, query) => href(["services", ...id.split("/").filter(Boolean)], query);

/** @param {string} id */
export const escapedId = (id) => id.split("/").map(encodeURIComponent).join("/");

/** The path of an app or pod in the REST API, with an optional part such as `restart`.
 * @param {Row} service @param {string} [part] */
export function apiPath(service, part) {
  const [collection, separator] = service.kind === "pod" ? ["pods", "::"] : ["apps", "/"];
  return `/v2/${collection}${escapedId(service.id)}${part ? separator + part : ""}`;
}

/** @param {Row} service @returns {[number, string, string][]} */
export function healthSegments({ wanted, running, staged, healthy, unhealthy }) {
  /** @type {[number, string, string][]} */
  const segments = [
    [healthy, "good", "healthy"],
    [running - healthy - unhealthy, "busy", "running"],
    [unhealthy, "bad", "unhealthy"],
    [staged, "warn", "starting"],
    [Math.max(0, wanted - running - staged), "idle faint", "unscheduled"],
  ];
  return segments.map(([count, style, label]) => [count, style, `${count} ${label}`]);
}

/** @param {Row} service */
export const healthBar = (service) =>
  bar(Math.max(service.wanted, service.running + service.staged), healthSegments(service));

/** @param {Row} service */
export const instanceMeter = (service) =>
  h("div.meter", h("div", service.serving, muted(` of ${service.wanted}`)), healthBar(service));

/** @param {Row} service */
export const reasonsOf = (service) => list(service.reasons).map(String);

/** A definition without the server's bookkeeping, and without the older spellings of its settings.
 * @param {Row} definition */
export function editable(definition) {
  const copy = structuredClone(definition);
  for (const name of ["version", "versionInfo", "uris", "ports", "residency", "ipAddress"]) delete copy[name];
  if (copy.container?.docker) {
    // `NONE` has no newer spelling.
    if (copy.container.docker.network !== "NONE") delete copy.container.docker.network;
    delete copy.container.docker.portMappings;
  }
  const first = Object.fromEntries(["id", "cmd", "instances", "cpus", "mem", "disk"].map((name) => [name, null]));
  return Object.fromEntries(Object.entries({ ...first, ...copy }).filter(([, value]) => value !== null));
}

export const STATES = workloadStates("marathon");
