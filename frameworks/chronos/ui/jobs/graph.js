// The dependency graph, with parents to the left of their children.

import { h } from "../lib/dom.js";
import { href } from "../lib/router.js";
import { STATES, runTone } from "./timeline.js";

/** @typedef {import("../lib/api.js").Row} Row */
/** @typedef {{ job: Row, parents: Placed[], column: number, row: number }} Placed */

const [WIDTH, HEIGHT, COLUMN, ROW, MARGIN] = [180, 50, 250, 70, 16];
const NAME_MAX = 19;

/** Puts each job one column after its last parent, in the first free row at or below its parents' highest.
 * @param {Row[]} jobs Chronos refuses cycles. */
function layout(jobs) {
  const byName = new Map(jobs.map((job) => [job.name, job]));
  /** @type {Map<string, Placed>} */
  const placed = new Map();
  /** @type {number[]} */
  const nextRow = [];
  /** @param {Row} job @returns {Placed} */
  function place(job) {
    const known = placed.get(job.name);
    if (known) return known;
    const parents = /** @type {string[]} */ (job.parents).flatMap((name) => byName.get(name) ?? []).map(place);
    const column = Math.max(-1, ...parents.map((parent) => parent.column)) + 1;
    const row = Math.max(nextRow[column] ?? 0, parents.length > 0 ? Math.min(...parents.map((parent) => parent.row)) : 0);
    const node = { job, parents, column, row };
    nextRow[column] = row + 1;
    placed.set(job.name, node);
    return node;
  }
  return jobs.map(place);
}

/** @param {Placed} node */
const corner = (node) => [MARGIN + node.column * COLUMN, MARGIN + node.row * ROW];

/** @param {Placed} parent @param {Placed} child */
function edge(parent, child) {
  const [[left, top], [x2, bottom]] = [corner(parent), corner(child)];
  const [x1, y1, y2] = [left + WIDTH, top + HEIGHT / 2, bottom + HEIGHT / 2];
  // An edge that skips a column runs in the gap between two rows.
  const [gap, bend] = [y2 + ROW / 2, (COLUMN - WIDTH) / 2];
  const path =
    child.column - parent.column > 1
      ? `C${x1 + bend},${y1} ${x1 + bend},${gap} ${x1 + 2 * bend},${gap}H${x2 - 2 * bend}` +
        `C${x2 - bend},${gap} ${x2 - bend},${y2} ${x2},${y2}`
      : `C${x1 + bend},${y1} ${x2 - bend},${y2} ${x2},${y2}`;
  return h("path.edge", { d: `M${x1},${y1}${path}m-6,-4l6,4l-6,4` });
}

/** @param {Placed} node */
function box(node) {
  const [[x, y], { name, state }] = [corner(node), node.job];
  return h(
    "a",
    { href: href(["jobs", name]), class: runTone(state), "aria-label": `${name}: ${STATES.name(state)}` },
    h("title", name),
    h("rect", { x, y, width: WIDTH, height: HEIGHT, rx: 8 }),
    h("text", { x: x + 12, y: y + 21 }, name.length > NAME_MAX ? `${name.slice(0, NAME_MAX - 1)}…` : name),
    h("text.state", { x: x + 12, y: y + 39 }, STATES.name(state)),
  );
}

/** @param {Row[]} jobs */
export function graph(jobs) {
  const nodes = layout(jobs);
  const extent = (/** @type {number} */ axis) => Math.max(0, ...nodes.map((node) => corner(node)[axis])) + MARGIN;
  return h(
    "div.scroll",
    h(
      "svg.graph",
      { width: extent(0) + WIDTH, height: extent(1) + HEIGHT, "aria-label": "Dependency graph" },
      nodes.map((node) => node.parents.map((parent) => edge(parent, node))),
      nodes.map(box),
    ),
  );
}
