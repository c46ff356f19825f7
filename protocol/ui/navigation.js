// The sections of the cluster's UI, and the names of states that they share. Each section is served by the daemon that has
// its API, directly or through the master.

import { followLeader } from "./failover.js";
import { PREFIX as PATH_ON_MASTER, list, parseJson, withQuery } from "./lib/api.js";
import { local, redraw } from "./lib/app.js";
import { live, liveOnOrigin, readOnce } from "./lib/live.js";
import { onServer } from "./lib/router.js";
import { ROOT } from "./lib/shell.js";
import { badge, toneOf } from "./lib/widgets.js";

/** @typedef {import("./lib/api.js").Row} Row */
/** @typedef {import("./lib/shell.js").Section} Section */
/** @typedef {import("./lib/icons.js").IconName} IconName */

/** @type {[string, [string, string, string, IconName?][]][]} Route, label, shortcut, and the icon if it has another name. */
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
      ["workloads", "All workloads", "w", "tasks"],
      ["services", "Apps", "s"],
      ["jobs", "Jobs", "j"],
    ],
  ],
  [
    "Resources",
    [
      ["roles", "Roles and quota", "r"],
      ["usage", "Usage", "h", "overview"],
      ["volumes", "Persistent volumes", "v"],
      ["offers", "Offers", "e"],
      ["maintenance", "Maintenance", "m"],
    ],
  ],
  [
    "Access",
    [
      ["secrets", "Secrets", "k"],
      ["users", "Users", "u"],
    ],
  ],
  ["Runtime", [["actors", "Actors", "x"]]],
];

/** The kinds of frameworks that serve Apps and Jobs, and their sections. */
const LISTED_KINDS = new Map([
  ["marathon", "services"],
  ["chronos", "jobs"],
]);
const PREFIX = "sections/";
const LABEL_MAX = 20;
const SHORTCUTS = "123456789";
const COUNT_INTERVAL_MS = 10_000;
/** The limit of `readOnce`. */
const COUNTED_FRAMEWORKS_MAX = 16;
/** The most rows that a list returns. */
const FAILING_MAX = 500;
const STORAGE_KEY = "unused sections";

/** @param {string} text */
const shortened = (text) => ([...text].length > LABEL_MAX ? `${[...text].slice(0, LABEL_MAX - 1).join("")}…` : text);

/** The name of the section of frameworks whose label `mesos.framework` is `kind`. It is also its path on the master.
 * @param {string} kind */
export const sectionOf = (kind) => PREFIX + encodeURIComponent(kind);

/** One section for each kind of framework that announces one.
 * @param {Row[]} frameworks @returns {Omit<Section, "href">[]} */
function announced(frameworks) {
  /** @type {Map<string, string>} */
  const titles = new Map();
  for (const { kind, title } of frameworks) {
    if (kind && title && !LISTED_KINDS.has(kind) && !titles.has(kind)) titles.set(kind, title);
  }
  const fixed = GROUPS.flatMap(([, all]) => all.map(([, label]) => label));
  const labels = [...fixed, ...[...titles.values()].map(shortened)].map((label) => label.toLowerCase());
  return [...titles.keys()].sort().map((kind, index) => {
    // Anyone can choose a title, so one that another section has too is shown with its kind.
    const title = shortened(titles.get(kind) ?? kind);
    const isShared = labels.filter((label) => label === title.toLowerCase()).length > 1;
    const label = isShared ? `${title} (${shortened(kind)})` : title;
    return { name: sectionOf(kind), label, key: SHORTCUTS[index], icon: "frameworks" };
  });
}

/** @param {(name: string) => string | undefined} target @param {Row[]} [frameworks] Their `kind` and `title`.
 * @param {string[]} [unused] The sections to fold away. @returns {[string, Section[]][]} */
export const sections = (target, frameworks = [], unused = []) =>
  GROUPS.map(([title, all]) => {
    const fixed = all.map(([name, label, key, icon = /** @type {IconName} */ (name)]) => ({ name, label, key, icon }));
    const members = title === "Workloads" ? [...fixed, ...announced(frameworks)] : fixed;
    return [title, members.map((section) => ({ ...section, href: target(section.name), isUnused: unused.includes(section.name) }))];
  });

/** At the master's address, the frameworks that it serves, each below its `path`. */
export const servedFrameworks = () => list(trustedFrameworks().data?.frameworks).filter((framework) => framework.path);

export const trustedFrameworks = () => liveOnOrigin("/master/trusted-frameworks");

/** The path of a framework's list of workloads.
 * @param {Row} framework */
export const workloadsPath = (framework) => `${framework.path}framework/list`;

/** @param {Row[]} frameworks */
async function findUnused(frameworks) {
  const path = (/** @type {Row} */ framework) => `${workloadsPath(framework)}?limit=0`;
  const section = (/** @type {Row} */ { kind }) => LISTED_KINDS.get(kind) ?? sectionOf(kind);
  const pages = await readOnce(frameworks.slice(0, COUNTED_FRAMEWORKS_MAX).map(path));
  // A framework that does not reply may have workloads.
  const used = frameworks.filter((framework) => pages.get(path(framework))?.total !== 0).map(section);
  return frameworks.map(section).filter((name) => !used.includes(name));
}

/** Each section is a document of its own. Without the stored result, the sidebar would unfold on the way to another one.
 * @returns {string[]} */
function storedUnused() {
  try {
    return parseJson(sessionStorage.getItem(STORAGE_KEY) ?? "") ?? [];
  } catch {
    // The browser blocks site data.
    return [];
  }
}

/** At the master's address, the sections whose frameworks have no workloads. The frameworks are polled, because some pages
 * need all the paths that a page can watch. */
export function unusedSections() {
  const state = local(STORAGE_KEY, () => ({ names: storedUnused(), nextRead: 0 }));
  if (trustedFrameworks().data && Date.now() >= state.nextRead) {
    state.nextRead = Date.now() + COUNT_INTERVAL_MS;
    findUnused(servedFrameworks())
      .then((names) => {
        state.names = names;
        redraw();
        sessionStorage.setItem(STORAGE_KEY, JSON.stringify(names));
      })
      // The banner for stale data already reports an unreachable master.
      .catch(() => {});
  }
  return state.names;
}

/** On a framework's page, the address of a view on the master. There is none while the framework is disconnected.
 * @param {string} fragment */
export function onMaster(fragment) {
  if (PATH_ON_MASTER) return `/${fragment}`;
  const master = live(`${ROOT}peers.json`).data?.[0];
  return master ? onServer(master, fragment) : undefined;
}

/** The navigation of a framework that serves the section `own`: `services`, `jobs` or `sections/KIND`.
 * @param {string} own @param {string} name */
export function frameworkNavigation(own, name) {
  if (PATH_ON_MASTER) followLeader();
  const served = PATH_ON_MASTER ? servedFrameworks() : [];
  const unused = PATH_ON_MASTER ? unusedSections() : [];
  const others = [...served, ...list(live(`${ROOT}sections`).data?.sections)];
  const isAnnounced = own.startsWith(PREFIX);
  // The page's own section is listed even while the framework is disconnected.
  const self = isAnnounced ? [{ kind: decodeURIComponent(own.slice(PREFIX.length)), title: name }] : [];
  const home = isAnnounced ? "#/" : `#/${own}`;
  return {
    name,
    selected: own,
    search: onMaster("#/search"),
    groups: sections((section) => (section === own ? home : onMaster(`#/${section}`)), [...self, ...others], unused),
  };
}

/** For each kind of framework, how the states in its API are shown: a shared name, and any detail that the name lacks.
 * The command line prints the same.
 * @type {Record<string, Record<string, string | undefined> | undefined>} */
const STATE_NAMES = {
  aurora: {
    scheduled: "idle",
    starting: "deploying",
    updating: "deploying (update)",
    killing: "stopping",
    inactive: "stopped",
  },
  batch: {
    uploading: "waiting (upload)",
    blocked: "waiting (blocked)",
    queued: "waiting",
    cancelled: "stopped (cancelled)",
  },
  chronos: {
    fresh: "idle",
    queued: "waiting",
    disabled: "stopped (disabled)",
    success: "succeeded",
    failure: "failed",
  },
  instances: {
    starting: "deploying",
    joining: "deploying (join)",
    running: "running (not ready)",
    ready: "running",
    leaving: "stopping (leave)",
  },
  marathon: {
    delayed: "degraded (delayed)",
    unhealthy: "degraded (unhealthy)",
    suspended: "stopped (suspended)",
  },
  myriad: {
    pending: "waiting",
    staging: "deploying",
    active: "running",
    decommissioning: "stopping",
  },
  services: {
    starting: "deploying",
    updating: "deploying (update)",
    rolling_back: "deploying (rollback)",
    paused: "failed (update paused)",
    ready: "running",
    down: "stopped",
  },
  singularity: {
    "deploying to unpause": "deploying (unpause)",
    "system cooldown": "degraded (cooldown)",
    finished: "idle (finished)",
    paused: "stopped (paused)",
    deleting: "stopping",
  },
};

/** The shared names that the general badge has no tone for.
 * @type {Record<string, string | undefined>} */
const STATE_TONES = { degraded: "bad", failing: "bad", stopping: "busy", succeeded: "good" };

/** @param {string} name A shared name, with or without a detail. */
export function sharedBadge(name) {
  const [shared] = name.split(" ");
  return badge(name, STATE_TONES[shared] ?? toneOf(shared));
}

/** Shows the states of a framework's jobs, stacks, requests or nodes.
 * @param {string} kind The framework's label `mesos.framework`, or `instances` for those of a stack. */
export function workloadStates(kind) {
  const name = (/** @type {string} */ state) => STATE_NAMES[kind]?.[state] ?? state;
  return { name, badge: (/** @type {Row} */ { state }) => sharedBadge(name(state)) };
}

/** On a framework's page, returns a function for the badge of a workload. The badge says `failing` if the framework reports
 * that problem to the Overview, and keeps the detail of the state, as in `failing (update paused)`.
 * @param {{ name: (state: string) => string }} states @param {string} [search] Reads only the workloads that match. */
export function workloadBadges(states, search) {
  const page = live(withQuery("/framework/list", { state: "failing", search, limit: FAILING_MAX })).data;
  const failing = new Set(list(page?.rows).map((workload) => workload.id));
  return (/** @type {string} */ id, /** @type {string} */ state) => {
    const name = states.name(state);
    return sharedBadge(failing.has(id) ? name.replace(/^\w+/, "failing") : name);
  };
}
