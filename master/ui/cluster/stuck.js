// The Overview's notices of deadlocks, blocked threads and crash loops. A cycle of waits is drawn as a loop.

import { millis } from "../actors/common.js";
import { list } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { href } from "../lib/router.js";
import { link, mono, muted, notice } from "../lib/widgets.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @type {Record<string, string>} */
const AWAITED = { reply: "a reply", capacity: "mailbox capacity", start: "the start", exit: "the exit" };

/** @param {Row} step @param {Row} taskNodes The ids of the tasks' nodes, by address. */
function stepLink(step, taskNodes) {
  const node = taskNodes[step.node] ? `${taskNodes[step.node]}@${step.node}` : step.node;
  return link(href(["actors", node, step.actor]), step.label);
}

/** Each actor has an arrow to the next, and the last one's leads back to the first.
 * @param {Row[]} steps @param {Row} taskNodes */
function cycle(steps, taskNodes) {
  const item = (/** @type {Row} */ step) =>
    h(
      "li",
      h("div.actor", stepLink(step, taskNodes), h("span", " handles ", mono(step.message))),
      h(
        "div.wait",
        step.request ? ["awaits the reply to ", mono(step.request)] : `awaits ${AWAITED[step.wait.kind] ?? "it"}`,
        muted(` ${millis(step.wait.ms)}`),
      ),
    );
  return h("ol.cycle", { "aria-label": "Cycle of waits" }, steps.map(item));
}

/** @param {string} text */
const capitalised = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** Commands are between backticks.
 * @param {string} text */
const withCode = (text) => text.split("`").map((part, index) => (index % 2 ? h("code", part) : part));

export function actorFindings() {
  const survey = live("/master/stuck-actors").data;
  return list(survey?.findings).map((finding) => {
    const steps = list(finding.steps);
    const line = (/** @type {Row} */ step) => h("p", stepLink(step, survey.task_nodes), ` ${step.text}.`);
    return notice(finding.cause === "deadlock" ? "bad" : "warn", capitalised(finding.summary), [
      finding.cycle_from === null ? steps.map(line) : cycle(steps, survey.task_nodes),
      h("p", withCode(`${capitalised(finding.fix)}.`)),
    ]);
  });
}
