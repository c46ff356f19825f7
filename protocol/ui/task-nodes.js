// The actor nodes of a task or a stack, with the supervision tree of one of them. The master has the data.

import { stateOf } from "./actors/common.js";
import { branches } from "./actors/tree.js";
import { PREFIX, list, withQuery } from "./lib/api.js";
import { number } from "./lib/format.js";
import { liveOnOrigin } from "./lib/live.js";
import { href, hrefWith, route } from "./lib/router.js";
import { table } from "./lib/table.js";
import { badge, card, empty, link, loaded, mono, muted } from "./lib/widgets.js";

/** @typedef {import("./lib/api.js").Row} Row */

export const TASK_NODES = "/master/task-nodes";

/** @param {Row} actor @returns {Row} */
const withState = (actor) => ({ ...actor, state: stateOf(actor), children: list(actor.children).map(withState) });

/** @param {Row} node */
function actorsOf(node) {
  const key = `${node.id}@${node.address}`;
  // An actor's page is the master's, also when this one is a framework's.
  const toActor = (/** @type {string} */ id) => link(`${PREFIX ? "/" : ""}${href(["actors", key, id])}`, id);
  const tree = loaded(liveOnOrigin(`${TASK_NODES}/${node.id}/inspect/tree?limit=500`), (data) =>
    branches(key, list(data.tree).map(withState), data.left_out, toActor),
  );
  return card(`Actors of ${node.name}`, tree);
}

/** @param {Row[]} nodes @param {number} total */
const nodeList = (nodes, total) =>
  card(
    "Nodes",
    table(
      [
        { title: "Node", cell: (node) => link(hrefWith({ node: node.id }), node.name) },
        { title: "State", cell: (node) => badge(node.state, node.state === "ready" ? "good" : "busy") },
        { title: "Address", class: "wide", cell: (node) => mono(node.address) },
        { title: "Agent", class: "wide", cell: (node) => node.hostname },
      ],
      nodes,
    ),
    total > nodes.length && muted(`The first ${number(nodes.length)} of ${number(total)}`),
  );

/** For a page that the master serves.
 * @param {import("./lib/api.js").Query} query Selects the nodes. */
export const taskNodes = (query) =>
  loaded(liveOnOrigin(withQuery(TASK_NODES, query)), (data) => {
    const nodes = list(data.nodes);
    if (nodes.length === 0) {
      const advice = "A running service with actors: true has them, and so has a Rust executor. Only its role sees them.";
      return card("Actors", empty("No actor nodes", advice));
    }
    return [actorsOf(nodes.find((node) => node.id === route().query.node) ?? nodes[0]), nodeList(nodes, data.total)];
  });
