// The sections of the cluster's UI. Each is served by the daemon that has its API, with that daemon's authentication.

import { live } from "./lib/live.js";
import { onServer } from "./lib/router.js";
import { ROOT } from "./lib/shell.js";

/** @type {[string, [import("./lib/icons.js").IconName, string, string][]][]} Route, label and shortcut. */
const GROUPS = [
  [
    "Cluster",
    [
      ["overview", "Overview", "o"],
      ["agents", "Agents", "a"],
      ["frameworks", "Frameworks", "f"],
      ["tasks", "Tasks", "t"],
    ],
  ],
  [
    "Workloads",
    [
      ["services", "Services", "s"],
      ["jobs", "Jobs", "j"],
    ],
  ],
  [
    "Resources",
    [
      ["roles", "Roles and quota", "r"],
      ["offers", "Offers", "e"],
      ["maintenance", "Maintenance", "m"],
    ],
  ],
  ["Runtime", [["actors", "Actors", "x"]]],
];

/** @param {(name: string) => string | undefined} target @returns {[string, import("./lib/shell.js").Section[]][]} */
export const sections = (target) =>
  GROUPS.map(([title, all]) => [
    title,
    all.map(([name, label, key]) => ({ name, label, key, icon: name, href: target(name) })),
  ]);

/** On a framework's page, the address of a view on the master. There is none while the framework is disconnected.
 * @param {string} fragment */
export function onMaster(fragment) {
  const master = live(`${ROOT}peers.json`).data?.[0];
  return master ? onServer(master, fragment) : undefined;
}

/** The navigation of a framework that serves the section `own`.
 * @param {string} own @param {string} name */
export const frameworkNavigation = (own, name) => ({
  name,
  selected: own,
  groups: sections((section) => (section === own ? `#/${own}` : onMaster(`#/${section}`))),
});
