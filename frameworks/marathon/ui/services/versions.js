// Earlier versions of an app, and what changed since.

import { toast } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { absolute } from "../lib/format.js";
import { live } from "../lib/live.js";
import { hrefWith, route } from "../lib/router.js";
import { table } from "../lib/table.js";
import { badge, button, card, empty, link, loaded, time } from "../lib/widgets.js";
import { rollBack } from "./actions.js";
import { apiPath, editable } from "./common.js";
import { differences } from "./diff.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @param {Row} service @param {string} version */
function comparison(service, version) {
  const entry = live(apiPath(service, `versions/${encodeURIComponent(version)}`));
  const diff = (/** @type {Row} */ old) => {
    const changes = differences(editable(old), editable(service.definition));
    if (changes.length === 0) return empty("No differences", "A restart creates a version with the same definition.");
    return h(
      "pre.code.diff",
      changes.map(({ path, before, after }) => [
        before !== undefined && h("div.bad", `- ${path}: ${before}`),
        after !== undefined && h("div.good", `+ ${path}: ${after}`),
      ]),
    );
  };
  const restore = () => rollBack(service, entry.data.version).catch((error) => toast(error.message, "bad"));
  return card(
    "Changes since then",
    loaded(entry, diff),
    entry.data && button("Roll back to this version", restore, "small"),
  );
}

/** @param {Row} service */
export function versions(service) {
  /** @type {string[]} */
  const older = service.versions
    .filter((/** @type {string} */ version) => version !== service.version)
    .sort()
    .reverse();
  const selected = route().query.version ?? older[0];
  const mark = (/** @type {Row} */ { version }) =>
    version === service.version ? badge("current", "good") : version === selected && badge("selected", "busy");
  return h(
    "div.columns",
    card(
      "Versions",
      table(
        [
          {
            title: "Version",
            cell: ({ version }) => link(version === service.version ? undefined : hrefWith({ version }), absolute(version)),
          },
          { title: "", cell: mark },
          { title: "Created", class: "number wide", cell: ({ version }) => time(version) },
        ],
        [service.version, ...older].map((version) => ({ version })),
      ),
    ),
    selected
      ? comparison(service, selected)
      : card("Changes", empty("This is the first version", "After a change, you can compare and roll back here.")),
  );
}
