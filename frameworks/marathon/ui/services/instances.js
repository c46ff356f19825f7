import { list } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { NONE } from "../lib/format.js";
import { href } from "../lib/router.js";
import { pagedTable } from "../lib/table.js";
import { badge, button, empty, link, mono, muted, stacked, time } from "../lib/widgets.js";
import { onMaster } from "../navigation.js";
import { killInstance } from "./actions.js";
import { escapedId } from "./common.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @param {string} id @param {string} [tab] */
export const taskOnMaster = (id, tab) => onMaster(href(["tasks", "-", id], { tab }));

/** @param {Row} instance */
function health(instance) {
  const cause = list(instance.healthCheckResults).find((result) => !result.alive)?.lastFailureCause;
  return instance.healthy === null ? muted(NONE) : stacked(badge(instance.healthy ? "healthy" : "unhealthy"), cause);
}

/** @param {Row} instance */
const endpoints = ({ host, ports }) =>
  ports.length === 0 ? host : list(ports).map((port) => h("div", link(`http://${host}:${port}/`, `${host}:${port}`)));

/** @param {Row} service */
export const instances = (service) =>
  pagedTable({
    path: `/v2/ui/instances${escapedId(service.id)}`, noun: "instances", sort: "-stagedAt", states: [],
    empty: empty("No instances", service.wanted > 0 ? "None has been launched yet." : "The service is suspended. Scale it to start instances."),
    columns: [
      {
        title: "Instance", sort: "id",
        cell: (one) => stacked(link(taskOnMaster(one.id), mono(one.id)), list(one.localVolumes).map((volume) => `volume ${volume.containerPath}`).join(", ")),
      },
      { title: "State", sort: "state", cell: (one) => h("span.tags", badge(one.state), one.outdated && badge("outdated")) },
      { title: "Health", class: "wide text", cell: health },
      { title: "Endpoints", sort: "host", class: "wide", cell: endpoints },
      { title: "Started", sort: "stagedAt", class: "number wide", cell: (one) => time(one.startedAt) },
      { title: "", class: "wide", cell: (one) => h("div.tools", link(taskOnMaster(one.id, "logs"), "Logs"), button("Kill", () => killInstance(service, one), "small danger")) },
    ],
  });
