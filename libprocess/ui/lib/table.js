// Tables. The server searches, sorts and pages a list, and the URL holds the parameters.

import { withQuery } from "./api.js";
import { local } from "./app.js";
import { h } from "./dom.js";
import { number } from "./format.js";
import { icon } from "./icons.js";
import { live } from "./live.js";
import { hrefWith, route, setQuery } from "./router.js";
import { empty, loaded, muted, segmented } from "./widgets.js";

/** @typedef {import("./api.js").Row} Row */
/** @typedef {import("./dom.js").Child} Child */
/** @typedef {{ rows: Row[], total: number, states?: Record<string, number> } & Row} Page */

/**
 * @typedef {object} Column
 * @property {string} title Empty for a last column with actions, which stays in view when the table scrolls sideways.
 * @property {(row: Row) => Child} cell
 * @property {string} [sort] The server's name for this column.
 * @property {string} [class] `number` aligns right, `wide` hides the column on phones, `text` wraps anywhere, and
 * `words` wraps only at spaces and hyphens.
 */

/**
 * @typedef {object} List
 * @property {string} path
 * @property {string} noun What the list holds, in the plural.
 * @property {Child} empty Shown when the list has no rows without a filter.
 * @property {string[]} [states] Filters, if the server does not list them.
 * @property {(state: string) => string} [stateName] The label of a filter, if it is not the server's name for the state.
 * @property {string} [sort] The default sort column, with `-` in front for descending order.
 * @property {number} [limit]
 * @property {string} [title]
 * @property {Child | ((page: Page | undefined) => Child)} [tools]
 */

/** @param {Column[]} columns @param {Row[]} rows
 * @param {{ rowClass?: (row: Row) => string | false, sorted?: { sort?: string, order?: string } }} [options] */
export function table(columns, rows, { rowClass, sorted } = {}) {
  const heading = (/** @type {Column} */ column) => {
    if (!column.sort || !sorted) return h("th", { class: column.class, scope: "col" }, column.title);
    const order = sorted.sort === column.sort ? (sorted.order ?? "asc") : undefined;
    const first = column.class?.includes("number") ? "desc" : "asc";
    const target = hrefWith({ sort: column.sort, order: order ? { asc: "desc", desc: "asc" }[order] : first });
    const props = { class: column.class, scope: "col", "aria-sort": order && `${order}ending` };
    return h("th", props, h("a", { href: target }, column.title));
  };
  const line = (/** @type {Row} */ row) =>
    h(
      "tr",
      { class: rowClass?.(row) },
      columns.map((column) => h("td", { class: column.class }, column.cell(row))),
    );
  const style = columns.at(-1)?.title === "" && "with-actions";
  return h("div.scroll", h("table", { class: style }, h("thead", h("tr", columns.map(heading))), h("tbody", rows.map(line))));
}

/** @param {string} noun */
export function searchBox(noun) {
  const state = local("search", () => ({ timer: 0, dispose: () => clearTimeout(state.timer) }));
  const oninput = (/** @type {{ target: HTMLInputElement }} */ { target }) => {
    clearTimeout(state.timer);
    state.timer = setTimeout(() => {
      state.timer = 0;
      setQuery({ search: target.value });
    }, 150);
  };
  const props = { type: "search", placeholder: `Search ${noun}`, "aria-label": `Search ${noun}`, oninput };
  return h("label.search", icon("search"), h("input", { ...props, value: route().query.search }), h("kbd", "/"));
}

/** @param {List} list @param {Page | undefined} page */
function stateFilter(list, page) {
  const selected = route().query.state;
  const states = list.states ?? [...new Set([...Object.keys(page?.states ?? {}), ...(selected ? [selected] : [])])].sort();
  if (states.length < 2 && !selected) return null;
  const label = (/** @type {string} */ state) => [
    list.stateName?.(state) ?? state,
    page?.states && muted(` ${number(page.states[state] ?? 0)}`),
  ];
  return segmented([
    [hrefWith({ state: undefined }), "all", !selected],
    ...states.map(
      (state) => /** @type {[string, Child, boolean]} */ ([hrefWith({ state }), label(state), state === selected]),
    ),
  ]);
}

/** @param {Page} page @param {number} offset @param {number} limit */
function pager({ total }, offset, limit) {
  const step = (/** @type {string} */ label, /** @type {number} */ to, /** @type {boolean} */ enabled) =>
    h(
      "a.button.small",
      enabled ? { href: hrefWith({ offset: to > 0 ? to : undefined }) } : { "aria-disabled": "true" },
      label,
    );
  return h(
    "footer.pager",
    muted(`${number(Math.min(offset + 1, total))}–${number(Math.min(offset + limit, total))} of ${number(total)}`),
    (total > limit || offset > 0) && [
      step("Previous", offset - limit, offset > 0),
      step("Next", offset + limit, offset + limit < total),
    ],
  );
}

/** A list with search, filters and paging, in any presentation.
 * @param {List} list @param {(page: Page, sorted: { sort?: string, order?: string }) => Child} content */
export function pagedList(list, content) {
  const { query } = route();
  const [offset, limit] = [Math.max(0, parseInt(query.offset ?? "") || 0), list.limit ?? 50];
  const fallback = { sort: list.sort?.replace(/^-/, ""), order: list.sort?.startsWith("-") ? "desc" : undefined };
  const sorted = query.sort ? { sort: query.sort, order: query.order } : fallback;
  const entry = live(
    withQuery(list.path, { search: query.search, state: query.state, ...sorted, offset: offset || undefined, limit }),
  );
  // The previous rows stay until the new ones arrive.
  const shown = local(`list ${list.path}`, () => ({ entry }));
  if (entry.data !== undefined || entry.error) shown.entry = entry;
  const body = (/** @type {Page} */ page) => {
    if (page.total > 0) return [content(page, sorted), pager(page, offset, limit)];
    if (!query.search && !query.state) return list.empty;
    return empty(
      `No ${list.noun} match`,
      h("a", { href: hrefWith({ search: undefined, state: undefined }) }, "Clear the filters"),
    );
  };
  return h(
    "section.card",
    h(
      "div.toolbar",
      list.title && h("h2", list.title),
      searchBox(list.noun),
      stateFilter(list, shown.entry.data),
      h("div.tools", typeof list.tools === "function" ? list.tools(shown.entry.data) : list.tools),
    ),
    loaded(shown.entry, body),
  );
}

/** @param {List & { columns: Column[], rowClass?: (row: Row) => string | false }} list */
export const pagedTable = (list) =>
  pagedList(list, (page, sorted) => table(list.columns, page.rows, { rowClass: list.rowClass, sorted }));
