// The data of a service's keyed actors. Reading a key wakes its actor, so only its stream is read again by itself.

import { callCard } from "../actors/call.js";
import { list, send, withQuery } from "../lib/api.js";
import { local } from "../lib/app.js";
import { openDialog, perform } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { bytes, number, plural } from "../lib/format.js";
import { liveOnOrigin, snapshot } from "../lib/live.js";
import { href, route } from "../lib/router.js";
import { table } from "../lib/table.js";
import { badge, button, card, empty, json, link, loaded, mono, muted, notice, time } from "../lib/widgets.js";
import { TASK_NODES } from "../task-nodes.js";
import { streamCard } from "./stream.js";

/** @typedef {import("../lib/api.js").Row} Row */
/** @typedef {Record<string, string | undefined>} Parameters */
/** @typedef {{ name: string, node: () => string }} Service `node` returns the path of one of its instances. */

const PAGE_SIZE = 50;
/** For the events of a key, and for each list of its messages. */
const SHOWN_MAX = 100;
/** The server pages only forward, so Previous needs the starts of earlier pages. */
const EARLIER_PAGES_MAX = 100;

/** Unlike `withQuery`, it keeps empty values, because the empty string is a key.
 * @param {Parameters} parameters */
const queryOf = (parameters) =>
  Object.entries(parameters)
    .flatMap(([name, value]) => (value === undefined ? [] : `${encodeURIComponent(name)}=${encodeURIComponent(value)}`))
    .join("&");

/** @param {Parameters} changes */
const keysHref = (changes) => `${href(route().segments)}?${queryOf({ ...route().query, ...changes })}`;

/** @param {Service} service @param {string} path */
const inspect = (service, path) => snapshot(`/inspect/keys${path}`, service.node);

/** @param {string} key */
const keyName = (key) => (key === "" ? "(empty key)" : key);

/** @param {string[]} types @param {string} type */
function toolbar(types, type) {
  const choice = (/** @type {string} */ name) => {
    const target = keysHref({ type: name, prefix: undefined, after: undefined });
    return h("a", { href: target, "aria-current": name === type && "true" }, name);
  };
  const onsubmit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const text = String(new FormData(/** @type {HTMLFormElement} */ (event.target)).get("text"));
    const opens = event.submitter?.getAttribute("name") === "open";
    location.hash = keysHref(opens ? { type, key: text } : { prefix: text || undefined, after: undefined });
  };
  const { prefix = "" } = route().query;
  const updated = (/** @type {HTMLInputElement} */ input) => (input.defaultValue = prefix);
  return h(
    "form.toolbar",
    { onsubmit },
    h("div.segmented.verbatim", types.map(choice)),
    h("input", { key: prefix, name: "text", placeholder: "Key or prefix", "aria-label": "Key or prefix", updated }),
    h("button.button", "Filter"),
    h("button.button", { name: "open" }, "Open key"),
  );
}

/** @param {Row} page @param {Map<string, string | undefined>} previous By the start of a page. @param {() => void} reload */
function pager({ keys, next }, previous, reload) {
  const { after } = route().query;
  const step = (/** @type {string} */ label, /** @type {string | undefined} */ to, /** @type {boolean} */ isEnabled) =>
    h("a.button.small", isEnabled ? { href: keysHref({ after: to }) } : { "aria-disabled": "true" }, label);
  if (next !== null) previous.set(next, after);
  if (previous.size > EARLIER_PAGES_MAX) previous.delete([...previous.keys()][0]);
  return h(
    "footer.pager",
    muted(plural(keys.length, "key")),
    button("Refresh", reload, "small"),
    step("First", undefined, after !== undefined),
    step("Previous", previous.get(after ?? ""), after !== undefined && previous.has(after)),
    step("Next", next ?? undefined, next !== null),
  );
}

/** @param {Service} service @param {string} type @param {Map<string, string | undefined>} previous */
function keyList(service, type, previous) {
  const { prefix, after } = route().query;
  const entry = inspect(service, `/${encodeURIComponent(type)}?${queryOf({ prefix, after, limit: String(PAGE_SIZE) })}`);
  const state = (/** @type {Row} */ row) =>
    h("span.tags", row.is_awake ? badge("awake", "good") : badge("asleep"), row.is_parked && badge("parked", "bad"));
  /** @type {import("../lib/table.js").Column[]} */
  const columns = [
    { title: "Key", class: "text", cell: ({ key }) => link(keysHref({ type, key }), keyName(key)) },
    { title: "State", cell: state },
    { title: "Size", class: "number", cell: (row) => bytes(row.bytes) },
    { title: "Reminders", class: "number wide", cell: (row) => number(row.reminders) },
    { title: "Stored messages", class: "number wide", cell: (row) => number(row.stored_messages) },
  ];
  const none = (/** @type {Row} */ { next }) =>
    empty("No keys on this page", next === null ? "A key is listed once it has data. Open key takes any name." : "More may follow.");
  return [
    loaded(entry, (page) => (page.keys.length > 0 ? table(columns, page.keys) : none(page))),
    pager(entry.data ?? { keys: [], next: null }, previous, entry.reload),
  ];
}

/**
 * @param {string} title @param {Row[]} rows @param {import("../lib/table.js").Column[]} columns Those around the message.
 * @param {number} total Also counts the messages that the instance has left out.
 */
function messageCard(title, rows, [first, ...rest], total = rows.length) {
  const message = { title: "Message", class: "text", cell: (/** @type {Row} */ row) => mono(JSON.stringify(row.message)) };
  const shown = rows.slice(0, SHOWN_MAX);
  const cut = total > shown.length && muted(`The first ${shown.length} of ${number(total)}`);
  return rows.length > 0 && card(title, table([first, message, ...rest], shown), cut);
}

/** @param {unknown[]} events */
function eventCard(events) {
  const lines = events.slice(-SHOWN_MAX).map((event) => JSON.stringify(event));
  const count = events.length > SHOWN_MAX ? `The last ${SHOWN_MAX} of ${number(events.length)}` : plural(events.length, "event");
  return card("Events", events.length > 0 ? h("pre.code", { tabindex: 0 }, lines.join("\n")) : empty("No events"), muted(count));
}

/** @param {Row} data */
function stateOf({ state, state_error: error, events }) {
  if (error) return h("div.padded", notice("bad", "The state is not available", h("p", String(error))));
  if (state !== null) return json(state);
  if (events.length === 0) return empty("This key has no state yet", "Its actor has stored no events.");
  return empty("This actor reports no state", "Implement Actor::inspect to show it here.");
}

/** @param {Service} service @param {string} type @param {string} key */
function keyPage(service, type, key) {
  const name = `${type}/${keyName(key)}`;
  const entry = inspect(service, `/${encodeURIComponent(type)}?${queryOf({ key })}`);
  // It is null for a key without a stream, and absent for a type without streams.
  const hasStreams = entry.data?.stream !== undefined;
  const operate = async (/** @type {string} */ action, /** @type {string} */ done) => {
    const path = `${service.node()}/operate/keys/${encodeURIComponent(type)}/${action}?${queryOf({ key })}`;
    const { found } = await (await send(path, { method: "POST" }).finally(entry.reload)).json();
    return found ? done : `${name} has no ${action === "delete" ? "data" : "parked message"}.`;
  };
  const deleted = entry.data && !hasStreams ? "events and reminders" : "events, reminders and stream";
  const remove = () =>
    openDialog({
      title: `Delete ${name}?`,
      content: h("p", `Its ${deleted} are deleted for good. Its stored messages stay.`),
      confirm: "Delete key",
      danger: true,
      run: () => operate("delete", `Deleted ${name}.`),
    });
  const drop = () =>
    openDialog({
      title: `Drop the parked message of ${name}?`,
      content: h("p", "The message is never handled, and its sender is not told. The messages behind it go on."),
      confirm: "Drop message",
      danger: true,
      run: () => operate("drop", "Dropped the message."),
    });
  const retry = () => perform(() => operate("retry", "The message is tried again."));
  const parked = h("div.tools", badge("parked", "bad"), button("Retry", retry, "small"), button("Drop", drop, "small danger"));
  const tools = [
    h("a.button.small", { href: keysHref({ key: undefined }) }, "All keys"),
    button("Refresh", entry.reload, "small"),
    button("Delete", remove, "small danger"),
  ];
  const { events, reminders, inbox, outbox } = entry.data ?? {};
  return [
    card(["State of ", h("span.key", name)], loaded(entry, stateOf), tools),
    callCard(`/call/${encodeURIComponent(service.name)}`, `${type}/${key}`, entry.reload),
    hasStreams && streamCard(service, type, key),
    messageCard("Inbox", list(inbox), [
      { title: "From", class: "text", cell: (row) => row.from },
      { title: "Failures", class: "number wide", cell: (row) => number(row.failures) },
      { title: "", cell: (row) => row.is_parked && parked },
    ], entry.data?.inbox_length),
    messageCard("Outbox", list(outbox), [{ title: "To", class: "text", cell: (row) => row.to }]),
    messageCard("Reminders", list(reminders), [
      { title: "Name", class: "text", cell: (row) => row.name },
      { title: "Due", class: "number", cell: (row) => (typeof row.due_ms === "number" ? time(row.due_ms / 1000) : "never") },
    ]),
    events && eventCard(events),
  ];
}

/** For a page that the master serves.
 * @param {Row} stack @param {string} serviceName */
export function keyBrowser(stack, serviceName) {
  const name = `${stack.role}:${stack.name}.${serviceName}`;
  return loaded(liveOnOrigin(withQuery(TASK_NODES, { name })), ({ nodes }) => {
    if (nodes.length === 0) return card("Keys", empty("No instance is running", "The tab Instances shows why."));
    const ready = list(nodes).filter((node) => node.state === "ready");
    const candidates = ready.length > 0 ? ready : nodes;
    // Any instance answers for all keys. A lost one counts as ready for a while, so a retry must be able to reach another.
    const service = { name, node: () => `${TASK_NODES}/${candidates[Math.floor(Math.random() * candidates.length)].id}` };
    const entry = inspect(service, "");
    const types = entry.data?.types ?? [];
    if (types.length === 0) {
      const none = empty("The program has not started a keyed type yet");
      return card("Keys", loaded(entry, () => none), button("Refresh", entry.reload, "small"));
    }
    const { type = types[0], prefix, key } = route().query;
    const previous = local(`pages ${name} ${type} ${prefix}`, () => new Map());
    if (key !== undefined) return keyPage(service, type, key);
    return h("section.card", toolbar(types, type), keyList(service, type, previous));
  });
}
