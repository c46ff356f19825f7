import { h } from "../lib/dom.js";
import { duration } from "../lib/format.js";
import { href } from "../lib/router.js";
import { badge, link, mono, muted, stacked } from "../lib/widgets.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** The prefix of a node's views. An executor's id is `AGENT/EXECUTOR`.
 * @param {string} node */
export const nodePath = (node) =>
  `/inspect${node
    .split("/")
    .map((hop) => `/node/${encodeURIComponent(hop)}`)
    .join("")}`;

/** @param {string} node */
export const addressOf = (node) => node.slice(node.lastIndexOf("/") + 1);

/** @param {string} node @param {string} id */
export const actorLink = (node, id) => link(href(["actors", node, id]), id);

/** @param {Row} row */
export const nodeCell = (row) =>
  stacked(link(href(["actors"], { node: row.node }), mono(addressOf(row.node))), row.node_role);

/** @param {Row} actor */
export const needsAttention = (actor) => actor.state === "stuck" || actor.state === "suspended";

/** @param {Row} actor */
export const stateBadge = (actor) => (needsAttention(actor) ? badge(actor.state, "bad") : badge(actor.state));

/** @param {number | null} value */
export const millis = (value) => duration(value === null ? null : value / 1000);

/** @param {Row} actor */
export const currentMessage = (actor) =>
  actor.current && h("span", mono(actor.current), actor.current_ms !== null && muted(` ${millis(actor.current_ms)}`));

/** A Rust type without its module paths.
 * @param {string} kind */
export const shortKind = (kind) => String(kind).replace(/\w+::/g, "");
