// Every form ends here: the plan is shown, and applied only when the user confirms it.

import { confirmPlan } from "../framework/plan.js";
import { request } from "../lib/api.js";
import { stackHref } from "./common.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @param {Row} change The body of `POST /v1/stacks`. @param {string} verb Such as `Install`.
 * @param {number} [opened] The revision that the form was opened with. */
export async function showPlan(change, verb, opened) {
  const { data: plan } = await request("POST", "/v1/stacks?check_programs=true", { ...change, dry_run: true });
  confirmPlan(plan.preview, {
    title: `${verb} ${plan.stack}?`,
    opened,
    unchanged: `This is the same as revision ${plan.revision}. If its update is paused, it is tried again.`,
    confirm: `${verb} stack`,
    run: async () => {
      const { data: applied } = await request("POST", "/v1/stacks", { ...change, if_revision: plan.preview.version });
      location.hash = stackHref(applied.stack);
      return `Rolling out revision ${applied.revision} of ${applied.stack}.`;
    },
  });
}
