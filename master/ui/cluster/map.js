// Agents with their tasks as blocks, sized by CPUs and by memory.

import { list } from "../lib/api.js";
import { local, redraw } from "../lib/app.js";
import { h } from "../lib/dom.js";
import { mebibytes, number, percent, plural, words } from "../lib/format.js";
import { href } from "../lib/router.js";
import { pagedList } from "../lib/table.js";
import { badge, link, muted, toneOf } from "../lib/widgets.js";
import { noAgents } from "./agents.js";
import { taskHref } from "./common.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @param {Row} agent @param {string} resource @param {string} label @param {{ name?: string }} highlighted */
function lane(agent, resource, label, highlighted) {
  const total = agent.resources[resource];
  const highlight = (/** @type {string | undefined} */ name) => {
    highlighted.name = name;
    redraw();
  };
  const block = (/** @type {Row} */ task) => {
    const state = task.healthy === false ? "unhealthy" : task.state;
    const title = `${task.name}: ${words(state)}, ${number(task.cpus)} CPUs, ${mebibytes(task.mem)}`;
    return h(
      "a",
      {
        href: taskHref(task),
        title,
        "aria-label": title,
        tabindex: -1,
        class: `${toneOf(state)} ${highlighted.name !== undefined && highlighted.name !== task.name ? "faded" : ""}`,
        style: { width: `${(100 * task[resource]) / total}%` },
        onpointerenter: () => highlight(task.name),
      },
      h("span", task.name),
    );
  };
  return h(
    "div.lane",
    label,
    h("div.blocks", { onpointerleave: () => highlight(undefined) }, list(agent.blocks).map(block)),
    h("span.number", percent(agent.used_resources[resource] / total)),
  );
}

export function agentMap() {
  const highlighted = local("map", () => ({}));
  const tile = (/** @type {Row} */ agent) => {
    const hidden = agent.active_tasks - agent.blocks.length;
    return h(
      "div.tile",
      { "data-row": true },
      h(
        "header",
        link(href(["agents", agent.id]), agent.hostname),
        h("span.tools", agent.state === "active" ? muted(plural(agent.active_tasks, "task")) : badge(agent.state)),
      ),
      lane(agent, "cpus", "CPU", highlighted),
      lane(agent, "mem", "Mem", highlighted),
      hidden > 0 && h("div.detail", `${plural(hidden, "task")} not shown`),
    );
  };
  const tools = h(
    "div.legend",
    h("span.good", "Running"),
    h("span.busy", "Starting or stopping"),
    h("span.bad", "Unhealthy"),
  );
  return pagedList(
    { path: "/master/ui/map", title: "Cluster map", noun: "agents", limit: 24, empty: noAgents(), tools },
    (page) => h("div.map", page.rows.map(tile)),
  );
}
