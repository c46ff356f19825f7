// Where the sections of frameworks show their workloads.

import { href } from "../lib/router.js";
import { link } from "../lib/widgets.js";
import { frameworkHref, withSites } from "./handoff.js";

/** @typedef {import("../lib/api.js").Row} Row */

/**
 * @typedef {object} Kind
 * @property {string} noun
 * @property {string} page The first segment of the workload's page.
 * @property {(task: Row) => string | undefined} ofTask The key of a task's workload.
 */

/** By the label `mesos.framework`.
 * @type {Map<string, Kind>} */
const KINDS = new Map(
  Object.entries(
    /** @type {Record<string, Kind>} */ ({
      marathon: {
        noun: "App",
        page: "services",
        ofTask: (task) => /^(.+?)\.(instance-|marathon-)?[\da-f-]{36}/.exec(`/${task.id}`)?.[1].replaceAll("_", "/"),
      },
      chronos: {
        noun: "Job",
        page: "jobs",
        ofTask: (task) => /^ChronosTask:(.+)/.exec(task.name)?.[1],
      },
      batch: {
        noun: "Batch job",
        page: "batch",
        ofTask: (task) => /\(job (\d+)\)$/.exec(task.name)?.[1],
      },
      services: {
        noun: "Stack",
        page: "stacks",
        ofTask: (task) => task.name.split(".")[0],
      },
      aurora: { noun: "Job", page: "jobs", ofTask: (task) => task.name },
      singularity: {
        noun: "Request",
        page: "requests",
        ofTask: (task) => task.name,
      },
    }),
  ),
);

/** A workload's own page, or else its framework's section.
 * @param {Row} framework @param {Row} workload */
export const workloadHref = (framework, { page }) => frameworkHref(framework, page?.length > 0 ? href(page) : "");

/** The id, with the name if that adds something.
 * @param {Row} workload @returns {string} */
export const workloadTitle = ({ id, name }) => (id.endsWith(name) ? id : `${id} (${name})`);

/** A link to a task's workload. For another kind of framework, it leads to the framework's section.
 * @param {Row} task */
export function ownerLink(task) {
  const framework = withSites().find(({ id }) => id === task.framework_id);
  if (!framework?.title) return undefined;
  const kind = KINDS.get(framework.kind);
  const key = kind?.ofTask(task);
  if (!kind || !key) return link(frameworkHref(framework), framework.title);
  return link(workloadHref(framework, { page: [kind.page, ...key.split("/").filter(Boolean)] }), `${kind.noun} ${key}`);
}
