// Secrets. A value goes to the master and never comes back.

import { request } from "../lib/api.js";
import { input, openDialog } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { pagedTable } from "../lib/table.js";
import { button, empty, mono, time } from "../lib/widgets.js";
import { createButton } from "./common.js";

const VALUE_MAX = 64 * 1024;

/** A text area has LF for every line break, so a pasted text replaces its copy. A single line has no line break.
 * @param {string} typed @param {string} pasted */
function exactText(typed, pasted) {
  if (/^.*\n?$/.test(typed)) return typed.replace("\n", "");
  return pasted.replace(/\r\n?/g, "\n") === typed ? pasted : typed;
}

/** The value in base64.
 * @param {FormData} form @param {string} pasted */
async function valueOf(form, pasted) {
  const file = /** @type {File} */ (form.get("file"));
  const text = exactText(String(form.get("value")), pasted);
  if (Boolean(file.name) === Boolean(text)) throw new Error("Either type a value or choose a file.");
  const value = text ? new Blob([text]) : file;
  if (value.size > VALUE_MAX) throw new Error("The value exceeds 64 KiB. Split it into several secrets.");
  return btoa(Array.from(new Uint8Array(await value.arrayBuffer()), (byte) => String.fromCharCode(byte)).join(""));
}

/** @param {string} [name] The secret to replace. */
function put(name) {
  let pasted = "";
  const value = h("textarea.mono", {
    name: "value",
    style: { "-webkit-text-security": "disc" },
    autocomplete: "off",
    autocapitalize: "off",
    spellcheck: "false",
    onpaste: (/** @type {ClipboardEvent} */ event) => {
      pasted = event.clipboardData?.getData("text") ?? "";
    },
  });
  openDialog({
    title: name ? `Replace ${name}` : "New secret",
    content: [
      !name && input("Name", { name: "name", required: true, placeholder: "ROLE/NAME", autocapitalize: "off" }),
      h("label.field", h("span", "Value"), value),
      input("Or a file", { name: "file", type: "file" }),
      h("p.muted", "This replaces any value with the same name. Running tasks keep theirs until they restart."),
    ],
    confirm: "Store secret",
    run: async (form) => {
      const { data } = await request("POST", "/master/secrets/put", {
        name: name ?? form.get("name"),
        value: await valueOf(form, pasted),
      });
      return `Stored ${data.name}.`;
    },
  });
}

/** @param {string} name */
const remove = (name) =>
  openDialog({
    title: `Remove ${name}?`,
    content: h("p", "Tasks that name this secret can no longer be launched. It cannot be undone."),
    confirm: "Remove secret",
    danger: true,
    run: async () => {
      await request("POST", "/master/secrets/remove", { name });
      return `Removed ${name}.`;
    },
  });

/** @returns {import("../lib/shell.js").View} */
export const secrets = () => ({
  title: "Secrets",
  subtitle: "Tasks of a role, and of the roles below it, can use its secrets. Values are never shown.",
  actions: createButton("New secret", () => put()),
  content: pagedTable({
    path: "/master/ui/secrets",
    noun: "secrets",
    sort: "name",
    empty: empty("No secrets", "A task gets a secret as a variable, a file or a registry login."),
    columns: [
      { title: "Secret", sort: "name", class: "text", cell: (secret) => mono(secret.name) },
      { title: "Role", sort: "role", class: "wide", cell: (secret) => secret.role },
      { title: "Updated", sort: "updated", class: "wide", cell: (secret) => time(secret.updated) },
      {
        title: "",
        class: "number",
        cell: ({ name }) =>
          h(
            "div.row-actions",
            button("Replace", () => put(name), "small"),
            button("Remove", () => remove(name), "small danger"),
          ),
      },
    ],
  }),
});
