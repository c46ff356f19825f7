// The last failure of a service's tasks.

import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { href } from "../lib/router.js";
import { link, notice } from "../lib/widgets.js";
import { onMaster } from "../navigation.js";

/** @param {string} name The service. @param {string} path Responds with null, or with `task`, `message` and `output`. */
export function lastFailure(name, path) {
  const failure = live(path).data;
  if (!failure) return null;
  const { task, message, output } = failure;
  const stream = output?.stream ?? "stderr";
  return notice("bad", `A task of ${name} has failed`, [
    h("p", message),
    output && h("pre.code", { tabindex: 0, "aria-label": `The end of ${stream}` }, output.lines.join("\n")),
    h("p", link(onMaster(href(["tasks", "-", task], { tab: "logs", stream })), `Open its ${stream}`)),
  ]);
}
