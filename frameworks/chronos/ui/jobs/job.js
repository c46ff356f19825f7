// One job, with its runs.

import { list, withQuery } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { NONE, absolute, duration, number, relative, toDate } from "../lib/format.js";
import { icon } from "../lib/icons.js";
import { live } from "../lib/live.js";
import { href, route } from "../lib/router.js";
import { table } from "../lib/table.js";
import { badge, button, card, empty, json, link, loaded, mono, notice, stat, tabs } from "../lib/widgets.js";
import { onMaster } from "../navigation.js";
import { jobPath, remove, runNow, setDisabled, stop } from "./actions.js";
import { jobForm, pick } from "./form.js";
import { trigger, waitingFor } from "./list.js";
import { STATES, rangePicker, runTone, timeline } from "./timeline.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @param {Row} run */
const secondsOf = (run) =>
  run.started ? ((run.ended ? toDate(run.ended).getTime() : Date.now()) - toDate(run.started).getTime()) / 1000 : undefined;

/** @param {Row} job */
function counters(job) {
  const { successCount, errorCount, lastSuccess, lastError } = job.counters;
  const times = list(job.runs)
    .filter((run) => run.status === "success")
    .flatMap((run) => secondsOf(run) ?? [])
    .sort((a, b) => a - b);
  return h(
    "div.stats",
    stat("Next run", job.nextRun ? relative(job.nextRun) : NONE, trigger(job)),
    stat("Succeeded", number(successCount), lastSuccess ? `last ${relative(lastSuccess)}` : "never"),
    stat("Failed", number(errorCount), lastError ? `last ${relative(lastError)}` : "never"),
    stat(
      "Median duration",
      duration(times[times.length >> 1]),
      times.length > 0 ? `longest ${duration(times.at(-1))}` : "no successful run",
    ),
  );
}

/** @param {Row} job */
const runs = (job) =>
  card(
    "Recent runs",
    job.runs.length === 0
      ? empty("This job has not run yet")
      : table(
          [
            { title: "Due", cell: (run) => absolute(run.due) },
            { title: "Status", cell: (run) => badge(run.status, runTone(run.status)) },
            { title: "Attempt", class: "number wide", cell: (run) => run.attempt + 1 },
            { title: "Duration", class: "number wide", cell: (run) => duration(secondsOf(run)) },
            { title: "Agent", class: "wide", cell: (run) => run.host ?? NONE },
            { title: "Message", class: "text wide", cell: (run) => run.message },
            {
              title: "",
              class: "number",
              cell: (run) => run.taskId && link(onMaster(href(["tasks", "-", run.taskId], { tab: "logs" })), "Logs"),
            },
          ],
          job.runs,
        ),
  );

/** @param {Row} job */
const buttons = ({ name, disabled, state }) => [
  !disabled && button([icon("play"), "Run now"], () => runNow(name), "primary"),
  h("a.button", { href: href(["jobs", name], { tab: "edit" }) }, "Edit"),
  button(disabled ? "Enable" : "Disable", () => setDisabled(name, !disabled)),
  (state === "running" || state === "queued") && button("Stop", () => stop(name), "danger"),
  button("Delete", () => remove(name), "danger"),
];

/** @param {string} name @returns {import("../lib/shell.js").View} */
export function jobPage(name) {
  /** @type {[string, string][]} */
  const parents = [["Jobs", href(["jobs"])]];
  if (route().query.tab === "edit") {
    const form = (/** @type {Row} */ { definition, version }) => jobForm(definition, version);
    return { title: `Edit ${name}`, parents, content: loaded(live(`/scheduler/ui/job/${encodeURIComponent(name)}`), form) };
  }
  const entry = live(withQuery("/scheduler/ui/timeline", { name }));
  const job = entry.data?.rows[0];
  return {
    title: name,
    parents,
    status: job && STATES.badge(job),
    subtitle: job && mono(job.command),
    actions: job && buttons(job),
    content: loaded(entry, () =>
      !job
        ? empty("There is no such job", link(href(["jobs"]), "Show all jobs"))
        : [
            waitingFor(job) && notice("warn", "Why this job is waiting", h("p", waitingFor(job))),
            counters(job),
            tabs([
              ["runs", "Runs", () => [card("Timeline", timeline([job]), rangePicker()), runs(job)]],
              [
                "definition",
                "Definition",
                () =>
                  h(
                    "section.card",
                    loaded(live(jobPath(name)), (definition) => json(pick(definition, false))),
                  ),
              ],
            ]),
          ],
    ),
  };
}
