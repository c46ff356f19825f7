// One app or pod.

import { lastFailure } from "../framework/failure.js";
import { openRequestedDialog } from "../framework/verbs.js";
import { list } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { mebibytes, number, words } from "../lib/format.js";
import { live } from "../lib/live.js";
import { href, route } from "../lib/router.js";
import { table } from "../lib/table.js";
import {
  badge,
  button,
  card,
  empty,
  facts,
  json,
  link,
  loaded,
  meter,
  mono,
  muted,
  notice,
  tabs,
  tags,
  time,
} from "../lib/widgets.js";
import { workloadBadges } from "../navigation.js";
import { remove, resetDelay, restart, rollBack, scale, start, stop } from "./actions.js";
import { STATES, editable, escapedId, healthBar, healthSegments, reasonsOf, serviceHref } from "./common.js";
import { deploymentCard } from "./deployments.js";
import { serviceForm } from "./form.js";
import { instances, taskOnMaster } from "./instances.js";
import { versions } from "./versions.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** @param {Row} service */
function whyWaiting(service) {
  const reasons = reasonsOf(service);
  return (
    reasons.length > 0 &&
    notice("warn", "Why this app is waiting", [
      h(
        "ul",
        reasons.map((reason) => h("li", reason)),
      ),
      service.state === "delayed" &&
        h(
          "div.tools",
          button("Reset delay", () => resetDelay(service), "small"),
        ),
    ])
  );
}

/** @param {Row} service */
function health(service) {
  const legend = healthSegments(service)
    .filter(([count]) => count > 0)
    .map(([, style, text]) => h("span", { class: style }, text));
  return card(
    `${service.serving} of ${service.wanted} instances ready`,
    h("div.padded.stack.tight.large", healthBar(service), h("div.legend", legend)),
    muted(`${number(service.cpus)} CPUs and ${mebibytes(service.mem)} each`),
  );
}

/** @param {Row} service */
function debug({ lastTaskFailure: failure, offers }) {
  const rejected = list(offers?.rejectSummaryLaunchAttempt).filter((row) => row.declined > 0);
  return [
    card(
      "Last task failure",
      !failure
        ? empty("No task has failed")
        : facts([
            ["State", badge(failure.state)],
            ["Message", failure.message],
            ["Host", failure.host],
            ["Time", time(failure.timestamp)],
            ["Task", link(taskOnMaster(failure.taskId, "logs", "stderr"), mono(failure.taskId))],
          ]),
    ),
    card(
      "Rejected offers",
      rejected.length === 0
        ? empty("No offers were rejected", "While instances wait, this shows what the offers lacked.")
        : table(
            [
              { title: "Reason", cell: (row) => words(row.reason.replace(/(?<=[a-z])(?=[A-Z])/g, "_")) },
              { title: "Rejected of those tested", cell: (row) => meter(row.declined, row.processed, number) },
            ],
            rejected,
          ),
    ),
  ];
}

/** @param {Row} service */
const dialogs = (service) => ({
  stop: () => stop(service),
  restart: () => (service.wanted > 0 ? restart(service) : start(service)),
  scale: () => scale(service),
  rollback: () => rollBack(service),
  remove: () => remove(service),
});

/** @param {Row} service */
function buttons(service) {
  const open = dialogs(service);
  return [
    button("Scale", open.scale, "primary"),
    h("a.button", { href: serviceHref(service.id, { tab: "edit" }) }, "Edit"),
    button("Restart", open.restart),
    service.wanted > 0 && button("Stop", open.stop),
    button("Remove", open.remove, "danger"),
  ];
}

/** @param {string[]} segments @returns {import("../lib/shell.js").View} */
export function servicePage(segments) {
  const id = `/${segments.join("/")}`;
  const entry = live(`/v2/ui/service${escapedId(id)}`);
  const known = entry.data;
  /** @type {[string, string][]} */
  const groups = segments
    .slice(0, -1)
    .map((name, index) => [name, href(["services"], { group: `/${segments.slice(0, index + 1).join("/")}` })]);
  /** @type {[string, string][]} */
  const parents = [["Apps", href(["services"])], ...groups];
  if (route().query.tab === "edit") return { title: `Edit ${id}`, parents, content: loaded(entry, serviceForm) };
  const deployment = list(live("/v2/deployments").data).find((one) => one.id === known?.deployment);
  if (known) openRequestedDialog(dialogs(known));
  const stateBadge = workloadBadges(STATES, id);
  return {
    title: id,
    parents,
    status: known && [stateBadge(id, known.state), tags(known.labels)],
    subtitle: known && mono(known.definition.cmd ?? known.definition.container?.docker?.image ?? known.kind),
    actions: known && buttons(known),
    content: loaded(entry, (service) => [
      service.isFailing && lastFailure(id, `/v2/failure${escapedId(id)}`),
      whyWaiting(service),
      h("div.columns", health(service), deployment && deploymentCard(deployment, service)),
      tabs([
        ["instances", "Instances", () => instances(service)],
        ["definition", "Definition", () => h("section.card", json(editable(service.definition)))],
        ["versions", "Versions", () => versions(service)],
        ["debug", "Debug", () => debug(service)],
      ]),
    ]),
  };
}
