// Users who log in with a password.

import { get, send } from "../shared/api.js";
import { ask, changeForm } from "../shared/changes.js";
import { field } from "../shared/dialogs.js";
import { changing, checkbox, h } from "../shared/dom.js";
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
  changeForm({
    title: "New user",
    fields: [field("Name", name), field("Password", password)],
    action: "Create user",
    request: (flow) =>
      send("POST", "users", {}, { name: name.value, password: password.value, ...flow }),
    onDone() {
      // Where ACLs are checked, a new user may do nothing yet.
      get("acls").then(({ is_checked }) => is_checked && allow({ principal: name.value.trim() }));
    },
  });
}

function setPassword(name) {
  const password = passwordInput();
  changeForm({
    title: `New password for ${name}`,
    fields: field("Password", password),
    action: "Change password",
    request: (flow) => send("PUT", "users", {}, { name, password: password.value, ...flow }),
  });
}

function remove(name) {
  const withAcls = checkbox("Also remove the user’s ACLs", true);
  const withQuotas = checkbox("Also remove the user’s quotas", true);
  const wanted = () => ({ name, with_acls: withAcls.isOn(), with_quotas: withQuotas.isOn() });
  ask({
    title: `Delete the user ${name}?`,
    fields: [withAcls.element, withQuotas.element],
    action: "Delete user",
    request: (flow) => send("DELETE", "users", {}, { ...wanted(), ...flow }),
  });
}
