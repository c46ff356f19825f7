// Past and next runs on a time axis.

import { list } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { absolute, clock, toDate } from "../lib/format.js";
import { href, hrefWith, route } from "../lib/router.js";
import { link, segmented, toneOf } from "../lib/widgets.js";
import { workloadStates } from "../navigation.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @type {Record<string, number>} Seconds. */
const RANGES = { "10 min": 600, "1 h": 3600, "1 day": 86400, "1 week": 604800 };
/** The part of the axis that lies in the past. */
const PAST = 0.5;

const range = () => Object.keys(RANGES).find((name) => name === route().query.range) ?? "1 h";

export const rangePicker = () =>
  segmented(Object.keys(RANGES).map((name) => [hrefWith({ range: name }), name, name === range()]));

/** A running run must not look like a successful one.
 * @param {string} status */
export const runTone = (status) => ({ running: "busy", queued: "warn", skipped: "idle" })[status] ?? toneOf(status);

/** @param {Row[]} jobs */
export function timeline(jobs) {
  const [now, span] = [Date.now(), RANGES[range()] * 1000];
  const position = (/** @type {string | number} */ time) => 100 * (PAST + (toDate(time).getTime() - now) / span);
  const mark = (/** @type {string} */ style, /** @type {string} */ title, /** @type {number} */ left, right = left) =>
    right >= 0 && left <= 100 && h("span", { class: style, title, style: { left: `${left}%`, width: `${right - left}%` } });
  const past = (/** @type {Row} */ run) => {
    const start = run.started ?? run.due;
    return mark(
      runTone(run.status),
      `${run.status}, ${absolute(start)}`,
      position(start),
      position(run.ended ?? now / 1000),
    );
  };
  const row = (/** @type {Row} */ job) =>
    h(
      "div",
      { "data-row": true },
      h("div.name", link(href(["jobs", job.name]), job.name)),
      h(
        "div.track",
        { role: "img", "aria-label": `Runs of ${job.name}`, style: { "--now": `${100 * PAST}%` } },
        list(job.runs).toReversed().map(past),
        list(job.next)
          .map(String)
          .map((due) => mark("planned", `due ${absolute(due)}`, position(due))),
      ),
    );
  const tick = (/** @type {number} */ at) => {
    const seconds = (now + (at - PAST) * span) / 1000;
    const label =
      span > 86400e3
        ? toDate(seconds).toLocaleDateString(undefined, { month: "short", day: "numeric" })
        : clock(seconds).slice(0, 5);
    return h("span", { style: { left: `${100 * at}%` } }, at === PAST ? "now" : label);
  };
  return [
    h("div.timeline", h("div", h("div"), h("div.ticks", [0.1, 0.3, PAST, 0.7, 0.9].map(tick))), jobs.map(row)),
    h(
      "div.footnote.legend",
      h("span.good", "Succeeded"),
      h("span.bad", "Failed"),
      h("span.busy", "Running"),
      h("span.warn", "Queued"),
      h("span.idle", "Skipped or killed"),
      h("span.planned", "Next 30 runs"),
    ),
  ];
}

export const STATES = workloadStates("chronos");
