// The newest items of a key's stream, followed live. Reading a stream wakes no actor.

import { messageOf, parseExactJson, send } from "../lib/api.js";
import { local, redraw } from "../lib/app.js";
import { h } from "../lib/dom.js";
import { plural } from "../lib/format.js";
import { card, empty, loaded, muted, notice } from "../lib/widgets.js";

/** @typedef {"trimmed" | "reset"} Gap */
/** @typedef {{ gap: Gap | null, items: { number: number, item: unknown }[], after: number, is_at_end: boolean }} Page */

const SHOWN_MAX = 100;
const NEWEST = `last=${SHOWN_MAX}`;
/** Between two requests, so that a busy stream does not keep the master busy too. */
const PAUSE_MS = 200;
const RETRY_MS = 1000;
/** An instance replies within five seconds, unless it is frozen or cut off. */
const TIMEOUT_MS = 10_000;

const GAPS = {
  trimmed: "Some items were trimmed before they could be shown",
  reset: "The stream was deleted or restored, so its earlier items are no longer shown",
};

/** @param {number} milliseconds */
const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

class Follower {
  /** @type {{ number: number, text: string }[] | undefined} Undefined until the first page arrives. */
  lines;
  /** @type {Gap | undefined} The latest one. */
  gap;
  /** @type {string | undefined} Why the latest request has failed. */
  failure;
  isScrolledToEnd = true;
  #abort = new AbortController();
  #position = NEWEST;
  /** The items that have arrived since a page last reached the end of the stream. */
  #backlog = 0;

  /** @param {() => string} url */
  constructor(url) {
    this.url = url;
    void this.#follow();
  }

  dispose() {
    this.#abort.abort();
  }

  async #follow() {
    while (!this.#abort.signal.aborted) {
      if (document.hidden) {
        await sleep(RETRY_MS);
        continue;
      }
      try {
        const signal = AbortSignal.any([this.#abort.signal, AbortSignal.timeout(TIMEOUT_MS)]);
        const response = await send(`${this.url()}&${this.#position}`, { signal, cache: "no-store" });
        this.#receive(parseExactJson(await response.text()));
        this.failure = undefined;
      } catch (error) {
        this.failure = messageOf(error);
      }
      redraw();
      await sleep(this.failure === undefined ? PAUSE_MS : RETRY_MS);
    }
  }

  /** @param {Page} page */
  #receive({ gap, items, after, is_at_end: isAtEnd }) {
    const continues = this.#position !== NEWEST && gap !== "reset";
    const earlier = continues ? (this.lines ?? []) : [];
    const added = items.map(({ number, item }) => ({ number, text: JSON.stringify(item) }));
    this.lines = [...earlier, ...added].slice(-SHOWN_MAX);
    this.gap = gap ?? this.gap;

    this.#backlog = isAtEnd ? 0 : this.#backlog + items.length;
    if (this.#backlog < SHOWN_MAX) {
      this.#position = `after=${after}&wait=true`;
    } else {
      // The stream grows faster than this page reads it, or a reset has moved the position to the start of a long stream.
      this.#position = NEWEST;
      this.#backlog = 0;
    }
  }
}

/** Keeps the newest item in view, unless the user has scrolled up.
 * @param {Follower} follower */
function itemList(follower) {
  const { lines = [] } = follower;
  if (lines.length === 0) return empty("No items", "New ones appear here.");
  const onscroll = (/** @type {{ target: HTMLElement }} */ { target }) => {
    follower.isScrolledToEnd = target.scrollHeight - target.scrollTop - target.clientHeight < 2;
  };
  const updated = (/** @type {HTMLElement} */ element) => {
    if (follower.isScrolledToEnd) element.scrollTop = element.scrollHeight;
  };
  const rows = lines.map(({ number, text }) => h("div", muted(number), "  ", text));
  return h("pre.code", { tabindex: 0, onscroll, updated }, rows);
}

/** Follows the stream for as long as the page shows this card.
 * @param {import("./keys.js").Service} service @param {string} type @param {string} key */
export function streamCard(service, type, key) {
  const path = `/inspect/keys/${encodeURIComponent(type)}/stream?key=${encodeURIComponent(key)}`;
  const url = () => service.node() + path;
  const follower = local(`stream ${service.name} ${path}`, () => new Follower(url));
  // The instances may have changed since the follower began.
  follower.url = url;

  const { lines, gap, failure } = follower;
  const content = [
    failure !== undefined && h("div.padded", notice("warn", "Cannot read the stream; trying again", h("p", failure))),
    gap && h("div.padded", notice("warn", GAPS[gap])),
    loaded({ data: lines }, () => itemList(follower)),
  ];
  const count = lines && (lines.length < SHOWN_MAX ? plural(lines.length, "item") : `The newest ${SHOWN_MAX}`);
  return card("Stream", content, muted(count));
}
