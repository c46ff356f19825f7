// What was allocated and used over time, and the workloads that hold too much.

import { withQuery } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { NONE, absolute, mebibytes, number, percent } from "../lib/format.js";
import { live } from "../lib/live.js";
import { hrefWith, route } from "../lib/router.js";
import { table } from "../lib/table.js";
import { card, empty, link, loaded, meter, muted, segmented, stacked } from "../lib/widgets.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @type {Record<string, string>} */
const GROUPS = { role: "Role", user: "User", framework: "Framework", workload: "Workload" };
const SPANS = { "24hrs": "24 hours", "7days": "7 days", "30days": "30 days", "52weeks": "Year" };
const ROWS_MAX = 100;

/** @param {number} value */
const hours = (value) => (value < 100 ? number(Number(value.toPrecision(3)), 4) : number(value, 0));

/** @param {string} parameter @param {Record<string, string>} labels @param {string} selected */
const choice = (parameter, labels, selected) =>
  segmented(Object.entries(labels).map(([value, label]) => [hrefWith({ [parameter]: value }), label, value === selected]));

/** One bar for each period: pale for what was allocated, and solid for what was used.
 * @param {Row} usage @param {string} title @param {string} field */
function history(usage, title, field) {
  /** @type {Row[]} */
  const periods = usage.periods;
  const allocated = (/** @type {Row} */ row) => row[`${field}_allocated`];
  const used = (/** @type {Row} */ row) => row[`${field}_used`];
  const isMeasured = used(usage.total) !== undefined;
  const describe = (/** @type {Row} */ row) =>
    `${isMeasured ? `${hours(used(row))} used of ` : ""}${hours(allocated(row))} allocated`;
  const top = Math.max(...periods.flatMap((period) => [allocated(period), used(period) ?? 0])) || 1;
  const box = (/** @type {number} */ index, value = 0) => {
    const height = (100 * value) / top;
    return { x: index + 0.1, y: 100 - height, width: 0.8, height, fill: "#3b7cf0" };
  };
  const bars = periods.map((period, index) =>
    h(
      "g",
      h("title", `${absolute(period.start)}: ${describe(period)}`),
      h("rect", { ...box(index, allocated(period)), opacity: 0.3 }),
      h("rect", box(index, used(period))),
    ),
  );
  const label = `${title} per ${usage.resolution}`;
  const grid = h("path.grid", { d: [0, 50, 100].map((y) => `M0,${y}H${periods.length}`).join("") });
  const figure = h(
    "figure.chart",
    { role: "img", "aria-label": label },
    h("div.scale", h("span", hours(top)), h("span", "0")),
    h("div.plot", h("svg", { viewBox: `0 0 ${periods.length} 100`, preserveAspectRatio: "none" }, grid, bars)),
    h("div.axis", h("span", absolute(usage.from)), h("span", "now")),
  );
  return card(label, h("div.padded", figure, h("div.detail", describe(usage.total))));
}

/** @param {Row} row */
const name = (row) => stacked(row.name || NONE, row.role && `${row.framework} · ${row.role}`);

/** @param {Row} usage */
function totals({ by, rows, total }) {
  /** @param {string} field @returns {(row: Row) => import("../lib/dom.js").Child} */
  const usedOf = (field) => (row) => meter(row[`${field}_used`], row[`${field}_allocated`], hours);
  const roleName = (/** @type {Row} */ row) => link(hrefWith({ role: row.name, by: "workload" }), row.name);
  const share = (/** @type {Row} */ row) => percent(row.cpu_hours_allocated / total.cpu_hours_allocated);
  const columns = [
    { title: GROUPS[by], class: "text", cell: by === "role" ? roleName : name },
    { title: "CPU hours", cell: usedOf("cpu_hours") },
    { title: "Memory GiB hours", class: "wide", cell: usedOf("mem_gib_hours") },
    { title: "GPU hours", class: "number wide", cell: (/** @type {Row} */ row) => hours(row.gpu_hours_allocated) },
    { title: "Share of CPU hours", class: "number wide", cell: share },
  ];
  const rest = rows.length > ROWS_MAX && h("div.padded.detail", `"mesos usage" lists all ${number(rows.length)} rows.`);
  return card("Used / allocated", [table(columns, rows.slice(0, ROWS_MAX)), rest], choice("by", GROUPS, by));
}

/** @param {Row} sizing @param {(value: number) => string} format */
const suggestion = ({ allocated, mean, peak, suggested }, format) =>
  stacked(
    suggested ? [`${format(allocated)} → `, h("strong", format(suggested))] : format(allocated),
    `mean ${format(mean)}, peak ${format(peak)}`,
  );

/** @param {Row[]} rows */
function oversized(rows) {
  /** @type {import("../lib/table.js").Column[]} */
  const columns = [
    { title: "Workload", class: "text", cell: name },
    { title: "CPUs", class: "text", cell: (row) => suggestion(row.cpus, number) },
    { title: "Memory", class: "text", cell: (row) => suggestion(row.mem, mebibytes) },
    { title: "Instance hours", class: "number wide", cell: (row) => hours(row.instance_hours) },
  ];
  const none = empty("No suggestions", "A workload is listed if it has run for 10 minutes and holds twice what it needs.");
  const legend = muted("Allocated → suggested, for one instance. Peaks can miss short spikes.");
  return card("Oversized workloads", rows.length > 0 ? table(columns, rows) : none, legend);
}

/** @param {Row} usage */
function report(usage) {
  if (usage.rows.length === 0) {
    return h("section.card", empty("No usage in this time", "Agents report what their tasks use about once a minute."));
  }
  return [
    h(
      "div.columns.narrow",
      history(usage, "CPU hours", "cpu_hours"),
      history(usage, "Memory GiB hours", "mem_gib_hours"),
      usage.total.gpu_hours_allocated > 0 && history(usage, "GPU hours", "gpu_hours"),
    ),
    totals(usage),
    oversized(usage.oversized),
  ];
}

/** @returns {import("../lib/shell.js").View} */
export function usagePage() {
  const { by, since = "7days", role, min_runtime } = route().query;
  const allRoles = link(hrefWith({ role: undefined }), "Show all roles");
  return {
    title: "Usage",
    subtitle: role ? [`The role ${role} and its subroles. `, allRoles] : "What tasks were allocated, and what they used",
    actions: choice("since", SPANS, since),
    content: loaded(live(withQuery("/master/usage", { by, since, role, min_runtime })), report),
  };
}
