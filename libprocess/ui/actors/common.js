import { list } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { duration } from "../lib/format.js";
import { href } from "../lib/router.js";
import { badge, link, mono, muted, stacked } from "../lib/widgets.js";

/** @typedef {import("../lib/api.js").Row} Row */

let relay = "";

/** Names the server's route that reaches the nodes whose ids have the form `KEY@ADDRESS`, at `ROUTE/KEY`.
 * @param {string} path */
export function relayThrough(path) {
  relay = path;
}

/** The prefix of such a node's endpoints. It is empty for other nodes.
 * @param {string} node */
export const relayPath = (node) => (/^\w+@/.test(node) ? `${relay}/${node.split("@")[0]}` : "");

/** The prefix of a node's views. An executor's id is `AGENT/EXECUTOR`.
 * @param {string} node */
export function nodePath(node) {
  if (relayPath(node)) return `${relayPath(node)}/inspect`;
  const hops = node.split("/").map((hop) => `/node/${encodeURIComponent(hop)}`);
  return `/inspect${hops.join("")}`;
}

/** @param {string} node */
export const addressOf = (node) => node.replace(/.*[/@]/, "");

/** @param {string} node @param {string} id */
export const actorLink = (node, id) => link(href(["actors", node, id]), id);

/** @param {Row} row */
export const nodeCell = (row) =>
  stacked(link(href(["actors"], { node: row.node }), mono(addressOf(row.node))), row.node_role);

/** The same threshold as the server's lists use. */
export const STUCK_MS = 5000;

/** @param {Row} actor */
export function stateOf(actor) {
  if (actor.suspended) return "suspended";
  if (String(actor.current).startsWith("(restarting")) return "restarting";
  if (Math.max(actor.current_ms, actor.oldest_ms) >= STUCK_MS) return "stuck";
  return actor.current ? "running" : "idle";
}

/** @param {Row} actor */
export const needsAttention = (actor) => ["stuck", "suspended", "restarting"].includes(actor.state);

/** @param {Row} actor */
export const stateBadge = (actor) => (needsAttention(actor) ? badge(actor.state, "bad") : badge(actor.state));

/** @param {number | null} value */
export const millis = (value) => duration(value === null ? null : value / 1000);

/** @param {Row} actor */
export const currentMessage = (actor) =>
  actor.current && h("span", mono(actor.current), actor.current_ms !== null && muted(` ${millis(actor.current_ms)}`));

/** The reason of an exit, with the panic's location and the last messages.
 * @param {Row} exit */
export function exitReason(exit) {
  const messages = list(exit.last_messages).map((message) => h("li", mono(message.kind), ` from ${message.from}`));
  return [
    stacked(exit.reason, exit.location && mono(`at ${exit.location}`)),
    messages.length > 0 && h("details", h("summary", "Last messages, oldest first"), h("ol", messages)),
  ];
}

/** A Rust type without its module paths.
 * @param {string} kind */
export const shortKind = (kind) => String(kind).replace(/\w+::/g, "");
