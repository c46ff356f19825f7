// The workloads of all frameworks in one list, as `mesos list` shows them.

import { list, withQuery } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { number } from "../lib/format.js";
import { live } from "../lib/live.js";
import { hrefWith, route } from "../lib/router.js";
import { searchBox, table } from "../lib/table.js";
import { empty, link, loaded, muted, segmented, stacked } from "../lib/widgets.js";
import { servedFrameworks, sharedBadge, trustedFrameworks, workloadsPath } from "../navigation.js";
import { frameworkHref } from "./handoff.js";
import { verbButtons } from "./workload-verbs.js";
import { workloadHref, workloadTitle } from "./workloads.js";

/** @typedef {import("../lib/api.js").Row} Row */
/** @typedef {{ framework: Row, data?: Row, error?: Error }} Reply */

/** A page can watch 16 paths, and the sidebar needs some. */
const FRAMEWORKS_MAX = 12;
/** For each framework. */
const ROWS_MAX = 100;
const STATES = ["running", "deploying", "waiting", "failing", "stopped"];

/** The state, with the problem if the state does not imply it.
 * @param {Row} workload */
function condition({ state, problem }) {
  const showsProblem = problem && problem !== state && state !== "failed";
  return [sharedBadge(state), showsProblem && [" ", sharedBadge(problem)]];
}

/** @type {import("../lib/table.js").Column[]} */
const COLUMNS = [
  {
    title: "Name",
    cell: (row) => stacked(link(workloadHref(row.framework, row), workloadTitle(row)), `${row.kind} of ${row.framework.name}`),
  },
  { title: "State", class: "text", cell: (row) => stacked(condition(row), row.reasons[0] && h("span.wide", row.reasons[0])) },
  { title: "Ready", class: "number", cell: ({ ready, wanted }) => (ready + wanted > 0 ? `${ready} of ${wanted}` : muted("–")) },
  { title: "", class: "number wide", cell: (row) => h("div.row-actions", verbButtons(row.framework, row)) },
];

/** What the list leaves out of a framework's workloads.
 * @param {Reply} reply */
function gap({ framework, data, error }) {
  if (error) return h("div.footnote", `The workloads of ${framework.name} are left out: ${error.message}`);
  if (!data || data.total <= ROWS_MAX) return null;
  const section = link(frameworkHref(framework), "open its section");
  return h("div.footnote", `${framework.name} has ${number(data.total - ROWS_MAX)} more. Narrow the search, or `, section, ".");
}

function workloads() {
  const { search, state } = route().query;
  const frameworks = servedFrameworks();
  /** @type {Reply[]} */
  const replies = frameworks
    .slice(0, FRAMEWORKS_MAX)
    .map((framework) => ({ framework, ...live(withQuery(workloadsPath(framework), { search, state, limit: ROWS_MAX })) }));
  const rows = replies.flatMap(({ framework, data }) => list(data?.rows).map((row) => ({ ...row, framework })));
  const isLoading = replies.some(({ data, error }) => !data && !error);
  const none = search || state ? empty("No workloads match") : empty("No workloads yet", ["Add one with ", h("code", "mesos deploy FILE"), "."]);
  const unread = frameworks.slice(FRAMEWORKS_MAX).map(({ name }) => name);
  return [
    rows.length > 0 ? table(COLUMNS, rows) : loaded(isLoading ? {} : { data: rows }, () => none),
    replies.map(gap),
    unread.length > 0 && h("div.footnote", `These frameworks are left out: ${unread.join(", ")}.`),
  ];
}

function stateFilter() {
  const selected = route().query.state;
  return segmented([undefined, ...STATES].map((state) => [hrefWith({ state }), state ?? "all", state === selected]));
}

/** @returns {import("../lib/shell.js").View} */
export const workloadList = () => ({
  title: "All workloads",
  subtitle: "The apps, stacks and jobs of all frameworks",
  content: h("section.card", h("div.toolbar", searchBox("workloads"), stateFilter()), loaded(trustedFrameworks(), workloads)),
});
