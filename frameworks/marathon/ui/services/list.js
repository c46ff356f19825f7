import { list, withQuery } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { mebibytes, number } from "../lib/format.js";
import { icon } from "../lib/icons.js";
import { live } from "../lib/live.js";
import { href, route } from "../lib/router.js";
import { pagedTable } from "../lib/table.js";
import { button, empty, link, loaded, stacked, tabs, tags, time } from "../lib/widgets.js";
import { workloadBadges } from "../navigation.js";
import { removeGroup, scale, scaleGroup } from "./actions.js";
import { STATES, instanceMeter, reasonsOf, serviceHref } from "./common.js";
import { deploymentCard } from "./deployments.js";

/** @param {string | undefined} group */
function services(group) {
  const badge = workloadBadges(STATES, group);
  return pagedTable({
    path: withQuery("/v2/ui/services", { group: group && `${group}/` }),
    noun: "apps",
    sort: "id",
    stateName: STATES.name,
    empty: empty("No apps yet", [
      "Create one here, or deploy a definition with ",
      h("code", "mesos app deploy FILE"),
      ".",
    ]),
    columns: [
      {
        title: "App",
        sort: "id",
        cell: (one) =>
          stacked(
            link(serviceHref(one.id), one.id),
            tags([...(one.kind === "pod" ? ["pod"] : []), ...one.labels.slice(0, 3)]),
          ),
      },
      {
        title: "Status",
        sort: "state",
        class: "text",
        cell: (one) => stacked(badge(one.id, one.state), reasonsOf(one).length > 0 && h("span.wide", reasonsOf(one)[0])),
      },
      { title: "Instances", sort: "serving", cell: instanceMeter },
      { title: "CPUs", sort: "cpus", class: "number wide", cell: (one) => number(one.cpus) },
      { title: "Memory", sort: "mem", class: "number wide", cell: (one) => mebibytes(one.mem) },
      { title: "Changed", sort: "version", class: "number wide", cell: (one) => time(one.version) },
      { title: "", class: "number wide", cell: (one) => button("Scale", () => scale(one), "small") },
    ],
  });
}

/** @returns {import("../lib/shell.js").View} */
export function serviceList() {
  const path = route().query.group?.split("/").filter(Boolean).join("/");
  const [group, running] = [path ? `/${path}` : undefined, live("/v2/deployments")];
  const count = list(running.data).length;
  const deployments = () =>
    loaded(running, (all) =>
      count > 0
        ? list(all).map((deployment) => deploymentCard(deployment))
        : h(
            "section.card",
            empty("No deployment is running", "Each change to an app appears here until it is complete."),
          ),
    );
  return {
    title: group ?? "Apps",
    parents: group ? [["Apps", href(["services"])]] : [],
    subtitle: "Long-running apps and pods, with the resources of one instance",
    actions: [
      group && [
        button("Scale group", () => scaleGroup(group)),
        button("Remove group", () => removeGroup(group), "danger"),
      ],
      h("a.button.primary", { href: href(["new"]), "data-create": true }, icon("plus"), "Create app"),
    ],
    content: tabs(
      [
        ["services", "Apps", () => services(group)],
        ["deployments", count > 0 ? `Deployments (${count})` : "Deployments", deployments],
      ],
      { group },
    ),
  };
}
