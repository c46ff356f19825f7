// The buttons for `mesos stop`, `restart`, `scale`, `rollback` and `remove`.

import { list, request, withQuery } from "../lib/api.js";
import { input, openDialog } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { button } from "../lib/widgets.js";
import { workloadHref, workloadTitle } from "./workloads.js";

/** @typedef {import("../lib/api.js").Row} Row */
/** @typedef {"stop" | "restart" | "scale" | "rollback" | "remove"} Verb */

const LABELS = { stop: "Stop", restart: "Restart", scale: "Scale", rollback: "Roll back", remove: "Remove" };
const DOING = { stop: "Stopping", restart: "Restarting", scale: "Scaling", rollback: "Rolling back", remove: "Removing" };
const EFFECTS = {
  stop: "This ends its tasks, and keeps its definition and data.",
  restart: "This replaces its tasks, or starts it again after a stop.",
  scale: "This changes the number of its instances.",
  rollback: "This returns to its previous version.",
  remove: "This ends its tasks, and deletes it.",
};

/** The changes of these kinds of frameworks have a rollout, which the workload's own page starts and shows. */
const WITH_ROLLOUT = ["marathon", "services"];

/** The verbs that apply to a workload in its state. An unknown framework refuses those that it lacks.
 * @param {Row} framework @param {Row} workload @returns {Verb[]} */
function verbsOf({ kind }, { state }) {
  const isStopped = state === "stopped";
  if (kind === "chronos") return [isStopped ? "restart" : "stop", "remove"];
  if (kind === "batch") {
    if (state === "succeeded") return ["remove"];
    return isStopped || state === "failed" ? ["restart", "remove"] : ["stop"];
  }
  if (isStopped) return ["restart", "remove"];
  return WITH_ROLLOUT.includes(kind) ? ["stop", "restart", "scale", "rollback", "remove"] : ["stop", "restart", "scale", "remove"];
}

/** @param {Verb} verb @param {FormData} form */
function changeOf(verb, form) {
  if (verb === "scale") return { scale: Number(form.get("instances")) };
  return verb === "remove" ? { remove: { destroy_data: form.has("destroy") } } : verb;
}

/** @param {Row} framework @param {Row} workload @param {Verb} verb */
function confirmChange(framework, workload, verb) {
  const subject = `the ${workload.kind} ${workloadTitle(workload)}`;
  const mayHaveData = verb === "remove" && framework.kind !== "chronos";
  openDialog({
    title: `${LABELS[verb]} ${subject}?`,
    content: [
      h("p", EFFECTS[verb]),
      verb === "scale" && input("Instances", { name: "instances", type: "number", min: 0, required: true }, workload.wanted),
      mayHaveData && input("Also destroy its data, as --destroy-data does", { name: "destroy", type: "checkbox" }, "yes"),
    ],
    confirm: `${LABELS[verb]} ${workload.kind}`,
    danger: verb === "stop" || verb === "remove",
    run: async (form) => {
      const { data } = await request("POST", `${framework.path}framework/change`, { id: workload.id, change: changeOf(verb, form) });
      return [`${DOING[verb]} ${subject}.`, data.message, ...list(data.warnings)].filter(Boolean).join(" ");
    },
  });
}

/** @param {Row} framework @param {Row} workload */
export const verbButtons = (framework, workload) =>
  verbsOf(framework, workload).map((verb) => {
    const open = () => location.assign(withQuery(workloadHref(framework, workload) ?? "", { verb }));
    const onclick = WITH_ROLLOUT.includes(framework.kind) ? open : () => confirmChange(framework, workload, verb);
    return button(LABELS[verb], onclick, verb === "remove" ? "small danger" : "small");
  });
