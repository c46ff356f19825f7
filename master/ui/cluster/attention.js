// What needs an operator's attention.

import { list } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { number, plural, words } from "../lib/format.js";
import { live } from "../lib/live.js";
import { href } from "../lib/router.js";
import { pagedTable, table } from "../lib/table.js";
import { badge, card, empty, link, loaded, muted, stacked, time } from "../lib/widgets.js";
import { servedFrameworks } from "../navigation.js";
import { taskHref } from "./common.js";
import { ownerLink } from "./workloads.js";

/** @typedef {import("../lib/api.js").Row} Row */

const PATH = "/master/ui/attention";
const SHOWN_MAX = 8;
/** A page can watch 16 paths, and the Overview needs the others. */
const FRAMEWORKS_MAX = 8;
const WAITING_MAX = 3;

/** @param {Row} row */
function subject(row) {
  if (row.kind === "task") return stacked(link(taskHref(row), row.name || row.id), ownerLink(row) ?? row.framework_name);
  return stacked(link(row.id ? href([`${row.kind}s`, row.id]) : row.target, row.name), row.kind);
}

/** @param {Row} row */
function problem(row) {
  const cause = [row.message ?? words(row.reason ?? ""), row.hostname && `(on ${row.hostname})`].filter(Boolean).join(" ");
  return stacked([badge(row.state), row.count > 1 && muted(` ${plural(row.count, "task")}`)], cause);
}

/** @type {import("../lib/table.js").Column[]} */
const COLUMNS = [
  { title: "What", cell: subject },
  { title: "Problem", class: "text", cell: problem },
  { title: "Latest", class: "number wide", cell: (row) => time(row.updated) },
];

/** The head of a framework's launch queue.
 * @param {Row} framework */
function waiting({ path, name }) {
  const demands = list(live(`${path}framework`).data?.queue).filter((demand) => demand.reason);
  return demands.slice(0, WAITING_MAX).map(({ owner, count, reason }) => ({
    kind: name,
    name: owner,
    target: path,
    state: "waiting",
    count,
    message: reason,
  }));
}

/** @param {Row | undefined} cluster @param {Row | undefined} group */
function unreachable(cluster, group) {
  const masters = list(group?.masters).filter((master) => master.reachable === false);
  const rows = masters.map((master) => ({ kind: "master", name: master.address, state: "unreachable" }));
  const agents = cluster?.unreachable_slaves;
  if (agents > 0) rows.push({ kind: "", name: plural(agents, "agent"), state: "unreachable" });
  return rows;
}

/** @param {Row | undefined} cluster The summary. @param {Row | undefined} group The masters' status. */
export function attentionCard(cluster, group) {
  const entry = live(`${PATH}?limit=${SHOWN_MAX}`);
  const queued = servedFrameworks().slice(0, FRAMEWORKS_MAX).flatMap(waiting);
  const rows = [...unreachable(cluster, group), ...list(entry.data?.rows), ...queued];
  const content = () => (rows.length > 0 ? table(COLUMNS, rows) : h("p.padded.muted", "Nothing needs attention."));
  const total = entry.data?.total;
  const label = total > SHOWN_MAX ? `View all ${number(total)}` : "View all";
  const all = total > 0 && link(href(["overview", "attention"]), label);
  return card("Needs attention", loaded(entry, content), all);
}

/** @returns {import("../lib/shell.js").View} */
export const attentionPage = () => ({
  title: "Needs attention",
  parents: [["Overview", "#/"]],
  subtitle: "Disconnected agents and frameworks, drains, unhealthy and unreachable tasks, and the last hour's failures",
  content: pagedTable({ path: PATH, noun: "problems", columns: COLUMNS, empty: empty("Nothing needs attention") }),
});
