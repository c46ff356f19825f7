import { list } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { NONE, number } from "../lib/format.js";
import { href } from "../lib/router.js";
import { pagedTable, table } from "../lib/table.js";
import { card, empty, facts, link, meter, mono, muted } from "../lib/widgets.js";
import { RESOURCES, amounts, found, lookUp, resourceColumns, roleLink } from "./common.js";
import { whyNoOffers } from "./frameworks.js";

/** @typedef {import("../lib/api.js").Row} Row */
/** @typedef {import("../lib/shell.js").View} View */

/** @returns {View} */
const roleList = () => ({
  title: "Roles and quota",
  subtitle: "How the cluster is shared, with each role's allocated resources",
  content: pagedTable({
    path: "/master/ui/roles",
    noun: "roles",
    sort: "name",
    empty: empty(
      "No roles yet",
      "A role appears when a framework subscribes to it, or when it has a weight, quota or reservation.",
    ),
    columns: [
      { title: "Role", sort: "name", cell: (role) => roleLink(role.name) },
      { title: "Weight", sort: "weight", class: "number", cell: (role) => number(role.weight) },
      { title: "Frameworks", class: "number wide", cell: (role) => number(role.frameworks.length) },
      ...resourceColumns("allocated"),
      { title: "Guarantee", sort: "quota.guarantee.cpus", class: "wide", cell: (role) => amounts(role.quota.guarantee) },
      { title: "Limit", sort: "quota.limit.cpus", class: "wide", cell: (role) => amounts(role.quota.limit) },
    ],
  }),
});

/** @param {Row} role */
function resources(role) {
  const { guarantee, limit, consumed } = role.quota;
  const names = new Set(["cpus", "mem", "disk", ...Object.keys({ ...role.allocated, ...guarantee, ...limit })]);
  const rows = [...names].map((name) => {
    const [, label, format] = RESOURCES.find(([known]) => known === name) ?? [name, name, number];
    return { name, label, format };
  });
  const column = (/** @type {string} */ title, /** @type {Row} */ values) => ({
    title,
    class: "number wide",
    cell: (/** @type {Row} */ row) => (row.name in values ? row.format(values[row.name]) : muted(NONE)),
  });
  const quotaUse = (/** @type {Row} */ { name, format }) =>
    name in limit ? meter(consumed[name] ?? 0, limit[name], format) : [format(consumed[name] ?? 0), muted(" / no limit")];
  return card(
    "Resources",
    table(
      [
        { title: "Resource", cell: (row) => row.label },
        { title: "Quota consumed", cell: quotaUse },
        column("Guarantee", guarantee),
        column("Allocated", role.allocated),
        column("Offered", role.offered),
        column("Reserved", role.reserved),
      ],
      rows,
    ),
  );
}

/** @param {string} [name] @returns {View} */
export function roles(name) {
  if (!name) return roleList();
  const members = (/** @type {Row} */ role) =>
    list(role.frameworks).map((id) => h("div", link(href(["frameworks", String(id)]), mono(String(id)))));
  return {
    title: `Role ${name}`,
    parents: [["Roles and quota", href(["roles"])]],
    content: found(lookUp("roles", { role: name }), "role", (role) => [
      resources(role),
      card(
        "Details",
        facts([
          ["Weight", number(role.weight)],
          ["Frameworks", role.frameworks.length > 0 ? members(role) : "none"],
        ]),
      ),
      whyNoOffers({ role: name }),
    ]),
  };
}
