// Lists that span nodes: top, nodes, restarts, dead letters and connections.

import { list, withQuery } from "../lib/api.js";
import { rate } from "../lib/chart.js";
import { h } from "../lib/dom.js";
import { NONE, bytes, duration, number, percent, plural } from "../lib/format.js";
import { route } from "../lib/router.js";
import { pagedList, table } from "../lib/table.js";
import { badge, empty, mono, muted, stacked, time } from "../lib/widgets.js";
import { actorLink, currentMessage, exitReason, millis, needsAttention, nodeCell, shortKind, stateBadge } from "./common.js";

/** @typedef {import("../lib/api.js").Row} Row */
/** @typedef {import("../lib/table.js").Column} Column */

/** @param {string} view */
export const viewPath = (view) => withQuery(`/inspect/all/${view}`, { node: route().query.node });

/** What the list does not cover.
 * @param {Row} page */
function gaps(page) {
  const notes = [
    ...list(page.errors)
      .slice(0, 5)
      .map((failure) => `No data from ${failure.node_role} ${failure.node}: ${failure.error}`),
    page.nodes_left_out > 0 && `${plural(page.nodes_left_out, "more node")} not included. Choose one on the Nodes tab.`,
    page.actors_left_out > 0 && `${plural(page.actors_left_out, "actor")} with shorter queues not included.`,
  ].filter(Boolean);
  return (
    notes.length > 0 &&
    h(
      "div.footnote",
      notes.map((note) => h("div", note)),
    )
  );
}

/** @param {string} view @param {Omit<import("../lib/table.js").List, "path">} options @param {Column[]} columns */
const acrossNodes = (view, options, columns) =>
  pagedList({ path: viewPath(view), ...options }, (page, sorted) => [
    table(columns, page.rows, { sorted, rowClass: (row) => needsAttention(row) && "attention" }),
    gaps(page),
  ]);

/** @type {Column} */
const NODE = { title: "Node", sort: "node", class: "wide", cell: nodeCell };

/** The total, and the current rate below it.
 * @param {Row} actor @param {string} counter @param {string} total @param {(rate: number) => string} format */
function withRate(actor, counter, total, format) {
  const value = rate(`${counter} ${actor.pid}`, actor[counter]);
  return stacked(total, value === undefined ? NONE : format(value));
}

export const top = () =>
  acrossNodes("top", { noun: "actors", sort: "-attention", empty: empty("No node responded") }, [
    { title: "Actor", sort: "id", cell: (actor) => stacked(actorLink(actor.node, actor.id), shortKind(actor.kind)) },
    NODE,
    { title: "State", sort: "state", cell: (actor) => stacked(stateBadge(actor), currentMessage(actor)) },
    { title: "Queue", sort: "queue", class: "number", cell: (actor) => number(actor.queue) },
    { title: "Oldest", sort: "oldest_ms", class: "number wide", cell: (actor) => millis(actor.oldest_ms) },
    {
      title: "Handled",
      sort: "handled",
      class: "number wide",
      cell: (actor) => withRate(actor, "handled", number(actor.handled), (value) => `${number(value, 1)}/s`),
    },
    {
      title: "Busy",
      sort: "busy_ms",
      class: "number wide",
      cell: (actor) => withRate(actor, "busy_ms", millis(actor.busy_ms), (value) => percent(value / 1000)),
    },
    { title: "Memory", sort: "memory", class: "number wide", cell: (actor) => bytes(actor.memory) },
    { title: "Restarts", sort: "restarts", class: "number wide", cell: (actor) => number(actor.restarts) },
  ]);

export const nodes = () =>
  acrossNodes("nodes", { noun: "nodes", empty: empty("No nodes") }, [
    { ...NODE, class: undefined },
    { title: "Status", class: "text", cell: (node) => stacked(badge(node.error ? "unreachable" : "connected"), node.error) },
    {
      title: "Agent",
      class: "wide",
      cell: (node) => (node.node.includes("/") ? mono(node.node.split("/")[0]) : muted(NONE)),
    },
    { title: "Actors", class: "number", cell: (node) => number(node.info?.actors) },
    { title: "Threads", class: "number wide", cell: (node) => number(node.threads?.length) },
    {
      title: "Busiest thread",
      class: "number wide",
      cell: (node) => percent(Math.max(...list(node.threads).map((load) => load[1]))),
    },
    { title: "Uptime", class: "number wide", cell: (node) => duration(node.info?.uptime_secs) },
  ]);

export const restarts = () =>
  acrossNodes(
    "exits",
    {
      noun: "exits",
      sort: "-at",
      empty: empty("No actor failed in the last hour", "Abnormal exits appear here with their reasons."),
    },
    [
      { title: "Actor", sort: "id", cell: (exit) => stacked(actorLink(exit.node, exit.id), shortKind(exit.kind)) },
      NODE,
      { title: "Reason", sort: "reason", class: "text", cell: exitReason },
      { title: "Exited", sort: "at", class: "number", cell: (exit) => time(exit.at) },
    ],
  );

export const deadLetters = () =>
  acrossNodes(
    "deadletters",
    { noun: "dead letters", sort: "-at", empty: empty("No dead letters", "Messages that cannot be delivered appear here.") },
    [
      { title: "Receiver", sort: "to", cell: (letter) => stacked(letter.to, `from ${letter.from}`) },
      NODE,
      {
        title: "Reason and message",
        sort: "why",
        class: "text",
        cell: (letter) => stacked(letter.why, mono(letter.message)),
      },
      { title: "Sent", sort: "at", class: "number wide", cell: (letter) => time(letter.at) },
    ],
  );

export const connections = () =>
  acrossNodes(
    "connections",
    { noun: "connections", sort: "-state", empty: empty("No connections", "QUIC connections to other nodes appear here.") },
    [
      { ...NODE, class: undefined },
      { title: "Peer", sort: "peer", cell: (peer) => stacked(mono(peer.peer), String(peer.role).toLowerCase()) },
      {
        title: "State",
        sort: "state",
        class: "wide",
        cell: (peer) => badge(peer.state ?? (peer.linked ? "connected" : "closed")),
      },
      { title: "RTT", sort: "rtt", class: "number", cell: (peer) => duration(peer.rtt) },
      { title: "Sent", sort: "bytes_out", class: "number wide", cell: (peer) => bytes(peer.bytes_out) },
      { title: "Received", sort: "bytes_in", class: "number wide", cell: (peer) => bytes(peer.bytes_in) },
      { title: "Queued", sort: "bytes_queued", class: "number wide", cell: (peer) => bytes(peer.bytes_queued) },
      { title: "Lost packets", sort: "lost_packets", class: "number wide", cell: (peer) => number(peer.lost_packets) },
    ],
  );
