// An executor's sandbox, which outlasts the master's record of its tasks. Batch jobs link here for a task's output.

import { withQuery } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { href, route } from "../lib/router.js";
import { empty, loaded, mono, tabs } from "../lib/widgets.js";
import { agentPath, fileBrowser, sandboxOf } from "./files.js";
import { fileSize, logViewer, streams } from "./log.js";

/** The batch executor's index, as executors/src/batch/output.rs defines it. */
const RECORD_BYTES = 80;
const RECORD = /^1 \d{3} (\d{5}) (\d{16}) (\d{16}|-{16}) (\d{16}) (\d{16}|-{16})\n$/;

/** @param {string} start @param {string} end @returns {import("./log.js").Span} */
const span = (start, end) => ({ start: Number(start), end: end.startsWith("-") ? undefined : Number(end) });

/** One batch task's part of the executor's output files.
 * @param {string} agent @param {string} sandbox @param {number} position */
function output(agent, sandbox, position) {
  const query = { path: `${sandbox}/.batch/index`, offset: position * RECORD_BYTES, length: RECORD_BYTES };
  const entry = live(withQuery(`${agent}/files/read`, query));
  const [, files, ...offsets] = RECORD.exec(entry.data?.data ?? "") ?? [];
  if (!files) {
    const explain = (/** @type {{ data: string }} */ { data }) =>
      data.replaceAll("\0", "") === ""
        ? empty("The task has not started in this sandbox")
        : empty("The index is damaged, or from a newer release", "The sandbox has the output files in .batch.");
    return h("section.card", loaded(entry, explain));
  }
  const spans = { stdout: span(offsets[0], offsets[1]), stderr: span(offsets[2], offsets[3]) };
  const path = (/** @type {string} */ stream) => `${sandbox}/.batch/${Number(files)}.${stream}`;
  return streams(
    (stream) => (spans[stream].end ?? fileSize(agent, path(stream)) ?? spans[stream].start) - spans[stream].start,
    (stream, choices) => logViewer(agent, path(stream), choices, spans[stream]),
  );
}

/** The parameters `position` and `index` select a batch task.
 * @returns {import("../lib/shell.js").View} */
export function sandboxPage(agentId = "", framework = "", executor = "") {
  const [agent, sandbox] = [agentPath(agentId), sandboxOf(framework, executor)];
  const { position = "", index = position } = route().query;
  const hasTask = /^\d+$/.test(position) && /^\d+$/.test(index);
  const files = () => fileBrowser(agent, sandbox);
  /** @type {Parameters<typeof tabs>[0]} */
  const parts = [
    ["output", "Output", () => output(agent, sandbox, Number(position))],
    ["files", "Sandbox", files],
  ];
  // Only the page of a job of sbatch links to it.
  if (route().query.tab === "script") parts.push(["script", "Script", () => logViewer(agent, `${sandbox}/slurm_script`)]);
  return {
    title: hasTask ? `Task ${index}` : "Sandbox",
    parents: [
      ["Agents", href(["agents"])],
      ["Agent", href(["agents", agentId])],
    ],
    subtitle: ["In the executor ", mono(executor)],
    content: hasTask ? tabs(parts, { position, index }) : files(),
  };
}
