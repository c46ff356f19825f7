// One search over the master's lists and those of the frameworks that it serves.

import { ApiError, list, messageOf, request, withQuery } from "../lib/api.js";
import { local, redraw } from "../lib/app.js";
import { h } from "../lib/dom.js";
import { number } from "../lib/format.js";
import { href, route } from "../lib/router.js";
import { searchBox } from "../lib/table.js";
import { badge, card, empty, link, loaded, stacked } from "../lib/widgets.js";
import { servedFrameworks, sharedBadge, trustedFrameworks, workloadsPath } from "../navigation.js";
import { agentName, taskHref } from "./common.js";
import { workloadHref } from "./workloads.js";

/** @typedef {import("../lib/api.js").Row} Row */

/**
 * @typedef {object} Source
 * @property {string} title
 * @property {string} path A paged list.
 * @property {string} [page] The address of the page that shows all of it.
 * @property {Row} [framework] The framework that serves the list.
 * @property {(row: Row) => import("../lib/dom.js").Child} result
 */

const RESULTS_MAX = 6;

/** @param {string} name @param {string} title @param {Source["result"]} result @returns {Source} */
const ofMaster = (name, title, result) => ({ title, path: `/master/ui/${name}`, page: href([name]), result });

const MASTER_SOURCES = [
  ofMaster("tasks", "Tasks", (task) => stacked(link(taskHref(task), task.name || task.id), task.id)),
  ofMaster("agents", "Agents", (agent) => link(href(["agents", agent.id]), agentName(agent))),
  ofMaster("frameworks", "Frameworks", (framework) => link(href(["frameworks", framework.id]), framework.name)),
  ofMaster("roles", "Roles", (role) => link(href(["roles", role.name]), role.name)),
  ofMaster("volumes", "Volumes", ({ id, hostname }) => stacked(link(href(["volumes"], { search: id }), id), hostname)),
  ofMaster("secrets", "Secrets", ({ name }) => link(href(["secrets"], { search: name }), name)),
  ofMaster("users", "Users", ({ name }) => link(href(["users"], { search: name }), name)),
];

/** @param {Row} framework @returns {Source} */
const ofFramework = (framework) => ({
  title: `Workloads of ${framework.name}`,
  path: workloadsPath(framework),
  framework,
  result: (workload) => stacked(link(workloadHref(framework, workload), workload.name), workload.kind),
});

/** Searching scans the list, so it is read once and not watched.
 * @param {Source} source @param {string} search */
function find(source, search) {
  const path = withQuery(source.path, { search, limit: RESULTS_MAX });
  return local(path, () => {
    /** @type {{ source: Source, page?: Row, error?: string }} */
    const found = { source };
    request("GET", path)
      .then(({ data }) => (found.page = data))
      .catch((error) => {
        found.page = { total: 0 };
        // A list that the caller may not read, or that a framework lacks, has no results.
        if (!(error instanceof ApiError && [403, 404].includes(error.status))) found.error = messageOf(error);
      })
      .finally(redraw);
    return found;
  });
}

/** @param {Source} source @param {Row} page @param {string} search */
function group(source, page, search) {
  const workloadState = (/** @type {Row} */ row) => sharedBadge(row.problem === "failing" ? row.problem : row.state);
  const state = (/** @type {Row} */ row) => (source.framework ? workloadState(row) : badge(row.state));
  const item = (/** @type {Row} */ row) => h("li", { "data-row": true }, source.result(row), row.state && state(row));
  // A framework lists its workloads on the page above theirs.
  const above = source.framework && workloadHref(source.framework, { page: page.rows[0]?.page?.slice(0, 1) });
  const all = page.total > RESULTS_MAX && link(withQuery(source.page ?? above ?? "", { search }), `View all ${number(page.total)}`);
  return card(source.title, h("ul.results", list(page.rows).map(item)), all);
}

/** @param {string} search */
function results(search) {
  const all = [...servedFrameworks().map(ofFramework), ...MASTER_SOURCES].map((source) => find(source, search));
  return [
    all.map(({ source, page }) => page && page.total > 0 && group(source, page, search)),
    all.map(({ source, error }) => error && h("p.error", `${source.title} could not be searched: ${error}`)),
    all.some(({ page }) => !page) && loaded({}, () => null),
    all.every(({ page }) => page?.total === 0) && h("section.card", empty("Nothing matches")),
  ];
}

/** @returns {import("../lib/shell.js").View} */
export function searchPage() {
  const search = route().query.search?.trim();
  const box = local("search focus", () => ({ wasFocused: false }));
  const updated = (/** @type {HTMLElement} */ element) => {
    if (!box.wasFocused) element.querySelector("input")?.focus();
    box.wasFocused = true;
  };
  return {
    title: "Search",
    subtitle: "Apps, jobs, stacks, tasks, agents, frameworks, roles, volumes, secrets and users",
    content: [h("div", { updated }, searchBox("everything")), search && loaded(trustedFrameworks(), () => results(search))],
  };
}
