// Every form ends here: the plan is shown, and applied only when the user confirms it.

import { list, request } from "../lib/api.js";
import { openDialog } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { sentence } from "../lib/format.js";
import { stackHref } from "./common.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @param {Row} change The body of `POST /v1/stacks`. @param {string} verb Such as `Install`. */
export async function showPlan(change, verb) {
  const { data: plan } = await request("POST", "/v1/stacks", { ...change, dry_run: true });
  const steps = list(plan.changes).map((step) => h("li", sentence(String(step))));
  openDialog({
    title: `${verb} ${plan.stack}?`,
    content:
      steps.length > 0
        ? [h("p", `The plan for revision ${plan.revision}:`), h("ul", { style: { "padding-left": "18px" } }, steps)]
        : h("p", `This is the same as revision ${plan.revision}. If its update is paused, it is tried again.`),
    confirm: `${verb} stack`,
    run: async () => {
      const { data: applied } = await request("POST", "/v1/stacks", change);
      location.hash = stackHref(applied.stack);
      return `Rolling out revision ${applied.revision} of ${applied.stack}.`;
    },
  });
}
