// Live data. All paths that a render asks for share one event stream from /inspect/watch.

import { ApiError, lines, messageOf, parseExactJson, parseJson, prefixed, send } from "./api.js";
import { local, redraw } from "./app.js";

/**
 * @typedef {object} Entry
 * @property {any} [data] The last successful response. It stays while the server fails.
 * @property {ApiError} [error]
 * @property {string} [location] The target of a redirect.
 * @property {number} [staleSince] When `data` stopped being current.
 */

/** The server sends a heartbeat every two seconds. */
const SILENCE_MS = 7000;
const RETRY_MS = 1000;
/** The server reports a read as timed out after this long. */
const READ_TIMEOUT_MS = 8000;

/** @type {Map<string, Entry>} */
const entries = new Map();
/** @type {Set<string>} */
const wanted = new Set();
/** @type {{ key: string, abort: AbortController, active: number } | undefined} */
let stream;
/** @type {string | undefined} */
let failure;
let heard = Date.now();
let retryAt = 0;

/** The current response of a GET. The page is drawn again when it changes.
 * @param {string} path @returns {Entry} */
export const live = (path) => liveOnOrigin(prefixed(path));

/** Like `live`, but behind a proxy, the path is the proxy's own.
 * @param {string} path @returns {Entry} */
export function liveOnOrigin(path) {
  wanted.add(path);
  return entries.get(path) ?? {};
}

/** The response of a GET that is sent once while the page shows it, and again by `reload`.
 * @param {string} path The browser's path. @param {() => string} [prefix] Goes before the path, and may differ each time. */
export function snapshot(path, prefix = () => "") {
  const state = local(`snapshot ${path}`, () => ({ entry: /** @type {Entry} */ ({}), requests: 0 }));
  const reload = async () => {
    const own = ++state.requests;
    const entry = await send(prefix() + path, { cache: "no-store" })
      .then(async (response) => ({ data: parseExactJson(await response.text()) }))
      .catch((error) => ({ error: error instanceof ApiError ? error : new ApiError(0, messageOf(error)) }));
    if (own === state.requests) state.entry = entry;
    redraw();
  };
  if (state.requests === 0) void reload();
  return { ...state.entry, reload };
}

/** Makes the stream carry the paths that the last render used. A hidden tab gives up its connection. */
export function subscribe() {
  const paths = document.hidden ? [] : [...wanted].sort();
  for (const path of entries.keys()) if (!wanted.has(path)) entries.delete(path);
  wanted.clear();
  if (stream && Date.now() - stream.active > SILENCE_MS) failure = "The server is not responding.";
  else if (stream?.key === paths.join("\n")) return;
  stream?.abort.abort();
  stream = undefined;
  if (paths.length > 0 && Date.now() >= retryAt) void follow(paths);
}

/** Reads everything again now, after a change. */
export function refresh() {
  if (stream) stream.key = "";
  redraw();
}

/** Yields the events for these paths in batches. A heartbeat is an empty batch.
 * @param {string[]} paths @param {AbortSignal} signal */
async function* watch(paths, signal) {
  const query = paths.map((path) => `path=${encodeURIComponent(path)}`).join("&");
  for await (const batch of lines(`/inspect/watch?${query}`, signal)) {
    yield batch.filter((line) => line.startsWith("data: ")).map((line) => JSON.parse(line.slice(6)));
  }
}

/** Reads up to 16 paths over one connection, apart from the page's stream. A path that fails has no data.
 * @param {string[]} paths The browser's paths. @returns {Promise<Map<string, any>>} */
export async function readOnce(paths) {
  const responses = new Map();
  if (paths.length === 0) return responses;
  const abort = new AbortController();
  const signal = AbortSignal.any([abort.signal, AbortSignal.timeout(2 * READ_TIMEOUT_MS)]);
  for await (const events of watch(paths, signal)) {
    for (const { index, status, body } of events) responses.set(paths[index], status < 300 ? parseJson(body) : undefined);
    if (responses.size === paths.length) break;
  }
  abort.abort();
  return responses;
}

/** @param {string[]} paths */
async function follow(paths) {
  const own = (stream = { key: paths.join("\n"), abort: new AbortController(), active: Date.now() });
  let reason = "The connection to the server was lost.";
  try {
    for await (const events of watch(paths, own.abort.signal)) {
      events.forEach((event) => receive(paths[event.index], event));
      if (events.length > 0 || failure) redraw();
      heard = own.active = Date.now();
      failure = undefined;
    }
  } catch (error) {
    if (error instanceof ApiError) reason = error.message;
  }
  if (own.abort.signal.aborted) return;
  [stream, failure, retryAt] = [undefined, reason, Date.now() + RETRY_MS];
  redraw();
}

/** @param {string} path @param {{ status: number, body: string, location?: string }} event */
function receive(path, { status, body, location }) {
  const { data, staleSince = Date.now() - (status === 504 ? READ_TIMEOUT_MS : 0) } = entries.get(path) ?? {};
  if (status < 300) entries.set(path, { data: parseJson(body) });
  else if (status >= 400 && status < 500) entries.set(path, { error: new ApiError(status, body) });
  else entries.set(path, { data, staleSince, location, error: new ApiError(status, body) });
}

/** Why and since when the page shows old data, if it does.
 * @returns {{ since: number, reason: string, disconnected: boolean } | undefined} */
export function staleness() {
  if (failure) return { since: heard, reason: failure, disconnected: true };
  for (const { data, staleSince, error } of entries.values()) {
    if (data !== undefined && staleSince && error) return { since: staleSince, reason: error.message, disconnected: false };
  }
  return undefined;
}

document.addEventListener("visibilitychange", redraw);
