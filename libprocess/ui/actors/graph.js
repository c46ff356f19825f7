// Who sends to whom on one node, counted from a trace of all its actors.

import { list } from "../lib/api.js";
import { local } from "../lib/app.js";
import { h } from "../lib/dom.js";
import { plural } from "../lib/format.js";
import { live } from "../lib/live.js";
import { href, route, setQuery } from "../lib/router.js";
import { empty, loaded, muted } from "../lib/widgets.js";
import { addressOf, nodePath } from "./common.js";
import { RECORDS_MAX, Trace, traceControls } from "./trace.js";

/** @typedef {import("../lib/api.js").Row} Row */
/** @typedef {{ from: string, to: string, count: number, types: Set<string> }} Edge */

const EDGES_MAX = 40;
/** In pixels. */
const ROW_HEIGHT = 48;
const NUMBERED = "(…)";

/** Numbered actors, such as `stream(7)`, count as one, and so do the keys of a type, such as `account/17`. Only the name of an
 * actor on another node is escaped and followed by an address.
 * @param {string} name */
const family = (name) => name.replace(/\/.*|%2F[^@]*/s, `/${NUMBERED}`).replace(/\(\d+\)/, NUMBERED);

/** The busiest come first.
 * @param {Row[]} records */
function edgesOf(records) {
  /** @type {Map<string, Edge>} */
  const edges = new Map();
  for (const record of records) {
    const from = family(record.from);
    const to = family(record.actor);
    const key = JSON.stringify([from, to]);
    const edge = edges.get(key) ?? { from, to, count: 0, types: new Set() };
    edge.count += 1;
    edge.types.add(record.message);
    edges.set(key, edge);
  }
  return [...edges.values()].sort((a, b) => b.count - a.count);
}

/** @param {string} node @param {string} name `NAME` or `NAME@NODE`. @param {Edge[]} edges The actor's edges. */
function actorBox(node, name, edges) {
  const [id, remote] = name.split("@");
  const isActor = !id.startsWith("(") && !id.includes(NUMBERED);
  const count = edges.reduce((sum, edge) => sum + edge.count, 0);
  return h(
    "li",
    { title: name },
    isActor ? h("a", { href: href(["actors", remote ?? node, id]) }, id) : h("span", id),
    h("small.muted", remote && `${remote} · `, plural(count, "message")),
  );
}

/** Senders are on the left, and receivers on the right.
 * @param {string} node @param {Edge[]} edges */
function drawing(node, edges) {
  const names = (/** @type {"from" | "to"} */ end) => [...new Set(edges.map((edge) => edge[end]))].sort();
  const ends = { from: names("from"), to: names("to") };
  const height = ROW_HEIGHT * Math.max(ends.from.length, ends.to.length);
  const middle = (/** @type {string[]} */ all, /** @type {string} */ name) =>
    ((all.indexOf(name) + 0.5) * height) / all.length;
  const curve = (/** @type {Edge} */ { from, to, count, types }) => {
    const start = middle(ends.from, from);
    const end = middle(ends.to, to);
    return h(
      "path",
      { d: `M0,${start}C50,${start} 50,${end} 100,${end}`, "stroke-width": 1.5 + (7 * count) / edges[0].count },
      h("title", `${from} → ${to}: ${plural(count, "message")} (${[...types].join(", ")})`),
    );
  };
  const column = (/** @type {"from" | "to"} */ end, /** @type {string} */ label) => {
    const edgesAt = (/** @type {string} */ name) => edges.filter((edge) => edge[end] === name);
    const boxes = ends[end].map((name) => actorBox(node, name, edgesAt(name)));
    return h("ul", { "aria-label": label }, boxes);
  };
  return h(
    "div.flow",
    [h("h3", "Senders"), h("span"), h("h3", "Receivers")],
    column("from", "Senders"),
    h("svg", { height, viewBox: `0 0 100 ${height}`, preserveAspectRatio: "none" }, edges.map(curve)),
    column("to", "Receivers"),
  );
}

/** @param {Row[]} nodes The first is this page's server. */
function graphOf(nodes) {
  const node = route().query.node ?? nodes[0].node;
  const path = `${nodePath(node)}/trace?limit=${RECORDS_MAX}`;
  const trace = local(path, () => new Trace(path, RECORDS_MAX));
  const edges = edgesOf(trace.records);
  const onchange = (/** @type {{ target: HTMLSelectElement }} */ { target }) => setQuery({ node: target.value });
  const options = nodes.map((one) => h("option", { value: one.node }, `${one.node_role} ${addressOf(one.node)}`));
  return h(
    "section.card",
    h(
      "div.toolbar",
      h("select", { "aria-label": "Node", value: node, onchange }, options),
      muted(plural(trace.records.length, "message")),
      traceControls(trace),
    ),
    edges.length === 0
      ? empty("No messages yet", "The graph grows as this node's actors handle messages.")
      : drawing(node, edges.slice(0, EDGES_MAX)),
    edges.length > EDGES_MAX && h("div.footnote", `${plural(edges.length - EDGES_MAX, "less busy pair")} not shown.`),
  );
}

export function graph() {
  // The nodes are read once, because reading them sends messages that would show in the graph.
  const nodes = local("graph nodes", () => ({ entry: /** @type {import("../lib/live.js").Entry} */ ({}) }));
  if (!nodes.entry.data) nodes.entry = live("/inspect/all/nodes?limit=100");
  return loaded(nodes.entry, (page) => graphOf(list(page.rows)));
}
