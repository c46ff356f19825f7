// The catalogue, and one package with its form. The parameter `stack` names a stack to upgrade.

import { list, withQuery } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { href, hrefWith, route } from "../lib/router.js";
import { pagedTable } from "../lib/table.js";
import { card, empty, facts, link, loaded, segmented, tabs, tags } from "../lib/widgets.js";
import { STACKS, belowStack, editing, packageHref, preformatted, stackHref } from "./common.js";
import { optionsForm } from "./options.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @returns {import("../lib/shell.js").View} */
export const cataloguePage = () => ({
  title: "Catalogue",
  parents: [STACKS],
  subtitle: ["Packages to install as stacks. ", h("code", "mesos package repo add"), " adds your own."],
  content: pagedTable({
    path: "/v1/ui/packages",
    noun: "packages",
    sort: "name",
    empty: empty("No packages"),
    columns: [
      { title: "Package", sort: "name", cell: (one) => link(packageHref(one.name), one.name) },
      { title: "Description", class: "text", cell: (one) => one.description },
      { title: "Tags", class: "wide", cell: (one) => tags(one.tags) },
      { title: "Version", class: "wide", cell: (one) => one.version },
      { title: "Repository", sort: "repository", class: "wide", cell: (one) => one.repository },
    ],
  }),
});

/** The stacks that were installed from a package, as links.
 * @param {string} name */
function installed(name) {
  const found = list(live(withQuery("/v1/ui/stacks", { search: name, limit: 500 })).data?.rows);
  const stacks = found.filter((stack) => stack.package === name);
  return stacks.length > 0 && stacks.map((stack, at) => [at > 0 && ", ", link(stackHref(stack.name), stack.name)]);
}

/** @param {Row} one A package. @param {string | undefined} installedVersion That of the stack to upgrade. */
function details(one, installedVersion) {
  /** @type {string[]} */
  const versions = one.versions;
  return card(
    "Package",
    [
      facts([
        ["Version", segmented(versions.map((version) => [hrefWith({ version }), version, version === one.version]))],
        ["Installed version", installedVersion],
        ["Repository", one.repository],
        ["Tested with", one.tested ?? "Untested"],
        ["Stacks", installed(one.name)],
      ]),
      one.notes && preformatted(one.notes),
    ],
    tags(one.tags),
  );
}

/** @param {Row} one A package. @param {Row} [stack] The stack to upgrade. @param {Row} [set] Its options. */
function packageContent(one, stack, set = {}) {
  const change = { package: one.name, version: one.version };
  const purpose = stack
    ? { change: { ...change, name: stack.name }, verb: "Upgrade", cancel: stackHref(stack.name) }
    : { change: { ...change, only_new: true }, verb: "Install", cancel: href(["packages"]), newName: one.name };
  // The form is built on both tabs, so that a look at the source keeps the input.
  const form = optionsForm({ specs: one.options, set, opened: stack?.opened, ...purpose });
  return [
    details(one, stack?.version),
    tabs(
      [
        ["form", purpose.verb, () => form],
        ["source", "Source", () => h("section.card", preformatted(one.source))],
      ],
      { stack: stack?.name, version: route().query.version },
    ),
  ];
}

/** @param {string} name @returns {import("../lib/shell.js").View} */
export function packagePage(name) {
  const { version, stack: upgraded } = route().query;
  const entry = live(withQuery(`/v1/packages/${encodeURIComponent(name)}`, { version }));
  return {
    title: upgraded ? `Upgrade ${upgraded}` : name,
    parents: upgraded ? belowStack(upgraded) : [STACKS, ["Catalogue", href(["packages"])]],
    subtitle: entry.data?.description,
    content: loaded(entry, (one) =>
      upgraded
        ? editing(upgraded, (stack, { set, lasting }) => packageContent(one, stack, { ...lasting, ...set }))
        : packageContent(one),
    ),
  };
}
