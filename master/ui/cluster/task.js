// One task: status history, usage, logs and sandbox.

import { list, withQuery } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { absolute, words } from "../lib/format.js";
import { live } from "../lib/live.js";
import { href } from "../lib/router.js";
import {
  button,
  card,
  copyable,
  empty,
  facts,
  json,
  loaded,
  mono,
  muted,
  notice,
  tabs,
  tags,
  time,
  toneOf,
} from "../lib/widgets.js";
import { taskNodes } from "../task-nodes.js";
import { killTask } from "./actions.js";
import { agentLink, amounts, found, frameworkLink, lookUp, roleLink } from "./common.js";
import { agentPath, fileBrowser, sandboxOf } from "./files.js";
import { fileSize, lastLines, logViewer, streams } from "./log.js";
import { isActive, taskBadges } from "./tasks.js";
import { terminal } from "./terminal.js";
import { usage } from "./usage.js";
import { ownerLink } from "./workloads.js";

/** @typedef {import("../lib/api.js").Row} Row */

const PULL_LOG = "image-pull.log";
const PULL_LINES = 10;
const PULL_LINE_LENGTH = 300;

/** @param {Row} task */
function history(task) {
  const entry = (/** @type {Row} */ status) => {
    const causes = [
      status.healthy === false && "unhealthy",
      status.reason && words(status.reason),
      status.source && `reported by the ${words(status.source)}`,
    ];
    return h(
      "li",
      { class: toneOf(status.state) },
      h("div", h("strong", words(status.state)), muted(absolute(status.timestamp))),
      status.message && h("div", status.message),
      h("div.detail", causes.filter(Boolean).join(" · ")),
    );
  };
  const statuses = list(task.statuses).toReversed();
  return card(
    "Status history",
    statuses.length > 0 ? h("ol.history", statuses.map(entry)) : empty("No status yet", "The agent is preparing the task."),
  );
}

/** @param {Row} task */
const details = (task) =>
  card(
    "Details",
    facts([
      ["ID", copyable(task.id)],
      ["Framework", frameworkLink(task)],
      ["Agent", agentLink(task)],
      ["Role", roleLink(task.role)],
      ["User", task.user],
      ["Started", time(task.statuses[0]?.timestamp)],
      ["Resources", amounts(task.resources)],
      ["Limits", task.limits && amounts(task.limits)],
      ["Executor", task.executor_id !== task.id && mono(task.executor_id)],
      ["Image", task.container?.docker?.image ?? task.container?.mesos?.image?.docker?.name],
      ["Labels", tags(list(task.labels).map((label) => `${label.key}=${label.value ?? ""}`))],
    ]),
  );

/** The path of the task's sandbox, as the entry's data. Each task of a group has its own directory inside the executor's.
 * @param {Row} task @returns {import("../lib/live.js").Entry} */
function sandboxPath(task) {
  const root = sandboxOf(task.framework_id, task.executor_id);
  if (task.executor_id === task.id) return { data: root };
  const own = `${root}/tasks/${task.id}`;
  const entry = live(withQuery(`${agentPath(task.slave_id)}/files/browse`, { path: own }));
  return entry.error?.status === 404 ? { data: root } : { ...entry, data: entry.data && own };
}

/** @param {Row} task @param {(agent: string, sandbox: string) => import("../lib/dom.js").Child} content */
const inSandbox = (task, content) => loaded(sandboxPath(task), (sandbox) => content(agentPath(task.slave_id), sandbox));

/** The agent writes no pull log if the image is cached.
 * @param {Row} task */
function pullProgress(task) {
  if (task.state !== "TASK_STAGING" && task.state !== "TASK_STARTING") return null;
  const sandbox = sandboxPath(task).data;
  if (!sandbox) return null;
  const lines = lastLines(agentPath(task.slave_id), `${sandbox}/${PULL_LOG}`, PULL_LINES);
  const text = lines.map((line) => (line.length > PULL_LINE_LENGTH ? `${line.slice(0, PULL_LINE_LENGTH)}…` : line));
  const props = { role: "log", "aria-label": "Image pull progress" };
  return lines.length > 0 && card("Image pull", h("pre.log.short", props, text.join("\n")));
}

/** @param {Row} task */
const overview = (task) => [
  pullProgress(task),
  isActive(task) && usage(task),
  h("div.columns", details(task), history(task)),
];

/** @param {string} agent @param {string} sandbox */
const logs = (agent, sandbox) => streams((stream) => fileSize(agent, `${sandbox}/${stream}`), (stream, choices) => logViewer(agent, `${sandbox}/${stream}`, choices));

/** Only a task with a group, or with an executor of its own, can have actor nodes.
 * @param {Row} task @returns {[string, string, () => import("../lib/dom.js").Child][]} */
function actorsTab(task) {
  if (task.executor_id === task.id && !list(task.labels).some((label) => label.key === "mesos.group")) return [];
  const query = { agent_id: task.slave_id, framework_id: task.framework_id, executor_id: task.executor_id };
  return [["actors", "Actors", () => taskNodes(query)]];
}

/** @param {string} framework @param {string} id @returns {import("../lib/shell.js").View} */
export function taskPage(framework, id) {
  // Frameworks link here with `-`, since they name their tasks uniquely.
  const entry = lookUp("tasks", { framework_id: framework === "-" ? undefined : framework, task_id: id });
  const known = entry.data;
  const owner = known && ownerLink(known);
  const last = known?.statuses.at(-1);
  return {
    title: known?.name || "Task",
    parents: [["Tasks", href(["tasks"])]],
    status: known && taskBadges(known),
    subtitle: [owner && [owner, " · "], mono(id)],
    actions: known && isActive(known) && button("Kill", () => killTask(known), "danger"),
    content: found(entry, "task", (task) => [
      toneOf(task.state) === "bad" &&
        last?.message &&
        notice("bad", `The task's state is ${words(task.state)}`, h("p", last.message)),
      tabs([
        ["overview", "Overview", () => overview(task)],
        ["logs", "Logs", () => inSandbox(task, logs)],
        ["files", "Sandbox", () => inSandbox(task, fileBrowser)],
        ["terminal", "Terminal", () => terminal(task)],
        ...actorsTab(task),
        ["json", "JSON", () => h("section.card", json(task))],
      ]),
    ]),
  };
}
