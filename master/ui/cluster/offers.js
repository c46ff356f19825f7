import { href } from "../lib/router.js";
import { pagedTable } from "../lib/table.js";
import { card, copyable, empty, facts, link, loaded, mono } from "../lib/widgets.js";
import { agentLink, amounts, frameworkLink, lookUp, resourceColumns, roleLink } from "./common.js";

/** @typedef {import("../lib/shell.js").View} View */

/** @param {string} id @returns {View} */
const offerPage = (id) => ({
  title: "Offer",
  parents: [["Offers", href(["offers"])]],
  subtitle: mono(id),
  content: card(
    "Details",
    loaded(lookUp("offers", { search: id, sort: "id" }), (offer) =>
      offer?.id !== id
        ? empty("This offer is no longer outstanding", "It was accepted, declined or rescinded.")
        : facts([
            ["ID", copyable(offer.id)],
            ["Framework", frameworkLink(offer)],
            ["Agent", agentLink(offer)],
            ["Role", roleLink(offer.allocation_info.role)],
            ["Resources", amounts(offer.resources)],
          ]),
    ),
  ),
});

/** @param {string} [id] @returns {View} */
export const offers = (id) =>
  id
    ? offerPage(id)
    : {
        title: "Offers",
        subtitle: "Resources that wait for a framework's answer",
        content: pagedTable({
          path: "/master/ui/offers",
          noun: "offers",
          empty: empty(
            "No outstanding offers",
            "Frameworks usually answer within milliseconds. An offer that stays here is withheld from all others.",
          ),
          columns: [
            { title: "Offer", sort: "id", cell: (offer) => link(href(["offers", offer.id]), mono(offer.id)) },
            { title: "Framework", sort: "framework_name", cell: frameworkLink },
            { title: "Agent", sort: "hostname", class: "wide", cell: agentLink },
            {
              title: "Role",
              sort: "allocation_info.role",
              class: "wide",
              cell: (offer) => roleLink(offer.allocation_info.role),
            },
            ...resourceColumns("resources"),
          ],
        }),
      };
