import { local } from "../lib/app.js";
import { h } from "../lib/dom.js";
import { number } from "../lib/format.js";
import { live } from "../lib/live.js";
import { href } from "../lib/router.js";
import { badge, bar, link, loaded, muted } from "../lib/widgets.js";
import { onMaster, workloadStates } from "../navigation.js";

/** @typedef {import("../lib/api.js").Row} Row */
/** @typedef {import("../lib/dom.js").Child} Child */

/** The states of volumes that are not grey.
 * @type {Record<string, string | undefined>} */
const VOLUME_TONES = { used: "good", unknown: "warn" };

/** @type {[string, string]} */
export const STACKS = ["Stacks", href(["stacks"])];

/** @param {string} name */
export const stackPath = (name) => `/v1/stacks/${encodeURIComponent(name)}`;

/** @param {string} name @param {import("../lib/api.js").Query} [query] */
export const stackHref = (name, query) => href(["stacks", name], query);

/** @param {string} name @param {import("../lib/api.js").Query} [query] */
export const packageHref = (name, query) => href(["packages", name], query);

/** The breadcrumbs of a page below a stack.
 * @param {string} name @returns {[string, string][]} */
export const belowStack = (name) => [STACKS, [name, stackHref(name)]];

/** A stack without its instances.
 * @param {string} name */
export const liveStack = (name) => live(`/v1/ui/stacks/${encodeURIComponent(name)}`);

/** @param {string} name @param {string | number} revision */
export const liveRevision = (name, revision) =>
  live(`/v1/ui/stacks/${encodeURIComponent(name)}/${encodeURIComponent(revision)}`);

/** Shows a form for a stack. It keeps the revision that it was opened with, so that a rollback does not discard the input.
 * @param {string} name @param {(stack: Row, revision: Row) => Child} form */
export const editing = (name, form) =>
  loaded(liveStack(name), (stack) => {
    const opened = local(`opened ${name}`, () => ({ revision: stack.revision }));
    return loaded(liveRevision(name, opened.revision), (revision) => form({ ...stack, opened: opened.revision }, revision));
  });

export const STACK_STATES = workloadStates("services");

export const INSTANCE_STATES = workloadStates("instances");

/** @param {Row} volume */
export const volumeBadge = ({ state }) => badge(state, VOLUME_TONES[state] ?? "idle");

/** @param {Row} stack */
export const isDown = ({ state }) => state === "down" || state === "stopping";

/** @param {Row} row A stack of the list, or a service. */
export const readyMeter = ({ ready, wanted }) =>
  h(
    "div.meter",
    h("div", number(ready), muted(` of ${number(wanted)}`)),
    bar(wanted, [[ready, "good", `${number(ready)} ready`]]),
  );

/** @param {Row} row An instance or a volume. */
export const agentLink = ({ agent, hostname }) => agent && link(onMaster(href(["agents", agent])), hostname);

/** @param {string | null} task @param {string} [tab] */
export const taskHref = (task, tab) => (task ? onMaster(href(["tasks", "-", task], { tab })) : undefined);

/** Text that keeps its line breaks.
 * @param {string} text */
export const preformatted = (text) => h("pre.code", { tabindex: 0 }, text);
