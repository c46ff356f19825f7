// A job's tasks, one page at a time. The parameter `offset` is the position at which the page starts.

import { withQuery } from "../lib/api.js";
import { local } from "../lib/app.js";
import { h } from "../lib/dom.js";
import { NONE, number, plural } from "../lib/format.js";
import { icon } from "../lib/icons.js";
import { live } from "../lib/live.js";
import { hrefWith, route } from "../lib/router.js";
import { table } from "../lib/table.js";
import { card, empty, link, loaded, mono, muted, segmented } from "../lib/widgets.js";
import { STATES, TASK_STATES, jobPath, outputHref, result, taskHref } from "./common.js";

/** @typedef {import("../lib/api.js").Row} Row */
/** @typedef {import("../lib/dom.js").Child} Child */

const TASKS_PER_PAGE = 50;
const FAILURES_PER_PAGE = 20;

/** @param {string} label @param {number | null | undefined} offset Without one, the link is disabled. */
const step = (label, offset) =>
  h(
    "a.button.small",
    typeof offset === "number" ? { href: hrefWith({ offset: offset || undefined }) } : { "aria-disabled": "true" },
    label,
  );

/** @param {Row} job @param {string | undefined} state @param {number} limit
 * @returns {{ entry: import("../lib/live.js").Entry, pager: Child }} */
function page(job, state, limit) {
  const from = Math.max(0, parseInt(route().query.offset ?? "") || 0);
  const entry = live(withQuery(`${jobPath(job.id)}/tasks`, { state, from, limit }));
  // The server pages only forwards, so each page remembers which one led to it. The rows stay until new ones arrive.
  const memory = local(`tasks ${job.id} ${state}`, () => ({ entry, previous: new Map() }));
  if (entry.data !== undefined || entry.error) memory.entry = entry;
  if (entry.data?.next) memory.previous.set(entry.data.next, from);
  const next = memory.entry.data?.next;
  const previous = state ? memory.previous.get(from) : Math.max(0, from - limit);
  const pager = h(
    "footer.pager",
    muted(plural(job.counts[state ?? "total"], "task")),
    (from > 0 || typeof next === "number") && [
      step("First", from > 0 ? 0 : undefined),
      step("Previous", from > 0 ? previous : undefined),
      step("Next", next),
    ],
  );
  return { entry: memory.entry, pager };
}

/** @param {Row} job */
function indexBox(job) {
  const onsubmit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const index = String(new FormData(/** @type {HTMLFormElement} */ (event.target)).get("index")).trim();
    if (index) location.hash = taskHref(job.id, index);
  };
  const label = "Go to index";
  const props = { type: "search", name: "index", inputmode: "numeric", placeholder: label, "aria-label": label };
  return h("form.search", { onsubmit }, icon("search"), h("input", props), h("kbd", "/"));
}

/** @param {Row} task */
function outputLink(task) {
  const target = outputHref(task);
  return target && h("a", { href: target, "aria-label": `Output of task ${task.index}` }, "Output");
}

/** @param {Row} job @param {Row[]} tasks */
function taskTable(job, tasks) {
  /** @type {import("../lib/table.js").Column[]} */
  const line = [{ title: "Line", class: "wide", cell: (task) => mono(task.line) }];
  return table(
    [
      { title: "Index", cell: (task) => link(taskHref(job.id, task.index), task.index) },
      { title: "State", cell: STATES.badge },
      { title: "Exit code", class: "number", cell: result },
      { title: "Attempt", class: "number wide", cell: (task) => (task.sandbox ? task.attempt + 1 : NONE) },
      { title: "Agent", class: "wide", cell: (task) => task.sandbox?.host ?? NONE },
      ...(tasks.some((task) => task.line !== null) ? line : []),
      { title: "", class: "number", cell: outputLink },
    ],
    tasks,
  );
}

/** @param {Row} job */
export function taskList(job) {
  const selected = TASK_STATES.find((state) => state === route().query.state);
  const { entry, pager } = page(job, selected, TASKS_PER_PAGE);
  /** @param {string | undefined} state @returns {[string, Child, boolean]} */
  const choice = (state) => [
    hrefWith({ state }),
    [state ? STATES.name(state) : "all", muted(` ${number(job.counts[state ?? "total"])}`)],
    state === selected,
  ];
  return h(
    "section.card",
    h("div.toolbar", indexBox(job), segmented([undefined, ...TASK_STATES].map(choice))),
    loaded(entry, ({ tasks }) => (tasks.length > 0 ? taskTable(job, tasks) : empty("No tasks match"))),
    pager,
  );
}

/** @param {Row} task */
export const lastLines = (task) =>
  task.tail
    ? h("pre.code", task.tail)
    : h("p.padded.muted", task.tail === "" ? "No output." : "The last lines were not kept, or you may not read them.");

/** @param {Row} job */
export function failures(job) {
  if (job.counts.failed === 0) return h("section.card", empty("No task has failed"));
  const { entry, pager } = page(job, "failed", FAILURES_PER_PAGE);
  const failure = (/** @type {Row} */ task) => {
    const cause = task.timed_out || task.exceeded ? `reached the ${result(task)}` : `exit code ${result(task)}`;
    const title = [link(taskHref(job.id, task.index), `Task ${task.index}`), `: ${cause}`];
    return h("div", { "data-row": true }, card(title, lastLines(task), [muted(task.sandbox?.host), outputLink(task)]));
  };
  return [loaded(entry, ({ tasks }) => tasks.map(failure)), h("section.card", pager)];
}
