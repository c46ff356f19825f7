// Services and Jobs are served by Marathon and Chronos. The master finds them among its frameworks.

import { list } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { onServer } from "../lib/router.js";
import { table } from "../lib/table.js";
import { empty, link, loaded, mono } from "../lib/widgets.js";
import { summary } from "./common.js";
import { moveTo } from "./failover.js";

/** @type {Record<string, string | undefined>} */
const FRAMEWORKS = { services: "marathon", jobs: "chronos" };

/** @param {string} section */
function providers(section) {
  const name = FRAMEWORKS[section];
  return name ? list(summary().data?.links).filter((framework) => framework.name.toLowerCase().includes(name)) : [];
}

/** @param {string} section */
export function sectionHref(section) {
  const all = providers(section);
  return (all.length === 1 && onServer(all[0].url, `#/${section}`)) || `#/${section}`;
}

/** Moves on to the section's server, or shows the choice if there are none or several.
 * @param {string} section @param {string} title @param {string} product @returns {import("../lib/shell.js").View} */
export function handoff(section, title, product) {
  const [all, command] = [providers(section), FRAMEWORKS[section]];
  if (all.length === 1) moveTo(onServer(all[0].url, `#/${section}`));
  const advice = [
    "Start it with ",
    h("code", `mesos ${command} --master ${location.host}`),
    ", or use ",
    h("code", `mesos local --${command}`),
    ".",
  ];
  return {
    title,
    subtitle: `${title} are run by ${product}`,
    content: h(
      "section.card",
      loaded(summary(), () =>
        all.length === 0
          ? empty(`${product} is not running`, advice)
          : table(
              [
                {
                  title: "Framework",
                  cell: (framework) => link(onServer(framework.url, `#/${section}`), `Open ${framework.name}`),
                },
                { title: "Address", cell: (framework) => mono(framework.url) },
              ],
              all,
            ),
      ),
    ),
  };
}
