// The form that creates and edits a job.

import { confirmPlan } from "../framework/plan.js";
import { list, request } from "../lib/api.js";
import { local } from "../lib/app.js";
import { editor } from "../lib/editor.js";
import { href } from "../lib/router.js";
import { jobPath, saveJob } from "./actions.js";

/** @typedef {import("../lib/api.js").Row} Row */

const NEW_JOB = { name: "", command: "", schedule: "0 2 * * *", cpus: 0.1, mem: 128, disk: 256, retries: 2 };
const COUNTERS = ["successCount", "errorCount", "errorsSinceLastSuccess", "lastSuccess", "lastError"];

/** @param {Row} job */
const hasImage = (job) => Boolean(job.container?.image);

/** @param {boolean} exists @returns {import("../lib/editor.js").FormSection[]} */
const sections = (exists) => [
  {
    title: "General",
    hint: "What runs, and what it needs.",
    fields: [
      { path: "name", label: "Name", full: true, readonly: exists, placeholder: "nightly-report" },
      { path: "command", label: "Command", type: "lines", placeholder: "./report.sh" },
      { path: "cpus", label: "CPUs", type: "number" },
      { path: "mem", label: "Memory (MiB)", type: "number" },
      { path: "disk", label: "Disk (MiB)", type: "number" },
      { path: "description", label: "Description", full: true },
    ],
  },
  {
    title: "When",
    hint: "On a schedule, or after other jobs. Parents override the schedule.",
    fields: [
      { path: "schedule", label: "Schedule", hint: "Cron, or an interval such as R//PT10M" },
      { path: "scheduleTimeZone", label: "Time zone", placeholder: "UTC" },
      { path: "parents", label: "Parent jobs", type: "list", hint: "Names, separated by commas" },
    ],
  },
  {
    title: "Container",
    hint: "Without an image, the command runs on the agent's file system.",
    fields: [
      { path: "container/image", label: "Image", placeholder: "debian:stable" },
      { path: "container/type", label: "Containerizer", options: ["DOCKER", "MESOS"], when: hasImage },
      { path: "container/network", label: "Network", options: ["HOST", "BRIDGE", "USER"], when: hasImage },
      { path: "container/networkName", label: "Network name", when: (job) => job.container?.network === "USER" },
    ],
  },
  {
    title: "Environment",
    hint: "Everyone who may read jobs sees these values.",
    fields: [
      {
        path: "environmentVariables",
        label: "variable",
        each: [
          { path: "name", label: "Variable" },
          { path: "value", label: "Value" },
        ],
      },
    ],
  },
  {
    title: "Failures",
    hint: "Owners are notified when the retries are used up.",
    fields: [
      { path: "retries", label: "Retries", type: "number" },
      { path: "maxCompletionTime", label: "Time limit (s)", type: "number", placeholder: "None" },
      { path: "owner", label: "Owner's email" },
      { path: "ownerName", label: "Owner's name" },
    ],
  },
  {
    title: "Advanced",
    hint: "Late runs, role, user, overlap and priority.",
    fields: [
      { path: "epsilon", label: "Skip if later than", placeholder: "PT30M" },
      { path: "catchUp", label: "Missed runs to start", options: ["once", "none", "all"] },
      { path: "role", label: "Role" },
      { path: "runAsUser", label: "User" },
      { path: "concurrent", label: "Runs may overlap", type: "check" },
      { path: "highPriority", label: "High priority", type: "check" },
      { path: "disabled", label: "Disabled", type: "check" },
    ],
  },
];

/** @param {Row} job @param {boolean} counters Whether to keep the counters or everything else. */
export const pick = (job, counters) =>
  Object.fromEntries(Object.entries(job).filter(([name]) => COUNTERS.includes(name) === counters));

/** @param {Row} [job] The job to edit. @param {string} [version] Its version. */
export function jobForm(job, version) {
  const opened = local(`opened ${job?.name}`, () => ({ version }));
  const save = async (/** @type {Row} */ edited) => {
    const name = String(edited.name ?? "");
    const { data: preview } = await request("POST", "/scheduler/plan", edited);
    const isSameJob = name === job?.name;
    if (preview.version && !isSameJob)
      throw new Error(`/name: a job named ${name} already exists; edit it, or choose another name`);
    const run = async () => {
      // Replacing a job resets its counters unless they are sent back.
      const counters = preview.version ? pick((await request("GET", jobPath(name))).data, true) : {};
      await saveJob({ ...edited, ...counters }, preview.version);
      location.hash = href(["jobs", name]);
      return `Saved ${name}.`;
    };
    confirmPlan(preview, { title: `Save ${name}?`, confirm: "Save", opened: isSameJob ? opened.version : undefined, run });
  };
  // Clearing the image removes the container, unless that has another purpose.
  const keepsContainer = (/** @type {Row} */ model) =>
    hasImage(model) || list(model.container?.volumes).length > 0 || (job?.container && !hasImage(job));
  return editor({
    initial: job ? pick(job, false) : NEW_JOB,
    sections: sections(Boolean(job)),
    toForm: (definition) => definition,
    fromForm: (model) => (keepsContainer(model) ? model : { ...model, container: undefined }),
    save,
    confirm: job ? "Save job" : "Add job",
    cancel: href(job ? ["jobs", job.name] : ["jobs"]),
  });
}
