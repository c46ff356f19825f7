// The list of all workloads opens a workload's page with the parameter `verb`, for the dialog of that change.

import { messageOf } from "../lib/api.js";
import { toast } from "../lib/dialog.js";
import { route, setQuery } from "../lib/router.js";

/** Opens the requested dialog once. Call it while rendering a workload that has loaded.
 * @param {Record<string, () => unknown>} dialogs By the command's name, such as `stop`. */
export function openRequestedDialog(dialogs) {
  // Opening a dialog renders the page again, so it waits for the end of this render.
  queueMicrotask(async () => {
    const { verb } = route().query;
    if (!verb || !Object.hasOwn(dialogs, verb)) return;
    setQuery({ verb: undefined });
    try {
      await dialogs[verb]();
    } catch (error) {
      toast(messageOf(error), "bad");
    }
  });
}
