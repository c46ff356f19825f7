// Form fields that edit members of a JSON document.

import { list } from "./api.js";
import { redraw } from "./app.js";
import { h } from "./dom.js";
import { icon } from "./icons.js";
import { button } from "./widgets.js";

/** @typedef {import("./api.js").Row} Row */

/**
 * @typedef {object} Field
 * @property {string} path The member, with slashes for nested members.
 * @property {string} label
 * @property {"text" | "number" | "lines" | "check" | "list"} [type] `list` is an array of strings, separated by commas.
 * @property {string[]} [options] Makes it a select.
 * @property {Field[]} [each] Makes it an array of objects with these fields.
 * @property {Row} [blank] A new element of that array.
 * @property {string} [hint]
 * @property {string} [placeholder]
 * @property {boolean} [full] Takes the whole width.
 * @property {boolean} [readonly]
 * @property {(owner: Row) => boolean} [when]
 */

/** @param {Row} owner @param {string} path @returns {any} */
const read = (owner, path) => path.split("/").reduce((value, name) => value?.[name], owner);

/** Sets a member. `undefined` removes it, along with objects that become empty.
 * @param {Row} owner @param {string} path @param {unknown} value */
function write(owner, path, value) {
  const [name, ...rest] = path.split("/");
  if (rest.length > 0) write((owner[name] ??= {}), rest.join("/"), value);
  else owner[name] = value;
  if (rest.length > 0 ? Object.keys(owner[name]).length === 0 : value === undefined) delete owner[name];
  redraw();
}

/** @param {Field} field @param {HTMLInputElement} input */
function valueOf(field, input) {
  if (field.type === "check") return input.checked;
  if (input.value === "") return undefined;
  if (field.type === "list")
    return input.value
      .split(",")
      .map((item) => item.trim())
      .filter(Boolean);
  // Text that is no number goes to the server, which explains the mistake.
  return field.type === "number" && Number.isFinite(Number(input.value)) ? Number(input.value) : input.value;
}

/** @param {Field} field @param {Row} owner @param {Map<string, string>} errors @param {string} pointer */
function repeated(field, owner, errors, pointer) {
  const items = list(read(owner, field.path));
  const row = (/** @type {Row} */ item, /** @type {number} */ index) => {
    const onclick = () => write(owner, field.path, items.toSpliced(index, 1));
    return h(
      "div.repeated",
      { key: item },
      fields(field.each ?? [], item, errors, `${pointer}/${index}`),
      h("button.plain", { type: "button", "aria-label": `Remove ${field.label} ${index + 1}`, onclick }, icon("close")),
    );
  };
  const add = () => write(owner, field.path, [...items, structuredClone(field.blank ?? {})]);
  return h(
    "div.full.stack.tight",
    h("div.stack.tight", items.map(row)),
    h("div", button([icon("plus"), `Add ${field.label}`], add, "small")),
  );
}

/** @param {Field} field @param {Row} owner @param {string | undefined} error */
function single(field, owner, error) {
  const value = read(owner, field.path);
  const oninput = (/** @type {{ target: HTMLInputElement }} */ { target }) =>
    write(owner, field.path, valueOf(field, target));
  if (field.type === "check")
    return h("label.check", h("input", { type: "checkbox", checked: value, oninput }), field.label);
  const props = {
    value: Array.isArray(value) ? value.join(", ") : (value ?? field.options?.[0]),
    oninput,
    placeholder: field.placeholder,
    readonly: field.readonly,
    inputmode: field.type === "number" && "decimal",
    spellcheck: "false",
    autocapitalize: "off",
    "aria-label": field.label,
    "aria-invalid": error && "true",
  };
  // An input would turn line breaks into spaces, so text with several lines gets a text area.
  const hasLines = field.type === "lines" || (typeof value === "string" && value.includes("\n"));
  const onpaste = (/** @type {ClipboardEvent} */ event) => {
    const pasted = event.clipboardData?.getData("text") ?? "";
    if ((field.type ?? "text") !== "text" || field.readonly || !pasted.trim().includes("\n")) return;
    event.preventDefault();
    const { value: text, selectionStart, selectionEnd } = /** @type {HTMLInputElement} */ (event.target);
    write(owner, field.path, text.slice(0, selectionStart ?? 0) + pasted + text.slice(selectionEnd ?? 0));
  };
  const options = field.options && [...new Set([...field.options, props.value])].map((option) => h("option", option));
  const textControl = hasLines ? h("textarea.mono", props) : h("input", { ...props, onpaste });
  const control = options ? h("select", props, options) : textControl;
  return h(
    "label.field",
    { class: (field.full || hasLines) && "full" },
    h("span", field.label),
    control,
    error ? h("small.error", error) : field.hint && h("small", field.hint),
  );
}

/** @param {Field[]} all @param {Row} owner @param {Map<string, string>} errors By JSON pointer. @param {string} [prefix]
 * @returns {import("./dom.js").Child} */
export function fields(all, owner, errors, prefix = "") {
  return h(
    "div.fields",
    all.map((field) => {
      const pointer = `${prefix}/${field.path}`;
      if (field.when && !field.when(owner)) return null;
      return field.each ? repeated(field, owner, errors, pointer) : single(field, owner, errors.get(pointer));
    }),
  );
}
