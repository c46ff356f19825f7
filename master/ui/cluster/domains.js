// Fault domains: agents by region and zone.

import { withQuery } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { number } from "../lib/format.js";
import { live } from "../lib/live.js";
import { href, hrefWith, route } from "../lib/router.js";
import { table } from "../lib/table.js";
import { card, link, meter, tags } from "../lib/widgets.js";
import { RESOURCES, summary } from "./common.js";

/** @typedef {import("../lib/api.js").Row} Row */
/** @typedef {{ region?: string, zone?: string }} Group A zone, a whole region, or the agents without a domain. */

const GROUPS_MAX = 500;

/** The totals of each region and zone. There are none if no agent has a domain.
 * @returns {import("../lib/table.js").Page} */
export const domainTotals = () => live(`/master/ui/domains?limit=${GROUPS_MAX}`).data ?? { rows: [], total: 0 };

/** @param {Row | undefined} node An agent or a master. @returns {Group} */
export function domainOf(node) {
  const domain = node?.domain?.fault_domain;
  return { region: domain?.region.name, zone: domain?.zone.name };
}

/** @param {Group} group */
export const groupName = ({ region, zone }) => [region, zone].filter(Boolean).join("/") || "No domain";

/** @param {Group} a @param {Group} b */
export const isSameGroup = (a, b) => a.region === b.region && a.zone === b.zone;

/** The parameters that narrow the agent list to a group.
 * @param {Group} group */
const filterOf = ({ region, zone }) => ({ region, zone, domain: region || zone ? undefined : "none" });

/** @param {Group} group */
export const groupLink = (group) => link(href(["agents"], filterOf(group)), groupName(group));

/** The group that the URL narrows the agent list to.
 * @returns {Group | undefined} */
export function selectedGroup() {
  const { region, zone, domain } = route().query;
  if (region || zone) return { region, zone };
  return domain === "none" ? {} : undefined;
}

/** @param {Group | undefined} group */
export const agentsPath = (group) => withQuery("/master/ui/agents", group && filterOf(group));

export const allAgentsHref = () => hrefWith({ region: undefined, zone: undefined, domain: undefined });

/** @param {import("../lib/table.js").Page} totals @param {Group | undefined} selected */
export function domainSummary({ rows, total }, selected) {
  const leader = domainOf(summary().data);
  const name = (/** @type {Row} */ group) => {
    const current = selected && isSameGroup(group, selected) && "true";
    const target = h("a", { href: hrefWith(filterOf(group)), "aria-current": current }, groupName(group));
    return [target, " ", group.zone && isSameGroup(group, leader) && tags(["leading master"])];
  };
  const columns = [
    { title: "Region/Zone", cell: name },
    { title: "Agents", class: "number", cell: (/** @type {Row} */ group) => number(group.agents) },
    ...RESOURCES.slice(0, 2).map(([resource, title, format]) => ({
      title,
      class: resource === "cpus" ? undefined : "wide",
      cell: (/** @type {Row} */ group) => meter(group.used_resources[resource], group.resources[resource], format),
    })),
  ];
  return card("Regions and zones", [
    h("div.domains", table(columns, rows, { rowClass: (group) => (group.zone ? "totals zone" : "totals") })),
    total > rows.length && h("div.footnote", `The first ${number(rows.length)} of ${number(total)} regions and zones.`),
  ]);
}
