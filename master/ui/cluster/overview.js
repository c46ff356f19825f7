import { actorLink, needsAttention } from "../actors/common.js";
import { followLeader } from "../failover.js";
import { list } from "../lib/api.js";
import { chart } from "../lib/chart.js";
import { h } from "../lib/dom.js";
import { NONE, number, percent } from "../lib/format.js";
import { live, staleness } from "../lib/live.js";
import { href } from "../lib/router.js";
import { table } from "../lib/table.js";
import { badge, bar, card, link, loaded, mono, muted, notice, stat, time } from "../lib/widgets.js";
import { attentionCard } from "./attention.js";
import { RESOURCES, countOf, failedCount, summary } from "./common.js";
import { logViewer } from "./log.js";
import { agentMap } from "./map.js";
import { actorFindings } from "./stuck.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @param {Row} cluster */
function counters(cluster) {
  const { tasks } = cluster;
  return h(
    "div.stats",
    stat(
      "Active agents",
      number(cluster.activated_slaves),
      `${number(cluster.deactivated_slaves)} inactive · ${number(cluster.unreachable_slaves)} unreachable`,
      href(["agents"]),
    ),
    stat(
      "Frameworks",
      number(cluster.frameworks),
      `${number(cluster.connected_frameworks)} connected`,
      href(["frameworks"]),
    ),
    stat(
      "Running tasks",
      number(countOf(tasks, "RUNNING")),
      `${number(countOf(tasks, "STAGING", "STARTING"))} starting · ${number(countOf(tasks, "KILLING"))} stopping`,
      href(["tasks"], { state: "active" }),
    ),
    stat(
      "Failed tasks",
      number(failedCount(tasks)),
      `${number(countOf(tasks, "FINISHED"))} finished · ${number(countOf(tasks, "KILLED"))} killed`,
      href(["tasks"], { state: "failed" }),
    ),
  );
}

/** The master's samples, followed by the current value.
 * @param {Row | undefined} history @param {string} name @param {number} current
 * @returns {import("../lib/chart.js").Point[]} */
function series(history, name, current) {
  const now = (staleness()?.since ?? Date.now()) / 1000;
  const values = [...(history?.[name] ?? []), current];
  return values.map((value, index) => [now - (values.length - 1 - index) * (history?.step_secs ?? 0), value]);
}

/** @param {Row} cluster @param {Row | undefined} history */
function charts(cluster, history) {
  const running = countOf(cluster.tasks, "RUNNING");
  const resources = RESOURCES.slice(0, 2).map(([name, label, format]) => {
    const { total, used } = cluster.resources[name];
    const plot = chart(series(history, name, used), { label, format, limit: total });
    return card(`${label} allocated`, h("div.padded", plot), h("span.figure", percent(used / total)));
  });
  const tasks = chart(series(history, "tasks", running), { label: "Running tasks", format: number });
  return h(
    "div.columns.narrow",
    resources,
    card("Running tasks", h("div.padded", tasks), h("span.figure", number(running))),
  );
}

/** @param {Row} cluster */
function capacity(cluster) {
  const rows = RESOURCES.map(([name, label, format]) => ({ label, format, ...cluster.resources[name] }));
  const usage = (/** @type {Row} */ { total, used, offered, format }) =>
    h(
      "div.large",
      bar(total, [
        [used, "busy", `${format(used)} allocated`],
        [offered, "busy faint", `${format(offered)} offered`],
      ]),
    );
  return card(
    "Capacity",
    table(
      [
        { title: "Resource", cell: (row) => row.label },
        { title: "Use", cell: usage },
        { title: "Allocated", class: "number", cell: (row) => row.format(row.used) },
        { title: "Offered", class: "number wide", cell: (row) => row.format(row.offered) },
        { title: "Idle", class: "number wide", cell: (row) => row.format(Math.max(0, row.total - row.used - row.offered)) },
        { title: "Total", class: "number", cell: (row) => row.format(row.total) },
      ],
      rows.filter((row) => row.total > 0 || row.label !== "GPUs"),
    ),
  );
}

/** @param {Row} group */
const masters = (group) =>
  card(
    "Masters",
    table(
      [
        { title: "Address", cell: (master) => link(href(["actors"], { node: master.address }), mono(master.address)) },
        { title: "Raft role", cell: (master) => badge(master.role) },
        {
          title: "Status",
          class: "wide",
          cell: (master) => (master.reachable === false ? badge("unreachable") : muted("reachable")),
        },
        { title: "Lag", class: "number", cell: (master) => (master.lag === null ? NONE : number(master.lag)) },
      ],
      list(group.masters),
      { rowClass: (master) => master.reachable === false && "attention" },
    ),
    muted(`Term ${group.raft_term} · ${number(group.applied)} entries applied`),
  );

/** A notice of the leader's actors that are suspended or stuck, if there are any.
 * @param {string} leader */
function stuckActors(leader) {
  const page = live(`/inspect/all/top?node=${encodeURIComponent(leader)}&sort=attention&order=desc&limit=5`).data;
  const actors = list(page?.rows).filter(needsAttention);
  const line = (/** @type {Row} */ actor) =>
    h("p", actorLink(actor.node, actor.id), actor.state === "stuck" ? " looks stuck." : ` is ${actor.state}.`);
  return actors.length > 0 && notice("bad", "An actor of the leader is not handling its messages", actors.map(line));
}

/** @returns {import("../lib/shell.js").View} */
export function overview() {
  const [entry, group] = [summary(), followLeader().data];
  const cluster = entry.data;
  const map = agentMap();
  const attention = attentionCard(cluster, group);
  const history = live("/master/ui/history").data;
  return {
    title: "Overview",
    subtitle: cluster && [
      `Led by ${cluster.hostname}:${cluster.leader_info.port}, elected `,
      time(cluster.elected_time),
      ` · version ${cluster.product_version}`,
    ],
    actions: cluster?.log_dir && h("a.button", { href: href(["overview", "log"]) }, "Master log"),
    content: [
      group &&
        !group.leader &&
        notice(
          "bad",
          "No master leads",
          h("p", group.waiting_for ?? "A majority of the masters must be running and connected."),
        ),
      group?.disk_full && notice("bad", "The leader's disk is full", h("p", String(group.disk_full))),
      group?.leader && stuckActors(group.leader),
      actorFindings(),
      cluster ? [counters(cluster), attention, charts(cluster, history)] : [loaded(entry, () => null), null, null],
      h("div.columns", cluster && capacity(cluster), group && masters(group)),
      cluster && map,
    ],
  };
}

/** @returns {import("../lib/shell.js").View} */
export const masterLog = () => ({
  title: "Master log",
  parents: [["Overview", "#/"]],
  content: logViewer("", "/master/log"),
});
