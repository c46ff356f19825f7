// A form that calls an actor with JSON. Its fields come from the OpenAPI document of the actor's node.

import { ApiError, messageOf, parseJson, prefixed, send } from "../lib/api.js";
import { local, redraw } from "../lib/app.js";
import { h } from "../lib/dom.js";
import { fields } from "../lib/fields.js";
import { snapshot } from "../lib/live.js";
import { button, card, empty, loaded, notice } from "../lib/widgets.js";
import { addressOf, relayPath } from "./common.js";

/** @typedef {import("../lib/api.js").Row} Row */
/** @typedef {import("../lib/fields.js").Field & { kind: string, isOptional: boolean }} Input */
/** @typedef {{ message: string, url: string, isKeyed: boolean, schema?: Row }} Operation */
/** @typedef {{ url: string, body?: string, idempotencyKey: string, firstSent: number }} Attempt */
/** @typedef {"localStorage" | "sessionStorage"} StorageName */

/**
 * @typedef {object} Draft The form of one message.
 * @property {Row} values As typed, so that no number is rounded.
 * @property {Map<string, string>} errors
 * @property {import("../lib/dom.js").Child} [outcome]
 * @property {boolean} [isBusy]
 * @property {boolean} [isLeft] The user has left the form, and so will not see the outcome.
 */

const STORAGE_KEY = "unresolved-calls";
const MAX_UNRESOLVED = 100;
/** How long a keyed actor keeps an idempotency key by default. */
const KEY_LIFETIME_MS = 24 * 60 * 60 * 1000;
const TAKES_EFFECT_ONCE = "If you send it again unchanged, it takes effect once.";

// A call to a keyed actor is unresolved until the user has seen its outcome. All tabs share those calls through `localStorage`.
// A tab also keeps its own, since it goes on offering to repeat a call that another tab has resolved.
let ownAttempts = storedAttempts("sessionStorage");

// This deletes the bodies of expired calls.
store("localStorage", storedAttempts("localStorage"));

addEventListener("storage", ({ key }) => {
  if (key === STORAGE_KEY) redraw();
});

/** @param {StorageName} storage @returns {Attempt[]} */
function storedAttempts(storage) {
  try {
    /** @type {Attempt[]} */
    const attempts = parseJson(window[storage].getItem(STORAGE_KEY) ?? "") ?? [];
    return attempts.filter(({ firstSent }) => Date.now() - firstSent < KEY_LIFETIME_MS);
  } catch {
    return [];
  }
}

/** @param {StorageName} storage @param {Attempt[]} attempts */
function store(storage, attempts) {
  try {
    window[storage].setItem(STORAGE_KEY, JSON.stringify(attempts.slice(-MAX_UNRESOLVED)));
  } catch {
    // Without storage, a tab knows only its own calls, and only until a reload.
  }
}

/** @param {Attempt[]} attempts @param {Attempt} attempt */
const without = (attempts, attempt) => attempts.filter((other) => other.idempotencyKey !== attempt.idempotencyKey);

/** @param {(attempts: Attempt[]) => Attempt[]} change */
function changeUnresolved(change) {
  ownAttempts = change(ownAttempts).slice(-MAX_UNRESOLVED);
  store("sessionStorage", ownAttempts);
  store("localStorage", change(storedAttempts("localStorage")));
}

/** The unresolved calls of all tabs to this URL, with this tab's first. @param {string} url */
function unresolvedCalls(url) {
  const ownKeys = new Set(ownAttempts.map((attempt) => attempt.idempotencyKey));
  const others = storedAttempts("localStorage").filter((attempt) => !ownKeys.has(attempt.idempotencyKey));
  return [...ownAttempts, ...others].filter((attempt) => attempt.url === url);
}

/** @param {Row} api @param {Row} schema @returns {Row} */
const resolve = (api, schema) => api.components?.schemas?.[schema.$ref?.split("/").at(-1)] ?? schema;

/** @param {Row} api @param {string} base @param {string} actor @returns {Operation[]} */
const operationsOf = (api, base, actor) =>
  Object.entries(api.paths ?? {}).flatMap(([path, { post }]) => {
    const [name] = post.tags;
    const isKeyed = path.includes("/{key}/");
    if (isKeyed ? !actor.startsWith(`${name}/`) : actor !== name) return [];
    // The document is the program's, so its paths are not used: `..` would lead to the server's other routes.
    const segments = [...name.split("/"), post.summary];
    if (segments.includes("..")) return [];
    const query = isKeyed ? `?key=${encodeURIComponent(actor.slice(name.length + 1))}` : "";
    const url = `${base}/${segments.map(encodeURIComponent).join("/")}${query}`;
    const schema = post.requestBody?.content["application/json"].schema;
    return [{ message: post.summary, url, isKeyed, schema: schema && resolve(api, schema) }];
  });

/** @param {Row} api @param {string} label @param {Row} schema @param {number} index @param {boolean} isOptional
 * @returns {Input} */
function inputFor(api, label, schema, index, isOptional) {
  const isOption = schema.anyOf?.length === 2 && schema.anyOf[1].type === "null";
  const { type, enum: choices } = resolve(api, isOption ? schema.anyOf[0] : schema);
  const kind = ["string", "integer", "number", "boolean"].includes(type) ? type : "JSON";
  const input = { path: String(index), label, kind, isOptional, hint: isOptional ? `${kind}, optional` : kind };
  if (kind === "JSON") return { ...input, type: "lines", hint: type ? `${input.hint} (${type})` : input.hint };
  if (kind === "boolean") return isOptional ? { ...input, options: ["", "true", "false"] } : { ...input, type: "check" };
  return { ...input, options: choices && (isOptional ? ["", ...choices] : choices) };
}

/** @param {Row} api @param {Row | undefined} schema */
function inputsOf(api, schema) {
  if (!schema) return [];
  if (!schema.properties) return [inputFor(api, "Value", schema, 0, false)];
  return Object.entries(schema.properties).map(([name, field], index) =>
    inputFor(api, name, field, index, !schema.required?.includes(name)),
  );
}

/** The JSON text of an input. It is `undefined` for an empty optional one, and for an error, which goes to the draft.
 * @param {Input} input @param {Draft} draft */
function encode({ path, type, kind, options, isOptional }, { values, errors }) {
  if (type === "check") return String(Boolean(values[path]));
  const text = values[path] ?? options?.[0] ?? "";
  if (text === "" && isOptional) return undefined;
  if (kind === "string") return JSON.stringify(text);
  const isNumber = kind === "integer" || kind === "number";
  const value = parseJson(text);
  if (isNumber ? typeof value === "number" : value !== undefined) return text;
  errors.set(`/${path}`, isNumber ? "Enter a number." : "Enter valid JSON.");
  return undefined;
}

/** @param {Operation} operation @param {Input[]} inputs @param {Draft} draft @returns {string | undefined} */
function bodyOf({ schema }, inputs, draft) {
  const texts = inputs.map((input) => encode(input, draft));
  if (!schema?.properties) return texts[0];
  const members = inputs.flatMap(({ label }, index) => (texts[index] ? `${JSON.stringify(label)}:${texts[index]}` : []));
  return `{${members.join(",")}}`;
}

/** @param {unknown} error */
function mayHaveBeenHandled(error) {
  if (!(error instanceof ApiError)) return true;
  const isRefusal = error.status >= 400 && error.status < 500;
  return error.body.may_have_been_handled ?? !isRefusal;
}

/** @param {unknown} error */
const wasApplied = (error) => error instanceof ApiError && error.status === 409;

/** @param {unknown} error @param {boolean} isKeyed @param {boolean} mayBeHandled */
function failure(error, isKeyed, mayBeHandled) {
  const cause = h("p", messageOf(error));
  if (wasApplied(error)) return notice("warn", "The call was applied", cause);
  if (!mayBeHandled) return notice("bad", "The call was not handled", cause);
  const advice = isKeyed ? TAKES_EFFECT_ONCE : "Sending it again may repeat its effect.";
  return notice("warn", "The call may have been handled", [cause, h("p", advice)]);
}

/** @param {Operation} operation */
function unresolvedNotice({ url }) {
  const attempts = unresolvedCalls(url);
  const bodies = attempts.map(({ body }) => body && h("pre.code", { tabindex: 0 }, body));
  return attempts.length > 0 && notice("warn", "An earlier call may have been handled", [bodies, h("p", TAKES_EFFECT_ONCE)]);
}

/** @param {Operation} operation @param {string | undefined} body @param {Draft} draft */
async function call({ url, isKeyed }, body, draft) {
  const earlier = unresolvedCalls(url).find((attempt) => attempt.body === body);
  // `randomUUID` exists only with HTTPS or on localhost.
  const newKey = crypto.getRandomValues(new Uint32Array(4)).join("-");
  const attempt = earlier ?? { url, body, idempotencyKey: newKey, firstSent: Date.now() };
  if (isKeyed) changeUnresolved((attempts) => [...without(attempts, attempt), attempt]);
  const headers = new Headers({ "Content-Type": "application/json" });
  if (isKeyed) headers.set("Idempotency-Key", attempt.idempotencyKey);
  draft.isBusy = true;
  let isResolved = true;
  try {
    const reply = await (await send(url, { method: "POST", headers, body })).text();
    draft.outcome = notice("good", "Reply", h("pre.code", { tabindex: 0 }, reply));
  } catch (error) {
    // With the same idempotency key it is the same call, which an earlier attempt may have applied.
    const mayBeHandled = mayHaveBeenHandled(error) || Boolean(earlier);
    draft.outcome = failure(error, isKeyed, mayBeHandled);
    isResolved = wasApplied(error) || !mayBeHandled;
  }
  if (isKeyed && isResolved && !draft.isLeft) changeUnresolved((attempts) => without(attempts, attempt));
  draft.isBusy = false;
  redraw();
}

/** @param {Row} api @param {Operation[]} operations @param {() => void} [onCalled] */
function form(api, operations, onCalled) {
  /** @type {{ message?: string, drafts: Map<string, Draft> }} */
  const state = local(`call ${operations[0].url}`, () => {
    const drafts = new Map();
    return { drafts, dispose: () => drafts.forEach((draft) => (draft.isLeft = true)) };
  });
  const operation = operations.find(({ message }) => message === state.message) ?? operations[0];
  /** @type {Draft} */
  const draft = state.drafts.get(operation.message) ?? { values: {}, errors: new Map() };
  state.drafts.set(operation.message, draft);
  const inputs = inputsOf(api, operation.schema);
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    if (draft.isBusy) return;
    draft.errors.clear();
    draft.outcome = undefined;
    const body = bodyOf(operation, inputs, draft);
    if (draft.errors.size === 0) void call(operation, body, draft).then(onCalled);
    redraw();
  };
  return h(
    "form.padded.stack",
    { onsubmit },
    fields([{ path: "message", label: "Message", options: operations.map(({ message }) => message) }], state, new Map()),
    inputs.length > 0 && h("div", { key: draft }, fields(inputs, draft.values, draft.errors)),
    h("div", h("button.button.primary", { disabled: draft.isBusy }, "Send")),
    h("div.stack", { role: "status" }, draft.outcome ?? (!draft.isBusy && unresolvedNotice(operation))),
  );
}

/** @param {string} base The browser's path of the calls. @param {string} actor A name, or `TYPE/KEY`.
 * @param {() => void} [onCalled] */
export function callCard(base, actor, onCalled) {
  const entry = snapshot(`${base}/openapi.json`);
  const advice = ["Enable it in the program with ", h("code", "node.accept_json"), " or ", h("code", "Keyed::accept_json"), "."];
  const noJson = empty("This actor does not accept JSON", advice);
  const content = (/** @type {Row} */ api) => {
    const operations = operationsOf(api, base, actor);
    return operations.length > 0 ? form(api, operations, onCalled) : noJson;
  };
  const retry = entry.error && button("Check again", entry.reload, "small");
  return card("Call", entry.error?.status === 404 ? noJson : loaded(entry, content), retry);
}

/** The master relays calls to the nodes of tasks. Any other node takes them only from its own page.
 * @param {string} node @param {string} actor */
export function callTab(node, actor) {
  if (relayPath(node)) return callCard(`/call/${encodeURIComponent(addressOf(node))}`, actor);
  const elsewhere = empty("This actor is on another node", `To call it, open /inspect/ui at ${addressOf(node)}.`);
  return loaded(snapshot(prefixed("/inspect/top?limit=1")), (own) =>
    own.node.address === node ? callCard(prefixed("/call"), actor) : card("Call", elsewhere),
  );
}
