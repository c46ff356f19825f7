// The partitions of a service's keyed actors. Each instance reports all of them, and the master relays its report.

import { list, withQuery } from "../lib/api.js";
import { local } from "../lib/app.js";
import { h } from "../lib/dom.js";
import { NONE, bytes, number, plural } from "../lib/format.js";
import { liveOnOrigin } from "../lib/live.js";
import { table } from "../lib/table.js";
import { badge, card, empty, loaded, muted, notice, stacked } from "../lib/widgets.js";
import { TASK_NODES } from "../task-nodes.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** A page can watch 16 paths, and the rest of the stack's page needs some. */
const ASKED_MAX = 5;

/** @param {Row} state */
const partitionsOf = (state) => list(state.types).flatMap((type) => list(type.partitions));

/** The share of partitions that have a leader. It is negative without a current report, and lowest after an error.
 * @param {import("../lib/live.js").Entry} entry */
function completeness({ data, error }) {
  if (error) return -2;
  if (!data) return -1;
  const all = partitionsOf(data);
  return all.filter((partition) => partition.leader !== null).length / Math.max(all.length, 1);
}

/** Stays with one instance while it knows all leaders. Otherwise it may be down or cut off, so others are asked too.
 * @param {Row[]} nodes */
function bestReport(nodes) {
  const read = (/** @type {Row} */ node) => liveOnOrigin(`${TASK_NODES}/${node.id}/inspect/state/keyed`);
  const source = local("partitions", () => ({ id: "" }));
  const current = nodes.find((node) => node.id === source.id);
  if (current && completeness(read(current)) === 1) return read(current);
  const readyFirst = [...nodes].sort((a, b) => Number(b.state === "ready") - Number(a.state === "ready"));
  const [best] = readyFirst.slice(0, ASKED_MAX).sort((a, b) => completeness(read(b)) - completeness(read(a)));
  source.id = best.id;
  return read(best);
}

/** @param {string} service @param {Row} replica */
function replicaBadge(service, { instance, reachable, voter }) {
  const name = `${service}-${instance}`;
  // `badge` would rewrite the name as words.
  if (!reachable) return h("span.badge.bad", `${name} unreachable`);
  return voter ? h("span.badge.good", name) : h("span.badge.busy", `${name} learner`);
}

/** @param {Row} partition */
function largestLag(partition) {
  const lags = list(partition.replicas).flatMap((replica) => replica.lag ?? []);
  return lags.length > 0 ? number(Math.max(...lags)) : muted(NONE);
}

/** @param {string} service @param {Row} type */
function typeCard(service, type) {
  const all = list(type.partitions);
  const total = (/** @type {string} */ field) => all.reduce((sum, partition) => sum + partition[field], 0);
  const leader = (/** @type {Row} */ partition) =>
    stacked(
      partition.leader === null ? badge("no leader", "bad") : `${service}-${partition.leader}`,
      partition.problem && String(partition.problem),
    );
  const replicas = (/** @type {Row} */ partition) =>
    h(
      "span.tags",
      list(partition.replicas).map((replica) => replicaBadge(service, replica)),
    );
  const limit = `Up to ${bytes(type.max_partition_bytes)} a partition`;
  return [
    type.waiting_for && notice("warn", `${type.name} is not ready`, h("p", String(type.waiting_for))),
    card(
      `Partitions of ${type.name}`,
      table(
        [
          { title: "Partition", cell: (partition) => number(partition.partition) },
          { title: "Leader", class: "text", cell: leader },
          { title: "Replicas", cell: replicas },
          { title: "Keys", class: "number wide", cell: (partition) => number(partition.keys) },
          { title: "Size", class: "number wide", cell: (partition) => bytes(partition.bytes) },
          { title: "Active", class: "number wide", cell: (partition) => number(partition.active) },
          { title: "Reminders", class: "number wide", cell: (partition) => number(partition.reminders) },
          { title: "Lag", class: "number wide", cell: largestLag },
        ],
        all,
      ),
      muted(`${plural(total("keys"), "key")} · ${bytes(total("bytes"))} · ${limit}`),
    ),
  ];
}

/** For a page that the master serves.
 * @param {Row} stack @param {string} service */
export const partitionList = (stack, service) =>
  loaded(liveOnOrigin(withQuery(TASK_NODES, { name: `${stack.role}:${stack.name}.${service}` })), ({ nodes }) => {
    if (nodes.length === 0) return card("Partitions", empty("No instance is running", "The tab Instances shows why."));
    return loaded(bestReport(nodes), (state) => {
      const types = list(state?.types);
      if (types.length === 0) return card("Partitions", empty("The program has not started a keyed type yet"));
      return [types.map((type) => typeCard(service, type)), h("p", muted(`Reported by ${service}-${state.instance}`))];
    });
  });
