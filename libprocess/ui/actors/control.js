// The button that suspends or resumes an actor. Only a server that authenticates its users offers it.

import { request } from "../lib/api.js";
import { openDialog, perform } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { button } from "../lib/widgets.js";
import { relayPath } from "./common.js";

/** @param {string} path The server's route. @param {string} node @param {import("../lib/api.js").Row} actor */
export function controlButton(path, node, actor) {
  // An executor accepts only reads, through its agent.
  if (node.includes("/")) return null;
  const change = async (/** @type {boolean} */ suspended) => {
    const action = `${suspended ? "suspend" : "resume"}/${encodeURIComponent(actor.id)}`;
    if (relayPath(node)) await request("POST", `${relayPath(node)}/operate/${action}`);
    else await request("POST", path, { node, actor: actor.id, suspended });
    return `${suspended ? "Suspended" : "Resumed"} ${actor.id}.`;
  };
  if (actor.suspended) return button("Resume actor", () => perform(() => change(false)), "primary");
  const confirm = () =>
    openDialog({
      title: `Suspend ${actor.id}?`,
      content: h("p", "Its messages stay queued until you resume it, and everything that depends on it waits."),
      confirm: "Suspend actor",
      danger: true,
      run: () => change(true),
    });
  return button("Suspend", confirm, "danger");
}
