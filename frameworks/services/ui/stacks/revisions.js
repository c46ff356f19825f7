// A stack's revisions, and the file and options of each.

import { list } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { NONE } from "../lib/format.js";
import { href, hrefWith, route } from "../lib/router.js";
import { table } from "../lib/table.js";
import { badge, button, card, empty, link, loaded, mono, muted, stacked, time } from "../lib/widgets.js";
import { rollBack } from "./actions.js";
import { isDown, liveRevision, preformatted } from "./common.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @param {unknown} value */
function optionValue(value) {
  const lines = typeof value === "object" ? Object.entries(value ?? {}).map((entry) => entry.join("=")) : [String(value)];
  return lines.some(Boolean) ? lines.map((line) => h("div", mono(line))) : muted(NONE);
}

/** @param {Row} revision */
function optionTable({ options, values, set }) {
  const rows = Object.keys(options).map((name) => ({ name }));
  if (rows.length === 0) return empty("The file has no options");
  return table(
    [
      { title: "Option", class: "text", cell: ({ name }) => stacked(mono(name), options[name].description) },
      { title: "Value", class: "text", cell: ({ name }) => optionValue(values[name]) },
      { title: "", class: "number", cell: ({ name }) => !Object.hasOwn(set, name) && muted("default") },
    ],
    rows,
  );
}

/** @param {Row} stack */
export const currentOptions = (stack) =>
  card(
    "Options",
    loaded(liveRevision(stack.name, stack.revision), optionTable),
    Object.keys(stack.options).length > 0 && h("a.button.small", { href: href(["options", stack.name]) }, "Change options"),
  );

/** @param {Row} stack */
export const currentSource = (stack) =>
  card(
    "Stack file",
    loaded(liveRevision(stack.name, stack.revision), ({ source }) => preformatted(source)),
    h("a.button.small", { href: href(["edit", stack.name]) }, "Edit file"),
  );

/** @param {Row} stack */
export function revisionList(stack) {
  const selected = route().query.revision;
  const marks = (/** @type {Row} */ { revision, succeeded, rejected }) =>
    h(
      "span.tags",
      revision === stack.revision && badge("current", "busy"),
      rejected ? badge("rolled back", "bad") : succeeded && badge("rolled out", "good"),
    );
  const action = (/** @type {Row} */ { revision }) =>
    revision !== stack.revision && !isDown(stack) && button("Roll back", () => rollBack(stack, revision), "small");
  const all = table(
    [
      { title: "Revision", cell: ({ revision }) => link(hrefWith({ revision }), `Revision ${revision}`) },
      { title: "", cell: marks },
      { title: "Author", class: "wide", cell: ({ author }) => author ?? muted(NONE) },
      { title: "Created", class: "number wide", cell: ({ created }) => time(created) },
      { title: "", class: "number", cell: action },
    ],
    list(stack.revisions).toReversed(),
  );
  return [
    h("section.card", all),
    selected &&
      loaded(liveRevision(stack.name, selected), (revision) => [
        card(`Options of revision ${selected}`, optionTable(revision)),
        card(`Stack file of revision ${selected}`, preformatted(revision.source)),
      ]),
  ];
}
