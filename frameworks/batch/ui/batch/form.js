// The form that submits a job. Its document is the API's, with the text of the input in an extra member `lines`.

import { confirmPlan } from "../framework/plan.js";
import { ApiError, list, prefixed, request } from "../lib/api.js";
import { editor } from "../lib/editor.js";
import { href } from "../lib/router.js";
import { jobHref, jobPath } from "./common.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** The size of each part of an upload but the last. */
const PART_BYTES = 512 << 10;

/** @param {string} path @param {string} label @param {string} valueLabel @returns {import("../lib/fields.js").Field} */
const variables = (path, label, valueLabel) => ({
  path,
  label,
  each: [
    { path: "name", label: "Variable" },
    { path: "value", label: valueLabel },
  ],
});

/** @type {import("../lib/editor.js").FormSection[]} */
const SECTIONS = [
  {
    title: "General",
    hint: "What each task runs, and what it needs.",
    fields: [
      { path: "command", label: "Command", type: "lines", placeholder: "./render.sh $MESOS_ARRAY_INDEX" },
      { path: "name", label: "Name", full: true, placeholder: "The start of the command" },
      { path: "cpus", label: "CPUs", type: "number" },
      { path: "mem", label: "Memory (MiB)", type: "number" },
      { path: "disk", label: "Disk (MiB)", type: "number", placeholder: "0" },
      { path: "gpus", label: "GPUs", type: "number", placeholder: "0" },
    ],
  },
  {
    title: "Tasks",
    hint: "Without any of these, the job has one task.",
    fields: [
      { path: "array", label: "Array", placeholder: "1-100", hint: "One task for each $MESOS_ARRAY_INDEX" },
      { path: "gang", label: "Gang size", type: "number", hint: "Tasks that start together, each with a $RANK" },
      { path: "lines", label: "Lines", type: "lines", hint: "One task for each $MESOS_ARRAY_LINE that is not blank" },
    ],
  },
  {
    title: "Files",
    hint: "Without an image, the command runs on the agent's file system.",
    fields: [
      { path: "image", label: "Image", placeholder: "debian:stable" },
      { path: "fetch", label: "URIs to fetch", type: "list", hint: "Separated by commas" },
    ],
  },
  {
    title: "Environment",
    hint: "Everyone who may see the job sees its variables, but not the values of its secrets.",
    fields: [variables("env", "variable", "Value"), variables("secrets", "secret", "Secret")],
  },
  {
    title: "Scheduling",
    hint: "Order, failures, role and user. Constraints are set in the JSON view.",
    fields: [
      { path: "after", label: "After jobs", type: "list", hint: "Numbers, separated by commas" },
      { path: "priority", label: "Priority", type: "number", placeholder: "0" },
      { path: "retries", label: "Retries", type: "number", placeholder: "0" },
      { path: "time_limit", label: "Time limit (s)", type: "number", placeholder: "None" },
      { path: "role", label: "Role" },
      { path: "user", label: "User" },
      { path: "revocable", label: "Borrow idle resources", type: "check" },
    ],
  },
];

/** @param {Row | undefined} object */
const toPairs = (object) => Object.entries(object ?? {}).map(([name, value]) => ({ name, value }));

/** @param {Row[] | undefined} pairs */
function fromPairs(pairs) {
  const entries = new Map();
  for (const { name = "", value = "" } of list(pairs)) {
    if (entries.has(name)) throw new Error(`The variable ${name} is set twice; remove one of them.`);
    if (name || value) entries.set(name, value);
  }
  return entries.size > 0 ? Object.fromEntries(entries) : undefined;
}

/** Text that is no number goes to the server, which explains the mistake.
 * @param {string | number} text */
const toJobId = (text) => (/^\d+$/.test(String(text)) ? Number(text) : text);

/** @param {number} id @param {Uint8Array} input */
async function upload(id, input) {
  for (let part = 0; part * PART_BYTES < input.length; part++) {
    const body = input.slice(part * PART_BYTES, (part + 1) * PART_BYTES);
    const headers = { "Content-Type": "application/octet-stream" };
    const response = await fetch(prefixed(`${jobPath(id)}/input/${part}`), { method: "PUT", headers, body });
    if (!response.ok) throw new ApiError(response.status, await response.text());
  }
}

/** @param {Row} document */
async function plan({ lines: text = "", ...spec }) {
  if (typeof text !== "string") throw new Error("/lines: expected a string with one line for each task");
  if (spec.input) throw new Error("/input: this page uploads only the member lines; use mesos batch submit for files");
  const lines = text.split(/\r?\n/).filter((line) => line.trim() !== "");
  const input = new TextEncoder().encode(lines.map((line) => `${line}\n`).join(""));
  const job = { ...spec, input: { lines: lines.length, line_bytes: input.length } };
  const { data: preview } = await request("POST", "/v1/jobs/plan", job);
  confirmPlan(preview, { title: "Submit this job?", confirm: "Submit", run: () => submit(job, input) });
}

/** @param {Row} spec @param {Uint8Array} input */
async function submit(spec, input) {
  const { data: job } = await request("POST", "/v1/jobs", spec);
  try {
    if (job.state === "uploading") await upload(job.id, input);
  } catch (error) {
    // Otherwise the job would keep waiting for its input.
    await request("POST", `${jobPath(job.id)}/cancel`).catch(() => {});
    throw error;
  }
  location.hash = jobHref(job.id);
  return `Submitted job ${job.id}.`;
}

export const jobForm = () =>
  editor({
    initial: { command: "", cpus: 1, mem: 128 },
    sections: SECTIONS,
    toForm: (spec) => ({ ...spec, env: toPairs(spec.env), secrets: toPairs(spec.secrets) }),
    fromForm: (model) => ({
      ...model,
      env: fromPairs(model.env),
      secrets: fromPairs(model.secrets),
      after: Array.isArray(model.after) ? model.after.map(toJobId) : model.after,
    }),
    save: plan,
    confirm: "Submit job",
    cancel: href(["batch"]),
  });
