import { h } from "../lib/dom.js";
import { duration, number } from "../lib/format.js";
import { icon } from "../lib/icons.js";
import { href } from "../lib/router.js";
import { pagedTable } from "../lib/table.js";
import { empty, link, muted, stacked, time } from "../lib/widgets.js";
import { STATES, finished, jobHref, progress, runTime } from "./common.js";

/** @param {import("../lib/api.js").Row} job */
const meter = (job) =>
  h(
    "div.meter",
    h(
      "div",
      number(finished(job)),
      muted(` / ${number(job.counts.total)}`),
      job.counts.failed > 0 && h("span.error.wide", ` · ${number(job.counts.failed)} failed`),
    ),
    progress(job),
  );

/** @param {import("../lib/api.js").Row} job */
const runTimeOrStart = (job) => (job.estimated_start ? ["starts ", time(job.estimated_start)] : duration(runTime(job)));

/** @returns {import("../lib/shell.js").View} */
export const jobList = () => ({
  title: "Batch",
  subtitle: "Commands, arrays and gangs that run once",
  actions: h("a.button.primary", { href: href(["new"]), "data-create": true }, icon("plus"), "Submit job"),
  content: pagedTable({
    path: "/v1/jobs/ui",
    noun: "jobs",
    stateName: STATES.name,
    sort: "-id",
    empty: empty("No batch jobs yet", ["Submit one here, or with ", h("code", "mesos batch submit 'echo hello'"), "."]),
    columns: [
      { title: "Job", sort: "id", class: "text", cell: (job) => stacked(link(jobHref(job.id), job.name), `job ${job.id}`) },
      { title: "State", sort: "state", cell: STATES.badge },
      { title: "Progress", sort: "counts.total", cell: meter },
      { title: "Message", class: "text wide", cell: (job) => muted(job.message) },
      { title: "Submitter", sort: "submitter", class: "wide", cell: (job) => job.submitter },
      { title: "Run time", class: "number wide", cell: runTimeOrStart },
      { title: "Submitted", sort: "submitted", class: "number wide", cell: (job) => time(job.submitted) },
    ],
  }),
});
