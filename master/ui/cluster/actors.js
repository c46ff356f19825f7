// The section Actors: the daemons' actors, or the actor nodes of tasks.

import { addressOf, relayPath, relayThrough } from "../actors/common.js";
import { actors } from "../actors/routes.js";
import { h } from "../lib/dom.js";
import { href, route } from "../lib/router.js";
import { TASK_NODES, taskNodes } from "../task-nodes.js";

relayThrough(TASK_NODES);

const TITLE = "Actors of tasks";
const listHref = (/** @type {string | undefined} */ name) => href(["actors", "tasks"], { name });

/** `#/actors`, `#/actors/tasks?name=NAME` and `#/actors/NODE/ACTOR`.
 * @param {string} [node] @param {string} [id] @returns {import("../lib/shell.js").View} */
export function actorSection(node, id) {
  if (node === "tasks") {
    const { name } = route().query;
    return { title: TITLE, subtitle: name ?? "In the roles that you are a member of", content: taskNodes({ name }) };
  }
  const view = actors(node, id, "/master/actors");
  if (!node) return { ...view, actions: [view.actions, h("a.button", { href: listHref(undefined) }, TITLE)] };
  if (!relayPath(node)) return view;
  return {
    ...view,
    parents: [
      [TITLE, listHref(undefined)],
      [addressOf(node), listHref(addressOf(node))],
    ],
  };
}
