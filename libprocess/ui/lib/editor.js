// Edits one JSON document, in a form or as text. Members that the form does not know are kept.

import { ApiError, list, messageOf } from "./api.js";
import { local, redraw } from "./app.js";
import { h } from "./dom.js";
import { fields } from "./fields.js";
import { notice } from "./widgets.js";

/** @typedef {import("./api.js").Row} Row */
/** @typedef {{ title: string, hint: string, fields: import("./fields.js").Field[] }} FormSection */

/**
 * @typedef {object} Editor
 * @property {Row} initial
 * @property {FormSection[]} sections
 * @property {(document: Row) => Row} toForm Converts a copy of the document to the shape that the fields edit.
 * @property {(model: Row) => Row} fromForm
 * @property {(document: Row) => Promise<void>} save
 * @property {string} confirm The label of the submit button.
 * @property {string} cancel The target of the cancel link.
 * @property {(document: Row) => boolean} [needsJson] Whether the form cannot show this document.
 */

/** Messages by JSON pointer. Marathon writes indexes as `(0)`, and Chronos puts the path into the message.
 * @param {unknown} error */
function errorsOf(error) {
  const details = error instanceof ApiError ? list(error.body.details) : [];
  const pointer = (/** @type {string} */ path) => path.replace(/\/?\((\d+)\)/g, "/$1");
  const errors = new Map(details.map((detail) => [pointer(detail.path), String(detail.errors.join("; "))]));
  const [, path, message] = /^(\/\S+): (.*)$/s.exec(messageOf(error)) ?? [];
  return path ? errors.set(pointer(path), message) : errors;
}

/** @param {string} text @returns {Row} */
function parseObject(text) {
  const value = JSON.parse(text.replace(/^\uFEFF/, ""));
  if (value?.constructor !== Object) throw new Error("The definition must be a JSON object.");
  return value;
}

/** @param {Editor} spec */
export function editor(spec) {
  const state = local(`editor ${spec.cancel}`, () => {
    const text = spec.needsJson?.(spec.initial) ? JSON.stringify(spec.initial, null, 2) : undefined;
    return {
      model: spec.toForm(structuredClone(spec.initial)),
      text,
      busy: false,
      error: /** @type {unknown} */ (undefined),
    };
  });
  const current = () => (state.text === undefined ? spec.fromForm(structuredClone(state.model)) : parseObject(state.text));
  const attempt = async (/** @type {() => unknown} */ action) => {
    [state.error, state.busy] = [undefined, true];
    redraw();
    try {
      await action();
    } catch (error) {
      state.error = error;
      scrollTo(0, 0);
    }
    state.busy = false;
    redraw();
  };
  const showJson = () => (state.text ??= JSON.stringify(current(), null, 2));
  const showForm = () => {
    if (spec.needsJson?.(current())) throw new Error("This definition can only be edited as JSON.");
    [state.model, state.text] = [spec.toForm(current()), undefined];
  };
  const mode = (/** @type {string} */ label, /** @type {boolean} */ on, /** @type {() => unknown} */ action) =>
    h("button", { type: "button", "aria-pressed": String(on), onclick: () => attempt(action) }, label);
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    void attempt(() => spec.save(current()));
  };
  const oninput = (/** @type {{ target: HTMLTextAreaElement }} */ { target }) => (state.text = target.value);
  const errors = state.error ? errorsOf(state.error) : new Map();
  const section = (/** @type {FormSection} */ { title, hint, fields: all }) =>
    h("section.form-section", h("div", h("h2", title), h("p.muted", hint)), fields(all, state.model, errors));
  return h(
    "form.stack",
    { onsubmit },
    h(
      "div.alerts",
      { role: "alert" },
      state.error
        ? notice(
            "bad",
            messageOf(state.error),
            h(
              "ul",
              [...errors].map(([path, text]) => h("li", h("code", path), ` ${text}`)),
            ),
          )
        : null,
    ),
    h(
      "div.card",
      h(
        "div.toolbar",
        h(
          "div.segmented",
          mode("Form", state.text === undefined, showForm),
          mode("JSON", state.text !== undefined, showJson),
        ),
      ),
      h(
        "div",
        state.text === undefined
          ? spec.sections.map(section)
          : h("textarea.json.mono", { value: state.text, oninput, spellcheck: "false", "aria-label": "JSON definition" }),
      ),
      h(
        "footer.submit",
        h("a.button", { href: spec.cancel }, "Cancel"),
        h("button.button.primary", { disabled: state.busy }, spec.confirm),
      ),
    ),
  );
}
