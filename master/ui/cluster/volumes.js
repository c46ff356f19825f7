// Persistent volumes.

import { mebibytes } from "../lib/format.js";
import { pagedTable } from "../lib/table.js";
import { badge, button, empty, mono, stacked } from "../lib/widgets.js";
import { destroyVolume } from "./actions.js";
import { agentLink, roleLink } from "./common.js";

/** @returns {import("../lib/shell.js").View} */
export const volumes = () => ({
  title: "Persistent volumes",
  subtitle: "Disk space on the registered agents that outlasts its tasks",
  content: pagedTable({
    path: "/master/ui/volumes",
    noun: "volumes",
    sort: "id",
    empty: empty("No persistent volumes", "Apps and stacks create them for the instances that ask for one."),
    columns: [
      {
        title: "Volume",
        sort: "id",
        class: "text",
        cell: (volume) => stacked(mono(volume.id), volume.resources[0].disk.volume?.container_path),
      },
      { title: "State", sort: "state", cell: ({ state }) => badge(state, state === "unused" ? "idle" : "good") },
      { title: "Agent", sort: "hostname", class: "wide", cell: agentLink },
      { title: "Role", sort: "role", class: "wide", cell: (volume) => roleLink(volume.role) },
      { title: "Size", sort: "size", class: "number wide", cell: (volume) => mebibytes(volume.size) },
      {
        title: "",
        class: "number",
        cell: (volume) => volume.state === "unused" && button("Destroy", () => destroyVolume(volume), "small danger"),
      },
    ],
  }),
});
