// A task's measured usage against its limits.

import { withQuery } from "../lib/api.js";
import { local } from "../lib/app.js";
import { chart, sampled } from "../lib/chart.js";
import { h } from "../lib/dom.js";
import { bytes, number } from "../lib/format.js";
import { live } from "../lib/live.js";
import { bar, card, empty, loaded, muted } from "../lib/widgets.js";
import { agentPath } from "./files.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** CPUs in use between the last two measurements.
 * @param {string} key @param {Row} statistics */
function cpusUsed(key, { timestamp, cpus_user_time_secs: user, cpus_system_time_secs: system }) {
  const last = local(`cpu ${key}`, () => ({
    timestamp,
    seconds: user + system,
    rate: /** @type {number | undefined} */ (undefined),
  }));
  if (timestamp - last.timestamp > 0.5) {
    const rate = Math.max(0, (user + system - last.seconds) / (timestamp - last.timestamp));
    Object.assign(last, { timestamp, seconds: user + system, rate });
  }
  return last.rate;
}

/** @param {string} key @param {string} label @param {number | undefined} value @param {number | undefined} limit
 * @param {(value: number | undefined) => string} format */
function gauge(key, label, value, limit, format) {
  const level = limit ? bar(limit, [[value ?? 0, (value ?? 0) > limit * 0.9 ? "warn" : "busy", format(value)]]) : null;
  return card(
    label,
    h("div.padded.stack.large", level, chart(sampled(`${label} ${key}`, value), { label, format, limit })),
    [h("span.figure", format(value)), limit ? muted(`of ${format(limit)}`) : null],
  );
}

/** @param {Row} task */
export function usage(task) {
  const path = withQuery(`${agentPath(task.slave_id)}/containers`, {
    framework_id: task.framework_id,
    executor_id: task.executor_id,
  });
  return loaded(live(path), (containers) => {
    const used = containers[0]?.statistics;
    if (!used) return h("section.card", empty("No usage yet", "The agent measures the container once it runs."));
    return [
      h(
        "div.columns.narrow",
        gauge(path, "CPUs", cpusUsed(path, used), used.cpus_limit, number),
        gauge(path, "Memory", used.mem_rss_bytes, used.mem_limit_bytes, bytes),
        used.disk_used_bytes !== undefined && gauge(path, "Disk", used.disk_used_bytes, used.disk_limit_bytes, bytes),
      ),
      task.executor_id !== task.id && h("div.detail", "These figures cover all tasks of the executor."),
    ];
  });
}
