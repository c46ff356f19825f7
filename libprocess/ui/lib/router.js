// The URL's fragment holds the view: `#/tasks/ID?tab=logs`.

import { withQuery } from "./api.js";
import { redraw } from "./app.js";

/** @typedef {import("./api.js").Query} Query */

/** @param {string} segment */
function decode(segment) {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

export function route() {
  const [path, ...query] = location.hash.slice(1).split("?");
  return {
    segments: path.split("/").filter(Boolean).map(decode),
    /** @type {Record<string, string | undefined>} */
    query: Object.fromEntries(new URLSearchParams(query.join("?"))),
  };
}

/** @param {string[]} segments @param {Query} [query] */
export const href = (segments, query) => withQuery(`#/${segments.map(encodeURIComponent).join("/")}`, query);

/** The current view with changed parameters, on the first page of its list.
 * @param {Query} changes */
export function hrefWith(changes) {
  const { segments, query } = route();
  return href(segments, { ...query, offset: undefined, ...changes });
}

/** Changes parameters without an entry in the history.
 * @param {Query} changes */
export function setQuery(changes) {
  history.replaceState(null, "", hrefWith(changes));
  redraw();
}

/** The address of a view on another server. A server on this machine is reached by the name that this page uses.
 * @param {string} server `host:port` or a URL. @param {string} [fragment] */
export function onServer(server, fragment = "") {
  const url = URL.parse(server.includes("://") ? server : `${location.protocol}//${server}`);
  if (!url) return undefined;
  if (["127.0.0.1", "0.0.0.0"].includes(url.hostname) && location.hostname === "localhost") url.hostname = "localhost";
  url.hash = fragment || url.hash;
  return /^https?:$/.test(url.protocol) ? url.href : undefined;
}

addEventListener("hashchange", redraw);
