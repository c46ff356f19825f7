// The supervision tree of each node.

import { list } from "../lib/api.js";
import { local, redraw } from "../lib/app.js";
import { h } from "../lib/dom.js";
import { plural, words } from "../lib/format.js";
import { icon } from "../lib/icons.js";
import { href } from "../lib/router.js";
import { pagedList } from "../lib/table.js";
import { badge, empty, link, mono, muted, tags } from "../lib/widgets.js";
import { actorLink, addressOf, currentMessage, needsAttention, stateBadge } from "./common.js";
import { viewPath } from "./lists.js";

/** @typedef {import("../lib/api.js").Row} Row */
/** @typedef {(id: string) => import("../lib/dom.js").Child} Linker */

/** Larger families start collapsed, unless one of their actors needs attention. */
const EXPANDED_MAX = 12;

/** @param {Row} actor @returns {boolean} */
const hasProblem = (actor) => needsAttention(actor) || list(actor.children).some(hasProblem);

/** @param {string} node @param {Row} actor @param {Map<string, boolean>} toggled @param {Linker} toActor
 * @returns {import("../lib/dom.js").Child} */
function branch(node, actor, toggled, toActor) {
  const [key, children] = [`${node} ${actor.id}`, list(actor.children)];
  const open = toggled.get(key) ?? (children.length <= EXPANDED_MAX || children.some(hasProblem));
  const onclick = () => {
    toggled.set(key, !open);
    redraw();
  };
  const toggle = { type: "button", "aria-expanded": String(open), "aria-label": `Children of ${actor.id}`, onclick };
  return h(
    "li",
    h(
      "div.branch",
      { class: needsAttention(actor) && "attention", "data-row": true },
      children.length > 0 ? h("button.plain", toggle, icon("chevron")) : h("span.leaf"),
      toActor(actor.id),
      actor.strategy && tags([words(actor.strategy)]),
      !open && muted(plural(children.length, "actor")),
      actor.only_in_top && muted(`${actor.only_in_top} more below`),
      h(
        "span.tools",
        needsAttention(actor) && currentMessage(actor),
        actor.restarts > 0 && badge(plural(actor.restarts, "restart"), "warn"),
        actor.queue > 0 && muted(`${actor.queue} queued`),
        actor.state !== "idle" && stateBadge(actor),
      ),
    ),
    open &&
      children.length > 0 &&
      h(
        "ul",
        children.map((child) => branch(node, child, toggled, toActor)),
      ),
  );
}

/** One node's tree.
 * @param {string} node @param {Row[]} roots @param {number} more The actors that are left out. @param {Linker} toActor */
export function branches(node, roots, more, toActor) {
  const toggled = local("tree", () => new Map());
  const drawn = roots.map((actor) => branch(node, actor, toggled, toActor));
  return [h("ul.tree", drawn), more > 0 && h("div.footnote", `${plural(more, "less busy actor")} not shown.`)];
}

export function tree() {
  const nodeTree = (/** @type {Row} */ { node, node_role: role, tree: roots, error, left_out: more }) =>
    h(
      "section.node",
      h(
        "header",
        h("h2", role),
        link(href(["actors"], { node }), mono(addressOf(node))),
        node.includes("/") && muted(`on ${node.split("/")[0]}`),
      ),
      error ? h("p.error", error) : branches(node, list(roots), more, (id) => actorLink(node, id)),
    );
  return pagedList({ path: viewPath("tree"), noun: "nodes", limit: 20, empty: empty("No nodes") }, (page) =>
    h("div.forest", page.rows.map(nodeTree)),
  );
}
