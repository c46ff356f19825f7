// Numbers and times as text.

export const NONE = "–";

/** @param {number | null | undefined} value @param {number} [digits] */
export function number(value, digits = 2) {
  return typeof value === "number"
    ? value.toLocaleString("en-US", { maximumFractionDigits: digits, signDisplay: "negative" })
    : NONE;
}

/** @param {number | null | undefined} value */
export function bytes(value) {
  if (typeof value !== "number") return NONE;
  const power = Math.max(0, Math.min(4, Math.floor(Math.log2(value || 1) / 10)));
  return `${number(value / 1024 ** power, 1)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/** @param {number | null | undefined} value */
export const mebibytes = (value) => (typeof value !== "number" ? NONE : value ? bytes(value * 1024 * 1024) : "0");

/** @param {number} fraction */
export const percent = (fraction) =>
  Number.isFinite(fraction) ? `${number(fraction * 100, fraction < 0.1 ? 1 : 0)}%` : NONE;

/** @param {number | null | undefined} seconds */
export function duration(seconds) {
  if (typeof seconds !== "number") return NONE;
  if (seconds === 0) return "0 s";
  if (seconds < 0.001) return `${number(seconds * 1e6, 0)} µs`;
  if (seconds < 1) return `${number(seconds * 1000, seconds < 0.01 ? 1 : 0)} ms`;
  if (seconds < 60) return `${number(seconds, seconds < 10 ? 1 : 0)} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172800 ? `${number(seconds / 3600, 1)} h` : `${number(seconds / 86400, 0)} d`;
}

/** @param {number | string} time Seconds since the epoch, or ISO 8601. */
export const toDate = (time) => new Date(typeof time === "number" ? time * 1000 : time);

/** @param {number | string} time */
export function relative(time) {
  const seconds = Math.round((Date.now() - toDate(time).getTime()) / 1000);
  if (seconds === 0) return "now";
  return seconds > 0 ? `${duration(seconds)} ago` : `in ${duration(-seconds)}`;
}

/** @param {number | string} time */
export const absolute = (time) => toDate(time).toLocaleString(undefined, { dateStyle: "medium", timeStyle: "medium" });

/** @param {number | string} time */
export const clock = (time) => toDate(time).toLocaleTimeString(undefined, { hourCycle: "h23" });

/** @param {number} count @param {string} noun */
export const plural = (count, noun) => `${number(count)} ${noun}${count === 1 ? "" : "s"}`;

/** `TASK_GONE_BY_OPERATOR` becomes `gone by operator`.
 * @param {string} constant */
export const words = (constant) =>
  constant
    .replace(/^(TASK|REASON|SOURCE)_/, "")
    .replaceAll("_", " ")
    .toLowerCase();

/** @param {string} text */
export const sentence = (text) => text.charAt(0).toUpperCase() + text.slice(1).replace(/\.?$/, ".");
