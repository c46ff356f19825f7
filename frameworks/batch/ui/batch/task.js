// One task of a job.

import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { href } from "../lib/router.js";
import { card, facts, link, loaded, mono } from "../lib/widgets.js";
import { onMaster } from "../navigation.js";
import { STATES, jobHref, jobPath, outputHref, result, usage } from "./common.js";
import { lastLines } from "./tasks.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @param {Row} task */
function details(task) {
  const { sandbox } = task;
  return card(
    "Details",
    facts([
      ["Exit code", result(task)],
      ["Used", task.usage && usage(task.usage)],
      ["Attempt", sandbox && task.attempt + 1],
      ["Agent", sandbox && link(onMaster(href(["agents", sandbox.agent_id])), sandbox.host)],
      ["Line", task.line !== null && mono(task.line)],
    ]),
  );
}

/** @param {string} id @param {string} index @returns {import("../lib/shell.js").View} */
export function taskPage(id, index) {
  const entry = live(`${jobPath(id)}/tasks/${encodeURIComponent(index)}`);
  const known = entry.data;
  const output = known && outputHref(known);
  const hasScript = live(jobPath(id)).data?.spec?.env.MESOS_SBATCH_SCRIPT !== undefined;
  return {
    title: `Task ${index}`,
    parents: [
      ["Batch", href(["batch"])],
      [`Job ${id}`, jobHref(id)],
    ],
    status: known && STATES.badge(known),
    actions: output && [
      h("a.button.primary", { href: output }, "Output"),
      hasScript && h("a.button", { href: outputHref(known, "script") }, "Script"),
      h("a.button", { href: outputHref(known, "files") }, "Sandbox"),
    ],
    content: loaded(entry, (task) => [details(task), task.state === "failed" && card("Last lines", lastLines(task))]),
  };
}
