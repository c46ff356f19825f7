// The frame around every page: navigation, breadcrumbs, theme and the banner for stale data.

import { redraw, run } from "./app.js";
import { overlays } from "./dialog.js";
import { h, patch } from "./dom.js";
import { relative, sentence } from "./format.js";
import { icon } from "./icons.js";
import { showShortcuts } from "./keyboard.js";
import { staleness, subscribe } from "./live.js";
import { route } from "./router.js";
import { empty } from "./widgets.js";

/** @typedef {import("./dom.js").Child} Child */

/**
 * @typedef {object} View What a page function returns.
 * @property {string} title
 * @property {Child} content
 * @property {[string, string][]} [parents] The label and target of each breadcrumb before the title.
 * @property {Child} [status] Shown beside the title.
 * @property {Child} [subtitle]
 * @property {Child} [actions]
 */

/** @typedef {Record<string, (...segments: string[]) => View>} Routes Pages by the first segment of their path. */

/**
 * @typedef {object} Section
 * @property {string} name
 * @property {string} label
 * @property {import("./icons.js").IconName} icon
 * @property {string} key
 * @property {string} [href]
 * @property {boolean} [isUnused] Folds the section away at the end of its group.
 */

/**
 * @typedef {object} Navigation
 * @property {[string, Section[]][]} groups
 * @property {string} [name]
 * @property {string} [selected]
 * @property {string} [search] The address of the page that searches everything.
 */

/**
 * @typedef {object} Site
 * @property {string} brand
 * @property {Routes} routes
 * @property {string} home The route that an empty path stands for.
 * @property {() => Navigation} navigation
 */

export const ROOT = new URL("..", import.meta.url).pathname;

let menuOpen = false;

// Unlike local storage, a cookie is shared by the servers on all ports of a host.
document.documentElement.dataset.theme = /(?:^|; )ui_theme=(dark|light)/.exec(document.cookie)?.[1] ?? "";

function toggleTheme() {
  const { dataset } = document.documentElement;
  const isDark = dataset.theme ? dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  dataset.theme = isDark ? "light" : "dark";
  document.cookie = `ui_theme=${dataset.theme}; path=/; max-age=31536000; samesite=strict`;
}

/** @param {boolean} open */
function setMenu(open) {
  menuOpen = open;
  redraw();
}

/** @param {import("./icons.js").IconName} name @param {string} label @param {() => void} onclick */
const iconButton = (name, label, onclick) =>
  h("button.plain", { class: name, type: "button", title: label, "aria-label": label, onclick }, icon(name));

/** @param {Site} site @param {Navigation} navigation @param {string} current */
function sidebar(site, navigation, current) {
  const { groups, name, selected = current } = navigation;
  const item = (/** @type {Section} */ section) =>
    h(
      "a",
      {
        key: section.name,
        href: section.href,
        "data-key": section.key,
        "aria-current": section.name === selected && "page",
      },
      icon(section.icon),
      section.label,
    );
  const fold = (/** @type {Section[]} */ unused) =>
    unused.length > 0 &&
    h(
      "details",
      { open: unused.some((section) => section.name === selected) },
      // On a phone, a click that reaches the sidebar closes the menu.
      h("summary", { onclick: (/** @type {Event} */ event) => event.stopPropagation() }, icon("chevron"), `${unused.length} unused`),
      unused.map(item),
    );
  // A group and its links have their own elements, so that the elements below keep the focus when a section appears.
  const group = (/** @type {[string, Section[]]} */ [title, sections]) =>
    h(
      "div",
      h("h2", title),
      h("div", sections.map((section) => !section.isUnused && item(section))),
      fold(sections.filter((section) => section.isUnused)),
    );
  return h(
    "aside.sidebar",
    { class: menuOpen && "open", onclick: () => setMenu(false) },
    h("div.brand", h("img", { src: `${ROOT}icon.svg`, alt: "" }), h("div", h("strong", site.brand), h("small", name))),
    h("nav", { "aria-label": "Sections" }, groups.map(group)),
  );
}

/** @param {View} view @param {Navigation} navigation */
function topBar(view, { search }) {
  const stale = staleness();
  const crumbs = (view.parents ?? []).map(([label, target]) => [h("a", { href: target }, label), icon("chevron")]);
  return h(
    "div.top",
    h(
      "header.topbar",
      iconButton("menu", "Menu", () => setMenu(!menuOpen)),
      h("nav.crumbs", { "aria-label": "Breadcrumbs" }, crumbs, h("span", view.title)),
      search &&
        h(
          "a.button.small",
          { href: search, "data-search": true, "aria-label": "Search" },
          icon("search"),
          h("span.wide", "Search"),
        ),
      h("span.badge", { class: stale ? "warn" : "good" }, stale ? "stale" : "live"),
      iconButton("help", "Keyboard shortcuts", showShortcuts),
      iconButton("theme", "Switch theme", toggleTheme),
    ),
    stale &&
      h(
        "div.banner",
        { role: "alert" },
        icon("alert"),
        h(
          "span",
          h("strong", "This data is stale. "),
          `${sentence(stale.reason)} Last update: ${relative(stale.since / 1000)}. Retrying…`,
        ),
      ),
  );
}

/** @param {Site} site */
export function start(site) {
  let shownPath = "";
  run(() => {
    const { segments } = route();
    const [name = site.home, ...rest] = segments;
    const path = segments.join("/");
    /** @type {View} */
    const view = Object.hasOwn(site.routes, name)
      ? site.routes[name](...rest)
      : { title: "Not found", content: empty("There is no such page", h("a", { href: "#/" }, "Go to the start page")) };
    document.title = `${view.title} · ${site.brand}`;
    const heading = h(
      "header.heading",
      h("div", h("div.title", h("h1", view.title), view.status), view.subtitle ? h("div.subtitle", view.subtitle) : null),
      h("div.tools", view.actions),
    );
    const navigation = site.navigation();
    patch(document.body, [
      h("button.skip", { type: "button", onclick: () => document.querySelector("main")?.focus() }, "Skip to content"),
      sidebar(site, navigation, name),
      menuOpen && h("div.backdrop", { onclick: () => setMenu(false) }),
      h("div.frame", topBar(view, navigation), h("main.stack", { key: path, tabindex: -1 }, heading, view.content)),
      overlays(),
    ]);
    if (path !== shownPath) scrollTo(0, 0);
    shownPath = path;
    subscribe();
  });
}
