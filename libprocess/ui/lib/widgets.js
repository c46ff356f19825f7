// The parts that pages are made of.

import { toast } from "./dialog.js";
import { h } from "./dom.js";
import { NONE, absolute, relative, words } from "./format.js";
import { icon } from "./icons.js";
import { href, route } from "./router.js";

/** @typedef {import("./dom.js").Child} Child */
/** @typedef {"good" | "busy" | "warn" | "bad" | "idle"} Tone */

/** @type {Record<string, string[]>} */
const TONES = {
  good: ["active", "connected", "healthy", "leader", "running", "success"],
  busy: ["deploying", "killing", "queued", "scheduled", "staging", "starting"],
  warn: ["deactivated", "delayed", "drained", "draining", "inactive", "outdated", "recovered", "skipped", "waiting"],
  bad: [
    "actor stuck",
    "clock wrong",
    "disconnected",
    "disk failing",
    "disk full",
    "disk stalled",
    "down",
    "dropped",
    "error",
    "failed",
    "failure",
    "gone",
    "lost",
    "replicas differ",
    "storage failed",
    "stuck",
    "unhealthy",
    "unreachable",
  ],
};

/** @param {string} state */
export const toneOf = (state) => Object.keys(TONES).find((tone) => TONES[tone].includes(words(state))) ?? "idle";

/** @param {string} state @param {string} [tone] */
export const badge = (state, tone = toneOf(state)) => h("span.badge", { class: tone }, words(state));

/** @param {string | undefined} target @param {Child} text */
export const link = (target, text) => (target ? h("a", { href: target }, text) : text);

/** @param {Child} text */
export const mono = (text) => h("span.mono", text);

/** @param {Child} text */
export const muted = (text) => h("span.muted", text);

/** Two lines in a cell.
 * @param {Child} main @param {Child} detail */
export const stacked = (main, detail) => h("div.stacked", h("div", main), detail ? h("div.detail", detail) : null);

/** @param {string[]} texts */
export const tags = (texts) =>
  texts.length > 0 &&
  h(
    "span.tags",
    texts.map((text) => h("span.tag", text)),
  );

/** @param {number | string | null | undefined} value */
export const time = (value) => (value ? h("time", { title: absolute(value) }, relative(value)) : muted(NONE));

/** @param {Child} label @param {() => unknown} onclick @param {string} [style] `primary`, `danger` or `small`. */
export const button = (label, onclick, style) => h("button.button", { type: "button", class: style, onclick }, label);

/** @param {string} text */
export function copyable(text) {
  const onclick = () =>
    navigator.clipboard.writeText(text).then(
      () => toast("Copied."),
      () => toast("Copying failed.", "bad"),
    );
  const copy = h("button.plain", { type: "button", "aria-label": `Copy ${text}`, onclick }, icon("copy"));
  return h("span.copyable", mono(text), navigator.clipboard ? copy : null);
}

/** @param {Child} title @param {Child} content @param {Child} [tools] */
export const card = (title, content, tools) =>
  h("section.card", h("header", h("h2", title), h("div.tools", tools)), content);

/** Label and value pairs. Pairs without a value are left out.
 * @param {[string, Child][]} pairs */
export function facts(pairs) {
  const known = pairs.filter(([, value]) => value !== undefined && value !== null && value !== "" && value !== false);
  return h(
    "dl.facts",
    known.map(([label, value]) => h("div", h("dt", label), h("dd", value))),
  );
}

/** @param {string} label @param {Child} value @param {Child} detail @param {string} [target] */
export const stat = (label, value, detail, target) =>
  h(target ? "a.stat" : "div.stat", { href: target }, h("div.label", label), h("div.value", value), h("div.detail", detail));

/** @param {string} title @param {Child} [advice] */
export const empty = (title, advice) => h("div.empty", icon("empty"), h("h3", title), advice ? h("p", advice) : null);

/** @param {Tone} tone @param {Child} title @param {Child} [content] */
export const notice = (tone, title, content) =>
  h("div.notice", { class: tone }, icon(tone === "good" ? "check" : "alert"), h("div", h("strong", title), content));

/** @param {unknown} value */
export const json = (value) => h("pre.code", { tabindex: 0 }, JSON.stringify(value, null, 2));

/** A bar with segments, as fractions of `total`.
 * @param {number} total @param {[number, string, string][]} segments Amount, class and description. */
export function bar(total, segments) {
  const shown = segments.filter(([amount]) => amount > 0);
  const title = shown.map(([, , description]) => description).join(", ") || "none";
  const width = (/** @type {number} */ amount) => `${Math.min(100, (100 * amount) / (total || 1))}%`;
  const parts = shown.map(([amount, style]) => h("span", { class: style, style: { width: width(amount) } }));
  return h("div.bar", { role: "img", title, "aria-label": title }, parts);
}

/** @param {number} used @param {number} total @param {(value: number) => string} format */
export const meter = (used, total, format) =>
  h(
    "div.meter",
    h("div", format(used), muted(` / ${format(total)}`)),
    bar(total, [[used, used > total * 0.9 ? "warn" : "busy", `${format(used)} of ${format(total)}`]]),
  );

/** Shows `content` once the data is there, and until then the error or a placeholder.
 * @param {import("./live.js").Entry} entry @param {(data: any) => Child} content @returns {Child} */
export function loaded({ data, error }, content) {
  if (data !== undefined) return content(data);
  if (!error) return h("div.loading", { role: "status", "aria-label": "Loading" });
  const titles = /** @type {Record<number, string>} */ ({ 401: "Sign-in required", 403: "Access denied", 404: "Not found" });
  return h("div.empty.failed", icon("alert"), h("h3", titles[error.status] ?? "Not available"), h("p", error.message));
}

/** Tabs, selected by the parameter `tab`.
 * @param {[string, string, () => Child][]} all Name, label and content. @param {import("./api.js").Query} [kept] */
export function tabs(all, kept = {}) {
  const { segments, query } = route();
  const [selected, , content] = all.find(([name]) => name === query.tab) ?? all[0];
  const links = all.map(([name, label], index) => {
    const target = href(segments, { ...kept, tab: index > 0 ? name : undefined });
    return h("a", { href: target, "aria-current": name === selected && "page" }, label);
  });
  return [h("nav.tabs", { "aria-label": "Tabs" }, links), h("div.stack", { key: selected }, content())];
}

/** A row of choices for one parameter.
 * @param {[string, Child, boolean][]} choices Target, label and whether it is selected. */
export const segmented = (choices) =>
  h(
    "div.segmented",
    choices.map(([target, label, on]) => h("a", { href: target, "aria-current": on && "true" }, label)),
  );
