import { list } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { bar, button, card, link, muted, time } from "../lib/widgets.js";
import { endDeployment } from "./actions.js";
import { reasonsOf, serviceHref } from "./common.js";

/** @typedef {import("../lib/api.js").Row} Row */

/** `ScaleApplication` becomes `Scale`.
 * @param {string} action */
const verb = (action) => action.replace(/Application|Pod/, "");

/** A running deployment, with the progress of its current step.
 * @param {Row} deployment @param {Row} [own] The app whose page this is. Its reasons are shown elsewhere. */
export function deploymentCard(deployment, own) {
  const services = own ? [own] : list(live("/v2/ui/services?deploying=true&limit=500").data?.rows);
  const action = (/** @type {Row} */ step) => {
    const id = step.app ?? step.pod;
    const service = services.find((one) => one.id === id);
    return h(
      "div.stack.tight.large",
      h(
        "div",
        `${verb(step.action)} `,
        link(serviceHref(id), id),
        service &&
          muted([
            ` · ${service.serving} of ${service.wanted} ready`,
            service.outdated > 0 && `; ${service.ready} updated, ${service.outdated} to replace`,
          ]),
      ),
      service && bar(service.wanted, [[service.ready, "good", `${service.ready} updated`]]),
      service && !own && reasonsOf(service).map((reason) => h("div.detail", reason)),
    );
  };
  return card(
    `Deployment: step ${deployment.currentStep} of ${deployment.totalSteps}`,
    h("div.padded.stack", list(deployment.currentActions).map(action)),
    [
      muted(["started ", time(deployment.version)]),
      button("Roll back", () => endDeployment(deployment, true), "small"),
      button("Stop", () => endDeployment(deployment, false), "small danger"),
    ],
  );
}
