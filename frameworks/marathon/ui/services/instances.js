import { list } from "../lib/api.js";
import { local, redraw } from "../lib/app.js";
import { h } from "../lib/dom.js";
import { NONE } from "../lib/format.js";
import { href } from "../lib/router.js";
import { pagedList, table } from "../lib/table.js";
import { badge, button, empty, link, mono, muted, stacked, time } from "../lib/widgets.js";
import { onMaster } from "../navigation.js";
import { killInstances } from "./actions.js";
import { escapedId } from "./common.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @param {string} id @param {string} [tab] @param {string} [stream] */
export const taskOnMaster = (id, tab, stream) => onMaster(href(["tasks", "-", id], { tab, stream }));

/** @param {Row} instance */
function health(instance) {
  const cause = list(instance.healthCheckResults).find((result) => !result.alive)?.lastFailureCause;
  return instance.healthy === null ? muted(NONE) : stacked(badge(instance.healthy ? "healthy" : "unhealthy"), cause);
}

/** @param {Row} instance */
const endpoints = ({ host, ports }) =>
  ports.length === 0 ? host : list(ports).map((port) => h("div", link(`http://${host}:${port}/`, `${host}:${port}`)));

/** @param {Row} service */
export function instances(service) {
  const path = `/v2/ui/instances${escapedId(service.id)}`;
  /** @type {Set<string>} */
  const selected = local(`selected ${path}`, () => new Set());
  const checkbox = (/** @type {Row} */ { id }) => {
    const oninput = () => {
      if (!selected.delete(id)) selected.add(id);
      redraw();
    };
    return h("input", { type: "checkbox", checked: selected.has(id), oninput, "aria-label": `Select ${id}` });
  };
  const volumes = (/** @type {Row} */ one) =>
    list(one.localVolumes)
      .map((volume) => `volume ${volume.containerPath}`)
      .join(", ");
  /** @type {import("../lib/table.js").Column[]} */
  const columns = [
    {
      title: "Instance",
      sort: "id",
      cell: (one) => stacked([checkbox(one), link(taskOnMaster(one.id), mono(one.id))], volumes(one)),
    },
    { title: "State", sort: "state", cell: (one) => h("span.tags", badge(one.state), one.outdated && badge("outdated")) },
    { title: "Health", class: "wide text", cell: health },
    { title: "Endpoints", sort: "host", class: "wide", cell: endpoints },
    { title: "Started", sort: "stagedAt", class: "number wide", cell: (one) => time(one.startedAt) },
    {
      title: "",
      class: "wide",
      cell: (one) =>
        h(
          "div.tools",
          link(taskOnMaster(one.id, "logs"), "Logs"),
          button("Kill", () => killInstances(service, [one]), "small danger"),
        ),
    },
  ];
  const missing = service.lastTaskFailure ? "None is running. Debug shows the last failure." : "None has been launched yet.";
  const none = empty(
    "No instances",
    service.wanted > 0 ? missing : "The app is stopped. Restart it to start instances.",
  );
  return pagedList({ path, noun: "instances", sort: "-stagedAt", states: [], empty: none }, (page, sorted) => {
    const chosen = page.rows.filter((one) => selected.has(one.id));
    return [
      table(columns, page.rows, { sorted }),
      chosen.length > 0 &&
        h(
          "div.footnote",
          button(`Kill ${chosen.length} selected`, () => killInstances(service, chosen), "small danger"),
        ),
    ];
  });
}
