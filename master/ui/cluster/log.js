// Shows a file as text and follows its end. The server pushes the file's size, and the page fetches what is new.

import { messageOf, request, withQuery } from "../lib/api.js";
import { local, redraw } from "../lib/app.js";
import { h } from "../lib/dom.js";
import { bytes } from "../lib/format.js";
import { icon } from "../lib/icons.js";
import { live } from "../lib/live.js";
import { hrefWith, route, setQuery } from "../lib/router.js";
import { button, loaded, muted } from "../lib/widgets.js";

/** @typedef {import("../lib/dom.js").Child} Child */
/** @typedef {{ start: number, end?: number }} Span A range of bytes. Without `end`, it grows with the file. */

const CHUNK_BYTES = 64 << 10;
/** The page holds at most this much of a file. */
const WINDOW_BYTES = 16 * CHUNK_BYTES;
const RETRY_MS = 2000;

// eslint-disable-next-line no-control-regex -- terminal escape sequences start with a control character
const ESCAPES = /\u001b\[[0-9;?]*[A-Za-z]/g;

/** @param {string} server @param {string} path */
export const downloadHref = (server, path) => withQuery(`${server}/files/download`, { path });

/** A contiguous part of a file. */
class FileWindow {
  /** @type {{ start: number, end: number, text: string }[]} */
  chunks = [];
  following = true;
  busy = false;
  error = "";
  retryAt = 0;
  /** The size at the last read that made no progress, which happens inside a multi-byte character. */
  stalledAt = -1;

  /** @param {string} url @param {number} first The offset before which nothing is shown. */
  constructor(url, first) {
    this.url = url;
    this.first = first;
  }

  get start() {
    return this.chunks[0]?.start ?? this.first;
  }

  get end() {
    return this.chunks.at(-1)?.end ?? this.first;
  }

  /** Without terminal escape sequences. */
  get text() {
    return this.chunks
      .map((chunk) => chunk.text)
      .join("")
      .replace(ESCAPES, "");
  }

  /** @param {number} offset @param {number} length
   * @param {(chunk: { start: number, end: number, text: string }) => void} add */
  async read(offset, length, add) {
    if (this.busy || Date.now() < this.retryAt) return;
    this.busy = true;
    try {
      const { data } = await request("GET", withQuery(this.url, { offset, length }));
      const end = data.next_offset ?? data.offset + new TextEncoder().encode(data.data).length;
      add({ start: data.offset, end, text: data.data });
      this.error = "";
    } catch (error) {
      [this.error, this.retryAt] = [messageOf(error), Date.now() + RETRY_MS];
    }
    this.busy = false;
    redraw();
  }

  /** Reads towards the end. It starts over if the file shrank or the page fell far behind.
   * @param {number} size */
  advance(size) {
    if (!this.following || size === this.end || size === this.stalledAt) return;
    const continues = this.chunks.length > 0 && size > this.end && size - this.end < WINDOW_BYTES;
    const offset = continues ? this.end : Math.max(this.first, size - CHUNK_BYTES);
    void this.read(offset, size - offset, (chunk) => {
      if (chunk.end <= offset) this.stalledAt = size;
      this.chunks = continues && chunk.start <= offset ? [...this.chunks, chunk] : [chunk];
      while (this.end - this.start > WINDOW_BYTES) this.chunks.shift();
    });
  }

  readOlder() {
    const offset = Math.max(this.first, this.start - CHUNK_BYTES);
    this.following = false;
    void this.read(offset, this.start - offset, (chunk) => {
      // A rotation has dropped the older output, so this chunk is not the one asked for.
      if (chunk.start > offset) this.first = Math.min(chunk.start, this.start);
      else this.chunks.unshift(chunk);
      while (this.end - this.start > WINDOW_BYTES) this.chunks.pop();
    });
  }
}

/** The last lines of a growing file. There are none while the file is missing or cannot be read.
 * @param {string} server The prefix of `/files`. @param {string} path @param {number} count */
export function lastLines(server, path, count) {
  const url = withQuery(`${server}/files/read`, { path });
  const size = live(url).data?.offset;
  if (size === undefined) return [];
  const file = local(`last lines ${url}`, () => new FileWindow(url, 0));
  file.advance(size);
  return file.text.split("\n").filter(Boolean).slice(-count);
}

/** @param {string} server The prefix of `/files`. @param {string} path @returns {number | undefined} */
export const fileSize = (server, path) => live(withQuery(`${server}/files/read`, { path })).data?.offset;

/** Shows stdout or stderr, as the parameter `stream` selects. The default is stdout, unless only stderr has output.
 * @param {(stream: "stdout" | "stderr") => number | undefined} sizeOf
 * @param {(stream: "stdout" | "stderr", choices: Child) => Child} viewer */
export function streams(sizeOf, viewer) {
  const { stream: chosen } = route().query;
  const showsStderr = chosen ? chosen === "stderr" : sizeOf("stdout") === 0 && Boolean(sizeOf("stderr"));
  const selected = showsStderr ? "stderr" : "stdout";
  const choice = (/** @type {string} */ stream) =>
    h("a", { href: hrefWith({ stream }), "aria-current": stream === selected && "true" }, stream);
  return viewer(selected, h("div.segmented.verbatim", choice("stdout"), choice("stderr")));
}

/** @param {string} server The prefix of `/files`. @param {string} path @param {Child} [tools]
 * @param {Span} [span] The part of the file to show. */
export function logViewer(server, path, tools, span) {
  const url = withQuery(`${server}/files/read`, { path });
  const first = span?.start ?? 0;
  // A span that gets its end starts over, because the page may have read beyond that end.
  const file = local(`${url} ${first} ${span?.end}`, () => new FileWindow(url, first));
  const [size, { grep }] = [live(url), route().query];
  const last = Math.max(first, Math.min(size.data?.offset ?? 0, span?.end ?? Infinity));
  if (size.data) file.advance(last);
  const all = file.text;
  const text = grep
    ? all
        .split("\n")
        .filter((line) => line.toLowerCase().includes(grep.toLowerCase()))
        .join("\n")
    : all;

  const follow = (/** @type {boolean} */ on) => {
    file.following = on;
    redraw();
  };
  const onscroll = (/** @type {{ target: HTMLElement }} */ { target }) => {
    if (file.following && target.scrollHeight - target.scrollTop - target.clientHeight > 40) follow(false);
  };
  const updated = (/** @type {HTMLElement} */ element) => file.following && (element.scrollTop = element.scrollHeight);
  const oninput = (/** @type {{ target: HTMLInputElement }} */ { target }) => setQuery({ grep: target.value });
  const nothing = span ? "There is no output." : "This file is empty so far.";
  const props = { key: url, role: "log", "aria-label": "File content", tabindex: 0, onscroll, updated };
  return h(
    "section.card",
    h(
      "div.toolbar",
      tools,
      h(
        "label.search",
        icon("search"),
        h("input", { type: "search", placeholder: "Filter lines", "aria-label": "Filter lines", value: grep, oninput }),
      ),
      file.error && h("span.error", file.error),
      size.data &&
        h(
          "div.tools",
          muted(bytes(last - first)),
          file.start > file.first && button("Load older", () => file.readOlder(), "small"),
          button(file.following ? "Pause" : "Follow", () => follow(!file.following), "small"),
          !span &&
            h(
              "a.button.small",
              { href: downloadHref(server, path), download: path.split("/").at(-1) },
              icon("download"),
              "Download",
            ),
        ),
    ),
    loaded(size, () => h("pre.log", { ...props, "data-empty": grep ? "No loaded line matches." : nothing }, text)),
  );
}
