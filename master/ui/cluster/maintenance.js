import { list, withQuery } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { absolute, duration } from "../lib/format.js";
import { live } from "../lib/live.js";
import { href } from "../lib/router.js";
import { pagedTable } from "../lib/table.js";
import { badge, button, card, empty, facts, link, stacked, time } from "../lib/widgets.js";
import { switchMaintenance } from "./actions.js";
import { found } from "./common.js";

/** @typedef {import("../lib/api.js").Row} Row */
/** @typedef {import("../lib/shell.js").View} View */

/** @param {Row} machine */
const nameOf = (machine) => machine.hostname ?? machine.ip;

/** @param {Row} machine */
const lengthOf = (machine) => (machine.duration === null ? "open-ended" : duration(machine.duration));

/** @param {Row} machine @param {string} [style] */
const switchButton = (machine, style) =>
  button(machine.state === "down" ? "End maintenance" : "Start maintenance", () => switchMaintenance(machine), style);

/** @param {string} name @returns {View} */
function machinePage(name) {
  const entry = live(withQuery("/master/ui/maintenance", { search: name, limit: 500 }));
  const known = entry.data && (list(entry.data.rows).find((machine) => nameOf(machine) === name) ?? null);
  return {
    title: name,
    parents: [["Maintenance", href(["maintenance"])]],
    status: known && badge(known.state),
    actions: known && switchButton(known),
    content: found({ ...entry, data: known }, "maintenance window", (machine) =>
      card(
        "Window",
        facts([
          ["Begins", absolute(machine.start)],
          ["Ends", machine.duration !== null && absolute(machine.start + machine.duration)],
          ["Duration", lengthOf(machine)],
          ["IP address", machine.ip],
          ["Agents", link(href(["agents"], { search: name }), "Show this machine's agents")],
        ]),
      ),
    ),
  };
}

/** @param {string} [name] @returns {View} */
export const maintenance = (name) =>
  name
    ? machinePage(name)
    : {
        title: "Maintenance",
        subtitle: "Machines with a scheduled window",
        content: pagedTable({
          path: "/master/ui/maintenance",
          noun: "machines",
          sort: "start",
          empty: empty("No maintenance is scheduled", [
            "Schedule a window with ",
            h("code", "mesos maintenance schedule"),
            ", or drain an agent from its page.",
          ]),
          columns: [
            {
              title: "Machine",
              sort: "hostname",
              cell: (machine) =>
                stacked(link(href(["maintenance", nameOf(machine)]), nameOf(machine)), machine.hostname && machine.ip),
            },
            { title: "State", sort: "state", cell: (machine) => badge(machine.state) },
            { title: "Begins", sort: "start", cell: (machine) => time(machine.start) },
            { title: "Duration", sort: "duration", class: "wide", cell: lengthOf },
            { title: "", class: "number wide", cell: (machine) => switchButton(machine, "small") },
          ],
        }),
      };
