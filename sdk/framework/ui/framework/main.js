// The page of a framework that has none of its own: its leader, its launch queue and its active tasks.

import { withQuery } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { number } from "../lib/format.js";
import { live } from "../lib/live.js";
import { href, route } from "../lib/router.js";
import { start } from "../lib/shell.js";
import { table } from "../lib/table.js";
import { badge, card, copyable, empty, facts, link, loaded, mono } from "../lib/widgets.js";
import { frameworkNavigation, onMaster } from "../navigation.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** The server lists this many demands, and this many tasks. */
const MAX_LISTED = 1000;

/** The last response, which keeps the names in place while another one loads.
 * @type {Row | undefined} */
let known;

function status() {
  const entry = live(withQuery("/framework", { owner: route().query.owner }));
  known = entry.data ?? known;
  return entry;
}

/** @param {Row} row A demand or task. */
const ownerLink = ({ owner }) => link(href(["framework"], { owner }), owner);

/** @param {import("../lib/table.js").Column[]} columns @param {Row[]} rows @param {string} none */
const listing = (columns, rows, none) =>
  rows.length === 0
    ? empty(none)
    : [
        table(columns, rows),
        rows.length >= MAX_LISTED && h("div.footnote", `Only the first ${number(MAX_LISTED)} are shown.`),
      ];

/** @param {Row} framework */
const details = ({ id, leader }) =>
  card(
    "Details",
    facts([
      ["Leader", mono(leader)],
      ["Framework ID", id ? copyable(id) : "Not subscribed yet"],
    ]),
    id && link(onMaster(href(["frameworks", id])), "Offers and finished tasks"),
  );

/** @param {Row} framework */
const queue = (framework) =>
  card(
    "Launch queue",
    listing(
      [
        { title: "Owner", cell: ownerLink },
        { title: "Tasks", class: "number", cell: (demand) => number(demand.count) },
        { title: "Role", class: "wide", cell: (demand) => demand.role },
        { title: "Why it waits", class: "text", cell: (demand) => demand.reason ?? "waiting for an offer" },
      ],
      framework.queue,
      "Nothing is waiting",
    ),
  );

/** @param {Row} framework */
function tasks(framework) {
  const taskLink = (/** @type {Row} */ task) => link(onMaster(href(["tasks", framework.id ?? "-", task.id])), task.id);
  return card(
    "Active tasks",
    listing(
      [
        { title: "Task", cell: taskLink },
        { title: "Owner", class: "wide", cell: ownerLink },
        { title: "State", cell: (task) => badge(task.state, task.state === "running" ? "good" : "busy") },
        { title: "Role", class: "wide", cell: (task) => task.role },
        { title: "Agent", class: "wide", cell: (task) => link(onMaster(href(["agents", task.agent_id])), task.host) },
      ],
      framework.tasks,
      "No task is active",
    ),
  );
}

/** @returns {import("../lib/shell.js").View} */
function page() {
  const entry = status();
  const { owner } = route().query;
  const name = known?.name ?? "Framework";
  return {
    title: owner || name,
    parents: owner ? [[name, href(["framework"])]] : [],
    subtitle: "What waits for resources, and what runs",
    content: loaded(entry, (framework) => [details(framework), queue(framework), tasks(framework)]),
  };
}

start({
  brand: "Mesos",
  home: "framework",
  routes: { framework: page },
  navigation: () => {
    status();
    return frameworkNavigation(known ? `sections/${known.framework}` : "", known?.framework ?? "");
  },
});
