// Users who log in with a password.

import { get, send } from "../shared/api.js";
import { field, form } from "../shared/dialogs.js";
import { changing, h, say } from "../shared/dom.js";
import { showListing } from "../shared/listing.js";
import { allow } from "./allow.js";

export function showUsers(main, signal, links) {
  const columns = [
    {
      head: "User",
      cell: ({ name }) =>
        h("a", { href: `/access/acls?find=${encodeURIComponent(`"User:${name}"`)}` }, name),
    },
    { head: "Logs in with", kind: "text dim", cell: ({ mechanisms }) => mechanisms.join(", ") },
    {
      head: "",
      kind: "changes",
      cell: ({ name }) => [
        changing(h("button", { onclick: () => setPassword(name) }, "New password…")),
        changing(h("button", { class: "bad", onclick: () => remove(name) }, "Delete…")),
      ],
    },
  ];
  return showListing(main, signal, {
    title: "Users",
    thing: "user",
    links,
    columns,
    async load({ find, from }) {
      const found = await get("users", { find, from }, signal);
      return { items: found.users, count: found.count };
    },
    nothing: [h("p", {}, "There are no users with a password yet.")],
    action: changing(h("button", { class: "primary", onclick: add }, "New user")),
  });
}

const passwordInput = () =>
  h("input", { type: "password", required: true, autocomplete: "new-password" });

function add() {
  const name = h("input", { required: true, autocomplete: "off", spellcheck: "false" });
  const password = passwordInput();
  form({
    title: "New user",
    fields: [field("Name", name), field("Password", password)],
    action: "Create user",
    async act() {
      await send("POST", "users", {}, { name: name.value, password: password.value });
      say(`${name.value} can log in`);
      // Where ACLs are checked, a new user may do nothing yet.
      if ((await get("acls")).is_checked) allow({ principal: name.value });
    },
  });
}

function setPassword(name) {
  const password = passwordInput();
  form({
    title: `New password for ${name}`,
    fields: field("Password", password, "Existing connections stay open."),
    action: "Change password",
    async act() {
      await send("PUT", "users", {}, { name, password: password.value });
      say(`Password changed for ${name}`);
    },
  });
}

function remove(name) {
  const withAcls = h("input", { type: "checkbox", checked: true });
  form({
    title: `Delete the user ${name}?`,
    fields: [
      h("p", {}, "This closes the user’s connections."),
      h("label", { class: "switch" }, withAcls, "Also remove the user’s ACLs"),
    ],
    action: "Delete user",
    isDangerous: true,
    keep: "Keep it",
    async act() {
      await send("DELETE", "users", { name, acls: withAcls.checked ? 1 : "" });
      say(`Deleted ${name}`);
    },
  });
}
