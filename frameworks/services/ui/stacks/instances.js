// The instances of a stack, or of the service that the parameter `service` names.

import { list, withQuery } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { NONE, number } from "../lib/format.js";
import { hrefWith, route } from "../lib/router.js";
import { pagedTable } from "../lib/table.js";
import { button, empty, link, mono, muted, stacked } from "../lib/widgets.js";
import { replace, restartInstance } from "./actions.js";
import { INSTANCE_STATES, agentLink, isDown, taskHref } from "./common.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @param {Row} instance */
function nameCell({ service, index, task, failed_task: failed }) {
  const links = [
    ["Logs", taskHref(task, "logs")],
    ["Sandbox", taskHref(task, "files")],
    ["Last failure", taskHref(failed, "logs")],
  ].filter(([, target]) => target);
  const detail = links.map(([label, target], at) => [at > 0 && " · ", link(target, label)]);
  return stacked(link(taskHref(task), `${service}-${index}`), detail);
}

/** @param {Row} instance */
function addresses(instance) {
  const all = Object.entries(instance.addresses);
  return all.length > 0 ? all.map(([port, address]) => h("div", mono(address), muted(` ${port}`))) : muted(NONE);
}

/** @param {Row} stack @param {Row} instance */
function buttons(stack, instance) {
  const service = list(stack.services).find(({ name }) => name === instance.service);
  return h(
    "div.tools",
    !isDown(stack) && [
      button("Restart", () => restartInstance(instance), "small"),
      service?.stateful && button("Replace", () => replace(instance), "small danger"),
    ],
  );
}

/** @param {Row} stack */
export function instanceList(stack) {
  const service = list(stack.services).find(({ name }) => name === route().query.service)?.name;
  return pagedTable({
    path: withQuery("/v1/ui/instances", { pattern: service ? `${stack.name}.${service}` : stack.name }),
    noun: "instances",
    stateName: INSTANCE_STATES.name,
    title: service,
    tools: service && link(hrefWith({ service: undefined }), "All services"),
    empty: empty("No instances", isDown(stack) ? "The stack is down." : "Scale a service to start some."),
    columns: [
      { title: "Instance", cell: nameCell },
      { title: "State", sort: "state", class: "text", cell: (one) => stacked(INSTANCE_STATES.badge(one), one.message) },
      { title: "Role", sort: "role", class: "wide", cell: (one) => one.role ?? muted(NONE) },
      { title: "Addresses", sort: "address", class: "wide", cell: addresses },
      { title: "Agent", sort: "hostname", class: "wide", cell: (one) => agentLink(one) ?? muted(NONE) },
      { title: "Restarts", sort: "restarts", class: "number wide", cell: (one) => number(one.restarts) },
      { title: "", class: "wide", cell: (one) => buttons(stack, one) },
    ],
  });
}
