// Users and their grants.

import { list, request } from "../lib/api.js";
import { input, openDialog } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { fields } from "../lib/fields.js";
import { icon } from "../lib/icons.js";
import { live } from "../lib/live.js";
import { pagedTable } from "../lib/table.js";
import { button, empty, loaded, muted, stacked } from "../lib/widgets.js";
import { createButton } from "./common.js";

/** @typedef {import("../lib/api.js").Row} Row */

const hasRole = (/** @type {Row} */ { level }) => level === "member" || level === "deployer";

/** @type {import("../lib/fields.js").Field[]} */
const GRANT_FIELDS = [
  {
    path: "level",
    label: "Grant",
    full: true,
    options: ["viewer", "member", "deployer", "administrator", "framework", "balancer", "reader", "writer"],
  },
  { path: "role", label: "Role", when: hasRole },
  { path: "run_as", label: "Run as", type: "list", hint: "Unix users, separated by commas", when: hasRole },
  { path: "topic", label: "Topic", full: true, when: ({ level }) => level === "reader" || level === "writer" },
];

/** Leaves out what was typed for another level.
 * @param {Row} draft */
function grantOf(draft) {
  const shown = GRANT_FIELDS.filter(({ when }) => !when || when(draft));
  return Object.fromEntries(shown.map(({ path }) => [path, draft[path]]));
}

/** @param {Row} grant */
function describe({ level, role, topic, run_as: users = [] }) {
  const object = role ?? topic;
  return [level, object && `of ${object}`, users.length > 0 && `as ${users.join(", ")}`].filter(Boolean).join(" ");
}

/** Sends a change, and returns `message`.
 * @param {string} path @param {Row} body @param {string} message */
async function change(path, body, message) {
  await request("POST", `/master/${path}`, body);
  return message;
}

/** @param {boolean} required */
const passwordInputs = (required) => [
  input("New password", { name: "password", type: "password", autocomplete: "new-password", required }),
  input("Repeat the password", { name: "repeated", type: "password", autocomplete: "new-password", required }),
];

/** @param {FormData} form */
function passwordOf(form) {
  if (form.get("password") !== form.get("repeated")) throw new Error("The passwords differ. Type them again.");
  return form.get("password") || undefined;
}

function add() {
  const draft = { level: "viewer" };
  openDialog({
    title: "New user",
    content: () => [
      input("Name", { name: "name", required: true, autocomplete: "off", autocapitalize: "off" }),
      passwordInputs(false),
      h("p.muted", "A user without a password can use only join tokens."),
      fields(GRANT_FIELDS, draft, new Map()),
    ],
    confirm: "Add user",
    run: (form) => {
      const name = form.get("name");
      return change("users/add", { name, password: passwordOf(form), grants: [grantOf(draft)] }, `Added ${name}.`);
    },
  });
}

/** @param {string} name */
function addGrant(name) {
  const draft = { level: "viewer" };
  openDialog({
    title: `Add a grant to ${name}`,
    content: () => fields(GRANT_FIELDS, draft, new Map()),
    confirm: "Add grant",
    run: () => change("users/grant", { name, grants: [grantOf(draft)] }, `Added a grant to ${name}.`),
  });
}

/** @param {string} name @param {Row} grant */
function revoke(name, grant) {
  // With Unix users, the master would revoke only those, and keep the membership.
  const grants = [{ ...grant, run_as: undefined }];
  openDialog({
    title: `Revoke a grant of ${name}?`,
    content: h("p", `The user loses the grant “${describe(grant)}”, and its open streams end.`),
    confirm: "Revoke grant",
    danger: true,
    run: () => change("users/revoke", { name, grants }, `Revoked a grant of ${name}.`),
  });
}

/** @param {string} name @param {boolean} isOwn */
const setPassword = (name, isOwn) =>
  openDialog({
    title: `Set the password of ${name}`,
    content: [
      isOwn && input("Current password", { name: "current", type: "password", required: true }),
      passwordInputs(true),
      h("p.muted", "This revokes the user's logins, join tokens and certificates."),
    ],
    confirm: "Set password",
    run: (form) => {
      const body = { name, password: passwordOf(form), current: form.get("current") };
      return change("auth/password", body, `Set the password of ${name}.`);
    },
  });

/** @param {string} name */
const remove = (name) =>
  openDialog({
    title: `Remove ${name}?`,
    content: h("p", "This revokes the user's logins, join tokens and certificates, and disconnects its frameworks."),
    confirm: "Remove user",
    danger: true,
    run: () => change("users/remove", { name }, `Removed ${name}.`),
  });

/** @param {Row} user */
function grantTags({ name, grants }) {
  const tag = (/** @type {Row} */ grant) => {
    const props = { type: "button", "aria-label": `Revoke ${describe(grant)}`, onclick: () => revoke(name, grant) };
    return h("span.tag.removable", describe(grant), h("button.plain", props, icon("close")));
  };
  return grants.length > 0 ? h("span.tags", list(grants).map(tag)) : muted("none");
}

/** @param {Row} user */
const actions = ({ name }) =>
  h(
    "div.row-actions",
    button("Grant", () => addGrant(name), "small"),
    button("Password", () => setPassword(name, false), "small"),
    button("Remove", () => remove(name), "small danger"),
  );

// The first user locks out every other HTTP client, and the command lists the frameworks that this affects.
const noUsers = () =>
  empty("This cluster has no users", [
    "The first one turns the access policy on. Add it with ",
    h("code", "mesos user add NAME --administrator"),
    ".",
  ]);

const userTable = () =>
  pagedTable({
    path: "/master/ui/users",
    noun: "users",
    sort: "name",
    empty: noUsers(),
    columns: [
      { title: "User", sort: "name", cell: (user) => stacked(user.name, user.locked ? "locked until its password is set" : !user.has_password && "no password") },
      { title: "Grants", class: "text", cell: grantTags },
      { title: "", class: "number", cell: actions },
    ],
  });

/** @returns {import("../lib/shell.js").View} */
export function users() {
  const entry = live("/master/auth/whoami");
  const me = entry.data?.user;
  const grants = list(me?.grants);
  return {
    title: "Users",
    subtitle: me && `You are ${me.name}: ${grants.map(describe).join("; ") || "no grants"}`,
    actions: me && [
      button("Change my password", () => setPassword(me.name, true)),
      grants.some(({ level }) => level === "administrator") && createButton("New user", add),
    ],
    content: loaded(entry, userTable),
  };
}
