// What needs an operator's attention.

import { list } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { number, plural, words } from "../lib/format.js";
import { live } from "../lib/live.js";
import { href } from "../lib/router.js";
import { pagedTable, table } from "../lib/table.js";
import { card, empty, link, loaded, muted, stacked, time } from "../lib/widgets.js";
import { servedFrameworks, sharedBadge, workloadsPath } from "../navigation.js";
import { taskHref } from "./common.js";
import { ownerLink, workloadHref } from "./workloads.js";

/** @typedef {import("../lib/api.js").Row} Row */

const PATH = "/master/ui/attention";
const SHOWN_MAX = 8;
/** Some of the master's rows are left out. */
const READ_MAX = 100;
/** A page can watch 16 paths, and the Overview needs the others. */
const FRAMEWORKS_MAX = 8;
/** For each framework. */
const WORKLOADS_ON_CARD = 3;
const WORKLOADS_ON_PAGE = 100;

/** @param {Row} row */
function subject(row) {
  if (row.kind === "task") return stacked(link(taskHref(row), row.name || row.id), ownerLink(row) ?? row.framework_name);
  return stacked(link(row.id ? href([`${row.kind}s`, row.id]) : row.target, row.name), row.kind);
}

/** @param {Row} row */
function problem(row) {
  const cause = [row.message ?? words(row.reason ?? ""), row.hostname && `(on ${row.hostname})`].filter(Boolean).join(" ");
  return stacked([sharedBadge(row.state), row.count > 1 && muted(` ${plural(row.count, "task")}`)], cause);
}

/** @type {import("../lib/table.js").Column[]} */
const COLUMNS = [
  { title: "What", cell: subject },
  { title: "Problem", class: "text", cell: problem },
  { title: "Latest", class: "number wide", cell: (row) => time(row.updated) },
];

/** The workloads that fail or get no resources, their number, and the ids of the frameworks that have answered.
 * @param {number} limit For each framework. */
function workloads(limit) {
  /** @type {Row[]} */
  const rows = [];
  const described = new Set();
  let total = 0;
  for (const framework of servedFrameworks().slice(0, FRAMEWORKS_MAX)) {
    const page = live(`${workloadsPath(framework)}?attention=true&limit=${limit}`).data;
    if (page) described.add(framework.id);
    total += page?.total ?? 0;
    for (const workload of list(page?.rows)) {
      const { kind, name, problem: state, reasons } = workload;
      rows.push({ kind: `${kind} of ${framework.name}`, name, state, message: reasons?.[0], target: workloadHref(framework, workload) });
    }
  }
  return { rows, total, described };
}

/** @param {Row | undefined} cluster @param {Row | undefined} group @param {Row[]} shown The master's rows on the card. */
function hostProblems(cluster, group, shown) {
  /** @type {Row[]} */
  const rows = [];
  for (const master of list(group?.masters)) {
    const row = { kind: "master", name: master.address };
    const conditions = list(master.conditions);
    for (const { kind, message } of conditions) rows.push({ ...row, state: words(kind), message });
    if (master.reachable === false) rows.push({ ...row, state: "unreachable" });
  }
  rows.push(...list(live("/master/stuck-actors").data?.conditions));
  const agents = cluster?.unreachable_slaves;
  const named = shown.filter((row) => row.kind === "agent" && row.state === "unreachable");
  if (agents > named.length) rows.push({ kind: "", name: plural(agents, "agent"), state: "unreachable" });
  return rows;
}

/** @param {Row | undefined} cluster The summary. @param {Row | undefined} group The masters' status. */
export function attentionCard(cluster, group) {
  const entry = live(`${PATH}?limit=${READ_MAX}`);
  const affected = workloads(WORKLOADS_ON_CARD);
  // A framework that describes its workloads has said which failures matter.
  const others = list(entry.data?.rows).filter((row) => row.state === "unreachable" || !affected.described.has(row.framework_id));
  const shown = others.slice(0, SHOWN_MAX);
  const rows = [...hostProblems(cluster, group, shown), ...affected.rows, ...shown];
  const content = () => (rows.length > 0 ? table(COLUMNS, rows) : h("p.padded.muted", "Nothing needs attention."));
  const total = (entry.data?.total ?? 0) + affected.total;
  const leftOut = list(entry.data?.rows).length - others.length;
  const label = total - leftOut > rows.length ? `View all ${number(total)}` : "View all";
  const all = total > 0 && link(href(["overview", "attention"]), label);
  return card("Needs attention", loaded(entry, content), all);
}

/** @returns {import("../lib/shell.js").View} */
export function attentionPage() {
  const { rows, total } = workloads(WORKLOADS_ON_PAGE);
  const more = total > rows.length && muted(`${number(rows.length)} of ${number(total)}`);
  const none = empty(total > 0 ? "Nothing else needs attention" : "Nothing needs attention");
  return {
    title: "Needs attention",
    parents: [["Overview", "#/"]],
    subtitle: "Failing and waiting workloads, lost or unhealthy agents, lost frameworks, drains, and failing tasks",
    content: [
      total > 0 && card("Workloads", table(COLUMNS.slice(0, 2), rows), more),
      pagedTable({ path: PATH, noun: "problems", columns: COLUMNS, empty: none }),
    ],
  };
}
