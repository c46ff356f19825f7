// One actor: its mailbox, state, trace, handler times and failures.

import { PREFIX, list } from "../lib/api.js";
import { chart, rate, sampled } from "../lib/chart.js";
import { h } from "../lib/dom.js";
import { bytes, duration, number, percent, words } from "../lib/format.js";
import { live } from "../lib/live.js";
import { href, route } from "../lib/router.js";
import { table } from "../lib/table.js";
import {
  card,
  copyable,
  empty,
  facts,
  json,
  loaded,
  mono,
  muted,
  notice,
  stacked,
  stat,
  tabs,
  tags,
  time,
} from "../lib/widgets.js";
import { callTab } from "./call.js";
import { STUCK_MS, actorLink, addressOf, exitReason, millis, nodePath, relayPath, shortKind, stateBadge, stateOf } from "./common.js";
import { controlButton } from "./control.js";
import { relations } from "./relations.js";
import { trace } from "./trace.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** An address to paste into a shell. The name of a keyed actor is arbitrary text.
 * @param {string} node @param {string} id */
function shellAddress(node, id) {
  const address = `${encodeURIComponent(id).replaceAll("%2F", "/").replaceAll("'", "%27")}@${addressOf(node)}`;
  return /^[\w%./:@-]+$/.test(address) ? address : `'${address}'`;
}

/** The command or the route that this page's server recommends.
 * @param {string} name @param {string} node @param {string} id */
function tool(name, node, id) {
  const path = new URL("../tools.json", import.meta.url).pathname.slice(PREFIX.length);
  const text = String(live(path).data?.[name] ?? "");
  const actor = text.includes("/ACTOR") ? id : shellAddress(node, id);
  return h("code", text.split("ACTOR").join(actor));
}

/** @param {string} node @param {Row} data */
function diagnosis(node, { actor, awaits }) {
  if (actor.suspended) {
    const command = tool("resume", node, actor.id);
    return notice(
      "bad",
      "This actor is suspended",
      h("p", "Its messages stay queued until an operator runs ", command, "."),
    );
  }
  if (stateOf(actor) !== "stuck") return null;
  return notice(
    "bad",
    "This actor looks stuck",
    h(
      "p",
      actor.current_ms >= STUCK_MS
        ? `It has been handling ${actor.current} for ${millis(actor.current_ms)}.`
        : `Its oldest message has waited for ${millis(actor.oldest_ms)}.`,
      list(awaits).map((phrase) => ` It ${phrase}.`),
      " To find the cause, run ",
      tool("why", node, actor.id),
      ".",
    ),
  );
}

/** @param {Row} actor */
function loadCharts(actor) {
  /** @type {[string, number | undefined, (value: number) => string][]} */
  const series = [
    ["Messages per second", rate(`handled ${actor.pid}`, actor.handled), (value) => number(value, 1)],
    ["Busy time", rate(`busy ${actor.pid}`, actor.busy_ms), (value) => percent(value / 1000)],
    ["Queue length", actor.queue, number],
  ];
  const cards = series.map(([label, value, format]) => {
    const plot = chart(sampled(`${label} ${actor.pid}`, value), { label, format });
    return card(label, h("div.padded", plot), value !== undefined && h("span.figure", format(value)));
  });
  return h("div.columns.narrow", cards);
}

/** @param {Row} data */
const mailbox = ({ actor, messages }) =>
  card(
    "Queued messages",
    messages.length === 0
      ? empty("The mailbox is empty")
      : table(
          [
            { title: "Message", class: "text", cell: (message) => stacked(message.kind, mono(message.text)) },
            { title: "From", class: "wide", cell: (message) => message.from },
            { title: "Size", class: "number wide", cell: (message) => bytes(message.size) },
            { title: "Age", class: "number", cell: (message) => millis(message.age_ms) },
          ],
          messages,
        ),
    actor.queue > messages.length && muted(`The first ${messages.length} of ${number(actor.queue)}`),
  );

/** @param {Row[]} times */
const handlerTimes = (times) =>
  card(
    "Handler times",
    times.length === 0
      ? empty("No samples yet", "Handlers are timed once the actor is busy.")
      : table(
          [
            { title: "Message", cell: (row) => row.message },
            { title: "Samples", class: "number wide", cell: (row) => number(row.samples) },
            { title: "Median", class: "number", cell: (row) => duration(row.p50_us / 1e6) },
            { title: "p99", class: "number", cell: (row) => duration(row.p99_us / 1e6) },
            { title: "Maximum", class: "number wide", cell: (row) => duration(row.max_us / 1e6) },
          ],
          times,
        ),
  );

/** @param {string} node @param {string} id */
const failures = (node, id) =>
  card(
    "Failures in the last hour",
    loaded(live(`${nodePath(node)}/exits`), (all) => {
      const exits = list(all).filter((exit) => exit.id === id);
      return exits.length === 0
        ? empty("This actor has not failed")
        : table(
            [
              { title: "Reason", class: "text", cell: exitReason },
              { title: "Exited", class: "number", cell: (exit) => time(exit.at) },
            ],
            exits,
          );
    }),
  );

/** @param {string} node @param {Row} actor */
const details = (node, actor) =>
  card(
    "Details",
    facts([
      ["Address", copyable(actor.pid)],
      ["Type", mono(actor.kind)],
      ["Parent", actor.parent && actorLink(node, actor.parent)],
      ["Strategy", actor.strategy && words(actor.strategy)],
      ["Thread", actor.thread],
      ["Memory", bytes(actor.memory)],
      ["Dropped messages", number(actor.displaced)],
      ["Ports", tags(actor.doors)],
      ["Last error", actor.last_error],
    ]),
  );

/** @param {string} node @param {string} id @param {string} [control] @returns {import("../lib/shell.js").View} */
export function actorPage(node, id, control) {
  // A node ignores a final slash, and would reply for another actor.
  if (id.endsWith("/")) return { title: id, content: empty("An actor whose name ends with a slash cannot be inspected") };
  const view = (/** @type {string} */ name) => live(`${nodePath(node)}/${name}/${encodeURIComponent(id)}`);
  const entry = view("mailbox");
  const actor = entry.data?.actor;
  // Only the master's page has `control`, and the daemons that it shows accept no JSON.
  /** @type {[string, string, () => import("../lib/dom.js").Child][]} */
  const calls = relayPath(node) || !control ? [["call", "Call", () => callTab(node, id)]] : [];
  // The form and its reply stay when the actor goes to sleep or fails.
  const isCallOnly = !actor && entry.error && calls.length > 0 && route().query.tab === "call";
  const page = (/** @type {(data: any) => import("../lib/dom.js").Child} */ content) =>
    isCallOnly
      ? [notice("warn", "This actor cannot be inspected", h("p", entry.error?.message)), callTab(node, id)]
      : loaded(entry, content);
  return {
    title: id,
    parents: [
      ["Actors", href(["actors"])],
      [addressOf(node), href(["actors"], { node })],
    ],
    status: actor && stateBadge({ state: stateOf(actor) }),
    subtitle: actor && `${shortKind(actor.kind)} on ${addressOf(node)}`,
    actions: actor && control && controlButton(control, node, actor),
    content: page((data) => [
      diagnosis(node, data),
      h(
        "div.stats",
        stat("Queue", number(actor.queue), `of ${number(actor.capacity)}`),
        stat("Oldest message", millis(actor.oldest_ms), actor.current ? `handling ${actor.current}` : "no current message"),
        stat("Handled", number(actor.handled), `busy for ${millis(actor.busy_ms)}`),
        stat("Restarts", number(actor.restarts), `up for ${duration(actor.age_secs)}`),
      ),
      loadCharts(actor),
      tabs([
        ["mailbox", "Mailbox", () => [mailbox(data), details(node, actor)]],
        [
          "state",
          "State",
          () =>
            card(
              "State",
              loaded(view("state"), (state) =>
                state === null
                  ? empty("This actor reports no state", "Implement Actor::inspect to show it here.")
                  : json(state),
              ),
            ),
        ],
        ...calls,
        ["trace", "Trace", () => trace(node, id)],
        ["relations", "Links and monitors", () => relations(node, id)],
        ["times", "Handler times", () => handlerTimes(data.handler_times)],
        ["restarts", "Restarts", () => failures(node, id)],
      ]),
    ]),
  };
}
