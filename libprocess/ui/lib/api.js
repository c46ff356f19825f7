// Single requests to this page's server.

/** @typedef {Record<string, any>} Row An object from an API. */
/** @typedef {Record<string, string | number | boolean | null | undefined>} Query */

/** The path below which a proxy serves this page's server. It is empty without a proxy. */
export const PREFIX = new URL("..", import.meta.url).pathname.replace(/(\/inspect)?\/ui\/$/, "");

/** The browser's path for a path of this page's server.
 * @param {string} path */
export const prefixed = (path) => (path.startsWith(`${PREFIX}/`) ? path : PREFIX + path);

export class ApiError extends Error {
  /** @param {number} status @param {string} text The response's body. */
  constructor(status, text) {
    const body = parseJson(text);
    super(body?.message ?? (text.trim() || `The server responded with status ${status}.`));
    this.status = status;
    /** @type {Row} */
    this.body = body ?? {};
  }
}

/** @param {string} text @returns {any} `undefined` for invalid JSON. */
export function parseJson(text) {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** Keeps an integer above 2^53 as an object that `JSON.stringify` writes unchanged. Browsers without `rawJSON` round it.
 * @param {string} text @returns {any} */
export function parseExactJson(text) {
  const { rawJSON } = /** @type {any} */ (JSON);
  /** @type {(name: string, value: any, context?: any) => any} */
  const keep = (_, value, context) => (typeof value === "number" && Math.abs(value) >= 2 ** 53 ? rawJSON(context.source) : value);
  return JSON.parse(text, rawJSON && keep);
}

/** A list from an API, which may be absent.
 * @param {any} value @returns {Row[]} */
export const list = (value) => (Array.isArray(value) ? value : []);

/** Appends the parameters that have a value.
 * @param {string} path @param {Query} [query] */
export function withQuery(path, query = {}) {
  const pairs = Object.entries(query).filter(([, value]) => value !== undefined && value !== null && value !== "");
  const text = pairs.map(([name, value]) => `${name}=${encodeURIComponent(String(value))}`).join("&");
  return text ? `${path}${path.includes("?") ? "&" : "?"}${text}` : path;
}

/** Like `fetch`, but a failure or an error status throws an `ApiError`.
 * @param {string} path The browser's path. @param {RequestInit} init */
export async function send(path, init) {
  const response = await fetch(path, init).catch(() => {
    throw new ApiError(0, "The server is unreachable.");
  });
  if (!response.ok) throw new ApiError(response.status, await response.text());
  return response;
}

/** Sends JSON, and returns the response's JSON and headers.
 * @param {string} method @param {string} path @param {unknown} [body] */
export async function request(method, path, body) {
  const headers = { Accept: "application/json", "Content-Type": "application/json" };
  const response = await send(prefixed(path), {
    method,
    headers,
    body: body === undefined ? undefined : JSON.stringify(body),
  });
  return { data: parseJson(await response.text()), headers: response.headers };
}

/** Yields the lines of a streamed response, in the batches in which they arrive. With a `body`, it sends a POST.
 * @param {string} path The browser's path. @param {AbortSignal} signal @param {Row} [body] */
export async function* lines(path, signal, body) {
  const post = body && { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) };
  const response = await send(path, { signal, cache: "no-store", ...post });
  const reader = /** @type {ReadableStream} */ (response.body).pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const batch = (rest + chunk.value).split("\n");
    rest = batch.pop() ?? "";
    yield batch;
  }
}

/** @param {unknown} error */
export const messageOf = (error) => (error instanceof Error ? error.message : String(error));
