import { h } from "../lib/dom.js";
import { icon } from "../lib/icons.js";
import { href } from "../lib/router.js";
import { pagedTable } from "../lib/table.js";
import { empty, link, muted, stacked, tabs } from "../lib/widgets.js";
import { workloadBadges } from "../navigation.js";
import { STACK_STATES, packageHref, readyMeter, stackHref } from "./common.js";
import { volumeList } from "./volumes.js";

function stacks() {
  const badge = workloadBadges(STACK_STATES);
  return pagedTable({
    path: "/v1/ui/stacks",
    noun: "stacks",
    stateName: STACK_STATES.name,
    sort: "name",
    empty: empty("No stacks yet", [
      "Install a package from the catalogue, paste a stack file, or run ",
      h("code", "mesos service up FILE"),
      ".",
    ]),
    columns: [
      { title: "Stack", sort: "name", cell: (one) => stacked(link(stackHref(one.name), one.name), one.services.join(", ")) },
      { title: "State", sort: "state", cell: (one) => badge(one.name, one.state) },
      { title: "Ready", sort: "wanted", cell: readyMeter },
      { title: "Message", class: "text wide", cell: (one) => muted(one.message) },
      {
        title: "Package",
        sort: "package",
        class: "wide",
        cell: (one) => one.package && [link(packageHref(one.package), one.package), muted(` ${one.version}`)],
      },
      { title: "Role", sort: "role", class: "wide", cell: (one) => one.role },
      { title: "Revision", sort: "revision", class: "number wide", cell: (one) => one.revision },
    ],
  });
}

/** @returns {import("../lib/shell.js").View} */
export const stackList = () => ({
  title: "Stacks",
  subtitle: "Groups of stateless and stateful services",
  actions: [
    h("a.button", { href: href(["packages"]) }, icon("search"), "Catalogue"),
    h("a.button.primary", { href: href(["new"]), "data-create": true }, icon("plus"), "New stack"),
  ],
  content: tabs([
    ["stacks", "Stacks", stacks],
    ["volumes", "Volumes", () => volumeList()],
  ]),
});
