// One update: its events, the last action for each instance, and its settings.

import { list } from "../lib/api.js";
import { live } from "../lib/live.js";
import { table } from "../lib/table.js";
import { button, card, json, loaded, muted, time } from "../lib/widgets.js";
import { abortUpdate, pauseUpdate, resumeUpdate, rollBackUpdate } from "./actions.js";
import { JOBS, jobHref, jobPath, stateBadge } from "./common.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @param {Row} event */
const when = (event) => time(event.timestampMs / 1000);

/** @param {Row} update */
const events = (update) =>
  table(
    [
      { title: "State", cell: (event) => stateBadge(event.status) },
      { title: "Time", class: "wide", cell: when },
      { title: "User", class: "wide", cell: (event) => event.user },
      { title: "Message", class: "text", cell: (event) => muted(event.message) },
    ],
    list(update.events).toReversed(),
  );

/** @param {Row} update */
function instances(update) {
  const last = new Map(list(update.instance_events).map((event) => [event.instanceId, event]));
  return table(
    [
      { title: "Instance", cell: (event) => String(event.instanceId) },
      { title: "State", cell: (event) => stateBadge(event.action) },
      { title: "Time", class: "wide", cell: when },
    ],
    [...last.values()].sort((one, other) => one.instanceId - other.instanceId),
  );
}

/** @param {Row} update */
const buttons = (update) => [
  update.state.endsWith("paused")
    ? button("Resume", () => resumeUpdate(update), "primary")
    : button("Pause", () => pauseUpdate(update)),
  !update.state.includes("back") && button("Roll back", () => rollBackUpdate(update)),
  button("Abort", () => abortUpdate(update), "danger"),
];

/** @param {string} job @param {string} id @returns {import("../lib/shell.js").View} */
export function updatePage(job, id) {
  const entry = live(`${jobPath(job)}/updates/${encodeURIComponent(id)}`);
  const known = entry.data;
  return {
    title: `Update ${id}`,
    parents: [JOBS, [job, jobHref(job)]],
    status: known && stateBadge(known.state),
    subtitle: known && [`Started by ${known.user} `, time(known.created)],
    actions: known?.active && buttons(known),
    content: loaded(entry, (update) => [
      card("Events", events(update)),
      update.instance_events.length > 0 && card("Instances", instances(update)),
      card("Settings", json(update.settings)),
    ]),
  };
}
