// The dialog that shows the result of a dry run, and applies the change when the user confirms it.

import { list } from "../lib/api.js";
import { openDialog } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { sentence } from "../lib/format.js";
import { mono, notice } from "../lib/widgets.js";

/** @typedef {import("../lib/api.js").Row} Row */

const INSTANCES_MAX = 10;

/** @type {Record<string, string | undefined>} */
const TONES = { "+": "good", "-": "bad", "@": "muted" };

/** @param {import("../lib/dom.js").Child[]} items */
const bullets = (items) =>
  h(
    "ul",
    { style: { "padding-left": "18px" } },
    items.map((item) => h("li", item)),
  );

/** @param {Row} preview @param {string} effect */
function affected(preview, effect) {
  const all = list(preview.rollouts)
    .flatMap((rollout) => list(rollout.instances))
    .filter((instance) => instance.effect === effect);
  const names = all.slice(0, INSTANCES_MAX).map((instance) => mono(instance.name));
  const more = all.length > INSTANCES_MAX ? [`and ${all.length - INSTANCES_MAX} more`] : [];
  return all.length > 0 && h("div", h("p", `Instances that ${effect}:`), bullets([...names, ...more]));
}

/** @param {string[]} lines */
const diff = (lines) =>
  h(
    "pre.code.diff",
    { tabindex: 0, "aria-label": "Differences", style: { "max-height": "35vh", overflow: "auto" } },
    lines.map((line) => h("div", { class: TONES[line[0]] }, line)),
  );

/**
 * @param {Row} preview
 * @param {object} dialog
 * @param {string} dialog.title
 * @param {string} dialog.confirm
 * @param {string | number} [dialog.opened] The version that the form was opened with.
 * @param {string} [dialog.unchanged] The text for a plan without steps.
 * @param {() => Promise<string | void>} dialog.run Must fail if `preview.version` has been replaced.
 */
export function confirmPlan(preview, { title, confirm, opened, unchanged = "Nothing changes.", run }) {
  const conflicts = opened !== undefined && String(opened) !== preview.version;
  const advice = "Saving can undo that change, as shown below. To start from the new version, cancel and reload the page.";
  openDialog({
    title,
    content: [
      conflicts && notice("bad", "This was changed after you opened the form", h("p", advice)),
      preview.warnings.length > 0 && notice("warn", "Warnings", bullets(preview.warnings)),
      preview.steps.length > 0 ? bullets(preview.steps.map(sentence)) : h("p", unchanged),
      affected(preview, "restart"),
      affected(preview, "stop"),
      preview.diff.length > 0 && diff(preview.diff),
    ],
    confirm: conflicts ? "Overwrite" : confirm,
    danger: conflicts,
    run,
  });
}
