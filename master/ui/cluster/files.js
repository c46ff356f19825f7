// The sandbox browser. The master proxies every request.

import { list, withQuery } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes } from "../lib/format.js";
import { icon } from "../lib/icons.js";
import { live } from "../lib/live.js";
import { hrefWith, route } from "../lib/router.js";
import { table } from "../lib/table.js";
import { empty, link, loaded, mono, time } from "../lib/widgets.js";
import { downloadHref, logViewer } from "./log.js";

/** @typedef {import("../lib/api.js").Row} Row */

const ENTRIES_MAX = 1000;

/** @param {string} id */
export const agentPath = (id) => `/master/agent/${encodeURIComponent(id)}`;

/** @param {string} framework @param {string} executor */
export const sandboxOf = (framework, executor) => `/frameworks/${framework}/executors/${executor}/runs/latest`;

/** @param {string[]} parts */
const directoryHref = (parts) => hrefWith({ dir: parts.join("/"), file: undefined });

/** The parameter `dir` names a directory below `root`, and `file` a file in it.
 * @param {string} agent @param {string} root */
export function fileBrowser(agent, root) {
  const { dir = "", file } = route().query;
  const parts = dir.split("/").filter(Boolean);
  const directory = [root, ...parts].join("/");
  const crumbs = h(
    "nav.crumbs.path",
    { "aria-label": "Path" },
    link(directoryHref([]), "Sandbox"),
    parts.map((part, index) => [icon("chevron"), link(directoryHref(parts.slice(0, index + 1)), part)]),
    file && [icon("chevron"), h("span", file)],
  );
  if (file) return logViewer(agent, `${directory}/${file}`, crumbs);

  const name = (/** @type {Row} */ entry) => entry.path.slice(entry.path.lastIndexOf("/") + 1);
  const isDirectory = (/** @type {Row} */ entry) => entry.mode.startsWith("d");
  const open = (/** @type {Row} */ entry) =>
    h(
      "a.entry",
      { href: isDirectory(entry) ? directoryHref([...parts, name(entry)]) : hrefWith({ file: name(entry) }) },
      icon(isDirectory(entry) ? "folder" : "file"),
      name(entry),
    );
  const download = (/** @type {Row} */ entry) =>
    h(
      "a.plain",
      {
        href: downloadHref(agent, `${directory}/${name(entry)}`),
        download: name(entry),
        "aria-label": `Download ${name(entry)}`,
      },
      icon("download"),
    );
  const content = (/** @type {Row[]} */ entries) =>
    entries.length === 0
      ? empty("This directory is empty")
      : [
          table(
            [
              { title: "Name", cell: open },
              { title: "Size", class: "number", cell: (entry) => !isDirectory(entry) && bytes(entry.size) },
              { title: "Mode", class: "wide", cell: (entry) => mono(entry.mode) },
              { title: "Owner", class: "wide", cell: (entry) => `${entry.uid}:${entry.gid}` },
              { title: "Modified", class: "number wide", cell: (entry) => time(entry.mtime) },
              { title: "", class: "number", cell: (entry) => !isDirectory(entry) && download(entry) },
            ],
            list(entries)
              .toSorted((a, b) => Number(isDirectory(b)) - Number(isDirectory(a)))
              .slice(0, ENTRIES_MAX),
          ),
          entries.length > ENTRIES_MAX && h("div.footnote", `The first ${ENTRIES_MAX} of ${entries.length} entries.`),
        ];
  return h(
    "section.card",
    h("div.toolbar", crumbs),
    loaded(live(withQuery(`${agent}/files/browse`, { path: directory })), content),
  );
}
