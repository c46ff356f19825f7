// One stack: its state, services and actions.

import { lastFailure } from "../framework/failure.js";
import { openRequestedDialog } from "../framework/verbs.js";
import { PREFIX, list } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { number } from "../lib/format.js";
import { href } from "../lib/router.js";
import { table } from "../lib/table.js";
import { button, card, link, loaded, mono, muted, notice, stacked, tabs } from "../lib/widgets.js";
import { onMaster, workloadBadges } from "../navigation.js";
import { taskNodes } from "../task-nodes.js";
import {
  destroyStack,
  removeStack,
  restartService,
  restartStack,
  rollBack,
  scale,
  scaleStack,
  startStack,
  stopStack,
} from "./actions.js";
import {
  STACKS,
  STACK_STATES,
  isDown,
  liveRevision,
  liveStack,
  packageHref,
  preformatted,
  readyMeter,
  stackHref,
  stackPath,
} from "./common.js";
import { instanceList } from "./instances.js";
import { keyBrowser } from "./keys.js";
import { partitionList } from "./partitions.js";
import { currentOptions, currentSource, revisionList } from "./revisions.js";
import { runList } from "./runs.js";
import { volumeList } from "./volumes.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** A page can watch 16 paths, and the tab Partitions needs up to seven. */
const FAILURES_MAX = 4;

/** @param {Row} stack */
function failure(stack) {
  const advice = stack.state === "paused" && h("p", "The update is paused. Change the stack, or roll it back.");
  return stack.failure && notice("bad", "The last update failed", [h("p", stack.failure), advice]);
}

/** @param {Row} stack */
const warnings = (stack) =>
  list(stack.services).flatMap((service) =>
    list(service.warnings).map((text) => notice("warn", `${service.name} needs attention`, [h("p", String(text))])),
  );

/** @param {Row} stack */
const failedTasks = (stack) =>
  list(stack.services)
    .filter((service) => service.is_failing || stack.failure)
    .sort((a, b) => b.failures - a.failures)
    .slice(0, FAILURES_MAX)
    .map(({ name }) => lastFailure(name, `${stackPath(stack.name)}/services/${encodeURIComponent(name)}/failure`));

/** @param {Row} stack */
function services(stack) {
  const name = (/** @type {Row} */ service) =>
    stacked(
      link(stackHref(stack.name, { service: service.name }), service.name),
      service.stateful ? "stateful" : `stateless${service.every_agent ? ", on every agent" : ""}`,
    );
  const buttons = (/** @type {Row} */ service) =>
    h(
      "div.tools",
      !isDown(stack) && [
        !service.every_agent && button("Scale", () => scale(stack, service), "small"),
        button("Restart", () => restartService(stack, service), "small"),
      ],
    );
  return card(
    "Services",
    table(
      [
        { title: "Service", cell: name },
        { title: "Ready", cell: readyMeter },
        { title: "Up to date", class: "number wide", cell: (service) => number(service.current) },
        { title: "DNS name", class: "wide", cell: (service) => mono(service.dns) },
        { title: "Message", class: "text wide", cell: (service) => muted(service.message) },
        { title: "", cell: buttons },
      ],
      stack.services,
    ),
  );
}

/** @param {Row} stack */
function notes(stack) {
  const text = stack.version && liveRevision(stack.name, stack.revision).data?.notes;
  return text && card("Notes of the package", preformatted(text));
}

/** @param {Row} stack */
const dialogs = (stack) => ({
  stop: () => stopStack(stack),
  restart: () => (isDown(stack) ? startStack(stack) : restartStack(stack)),
  scale: () => scaleStack(stack),
  rollback: () => rollBack(stack),
  remove: () => removeStack(stack),
});

/** @param {Row} stack */
function buttons(stack) {
  const hasFallback = list(stack.revisions).some(({ revision, succeeded, rejected }) => succeeded && !rejected && revision < stack.revision);
  return [
    stack.package
      ? h("a.button", { href: packageHref(stack.package, { stack: stack.name }) }, "Upgrade")
      : h("a.button", { href: href(["edit", stack.name]) }, "Edit"),
    hasFallback && !isDown(stack) && button("Roll back", () => rollBack(stack)),
    isDown(stack)
      ? button("Start", () => startStack(stack), "primary")
      : [button("Stop", () => stopStack(stack)), button("Remove", () => removeStack(stack), "danger")],
    button("Destroy", () => destroyStack(stack), "danger"),
  ];
}

/** @param {Row} stack */
const summary = (stack) => [
  stack.package && ["Package ", link(packageHref(stack.package), stack.package), ` ${stack.version} · `],
  `Revision ${stack.revision} · Role ${stack.role}`,
  stack.user && ` · User ${stack.user}`,
];

/** Only the master knows the nodes, so at the scheduler's own address the tab links there.
 * @param {Row} stack @returns {[string, string, () => import("../lib/dom.js").Child][]} */
function actorsTab(stack) {
  if (!list(stack.services).some((service) => service.actors)) return [];
  const query = { name: `${stack.role}:${stack.name}` };
  const elsewhere = () => h("p", link(onMaster(href(["actors", "tasks"], query)), "Show the actors on the master"));
  return [["actors", "Actors", () => (PREFIX ? taskNodes(query) : elsewhere())]];
}

/** @param {Row} stack @returns {[string, string, () => import("../lib/dom.js").Child][]} */
function keyedTabs(stack) {
  const service = list(stack.services).find(({ keyed }) => keyed);
  if (!service) return [];
  const command = h("code", `mesos partitions ${stack.name}`);
  const section = () => link(onMaster(href(["sections", "services"])), "Stacks on the master");
  const elsewhere = () => h("p", "To see the partitions, open this stack from ", section(), ", or run ", command, ".");
  const keysElsewhere = () => h("p", "To browse the keys, open this stack from ", section(), ".");
  return [
    ["partitions", "Partitions", () => (PREFIX ? partitionList(stack, service.name) : elsewhere())],
    ["keys", "Keys", () => (PREFIX ? keyBrowser(stack, service.name) : keysElsewhere())],
  ];
}

/** @param {string} name @returns {import("../lib/shell.js").View} */
export function stackPage(name) {
  const entry = liveStack(name);
  const known = entry.data;
  if (known) openRequestedDialog(dialogs(known));
  const badge = workloadBadges(STACK_STATES, name);
  return {
    title: name,
    parents: [STACKS],
    status: known && badge(name, known.state),
    subtitle: known && summary(known),
    actions: known && buttons(known),
    content: loaded(entry, (stack) => [
      failure(stack),
      warnings(stack),
      failedTasks(stack),
      services(stack),
      tabs([
        ["instances", "Instances", () => [instanceList(stack), notes(stack)]],
        ...actorsTab(stack),
        ...keyedTabs(stack),
        ["runs", "Runs", () => runList(stack)],
        ["options", "Options", () => currentOptions(stack)],
        ["volumes", "Volumes", () => volumeList(name)],
        ["revisions", "Revisions", () => revisionList(stack)],
        ["source", "Source", () => currentSource(stack)],
      ]),
    ]),
  };
}
