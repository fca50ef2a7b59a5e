// ACLs: who may do what. Those that differ only in their operation are one row.

import { get, send, topicPath } from "../shared/api.js";
import { ask } from "../shared/changes.js";
import { changing, h } from "../shared/dom.js";
import { showListing } from "../shared/listing.js";
import { onCluster, withRight } from "../shared/rights.js";
import { link, table } from "../shared/table.js";
import { allow } from "./allow.js";

const EVERYBODY = "User:*";

const UNCHECKED =
  "These brokers do not enforce ACLs, so anyone who can connect has full access. Start Tidings with --super-users to enforce them.";

const personOf = (principal) =>
  principal === EVERYBODY ? "everybody" : principal.replace(/^User:/, "");

function operationsOf({ operations, is_denied: isDenied }) {
  const text = operations.join(", ");
  return isDenied ? h("span", { class: "bad" }, `not ${text}`) : text;
}

function resourceOf({ resource, name, is_prefix: isPrefix }) {
  if (resource === "cluster") return "the cluster";
  const kind = resource.replace("-", " ");
  if (isPrefix) return `${kind}s ${name}*`;
  if (name === "*") return `all ${kind}s`;
  return [`${kind} `, resource === "topic" ? link("topics", name) : name];
}

const COLUMNS = [
  { head: "User", cell: ({ principal }) => personOf(principal) },
  { head: "May", kind: "text", cell: operationsOf },
  { head: "On", kind: "text", cell: resourceOf },
  { head: "From", kind: "text dim", cell: ({ host }) => (host === "*" ? "any address" : host) },
  {
    head: "",
    kind: "changes",
    cell: (rule) => changing(h("button", { class: "bad", onclick: () => remove(rule) }, "Remove…")),
  },
];

export function showAcls(main, signal, links) {
  const action = changing(h("button", { class: "primary", onclick: () => allow({}) }, "Allow…"));
  const nothing = h("p", {}, "There are no ACLs yet, so only super users have access.");
  return showListing(main, signal, {
    title: "ACLs",
    thing: "ACL",
    article: "an",
    links,
    columns: COLUMNS,
    async load({ find, from }) {
      const found = await get("acls", { find, from }, signal);
      if (!found.is_checked) nothing.textContent = UNCHECKED;
      action.hidden = !found.is_checked;
      return { items: found.acls, count: found.count };
    },
    nothing: [nothing],
    action,
  });
}

/** The part of a topic's page with the ACLs that apply to it. */
export async function showAclsOfTopic(place, signal, topic) {
  const list = table(COLUMNS);
  const note = h("p", { class: "dim" });
  const more = changing(h("button", { onclick: () => allow({ topic: topic.name }) }, "Allow…"));

  async function load() {
    const found = await get(topicPath(topic.name, "/acls"), {}, signal);
    list.show(found.acls);
    list.element.hidden = !found.count;
    more.hidden = !found.is_checked;
    if (!found.is_checked) note.textContent = UNCHECKED;
    else if (found.acls.length < found.count)
      note.textContent = `These are the first ${found.acls.length} of ${found.count}.`;
    else note.textContent = found.count ? "" : "Only super users may use this topic.";
  }

  const isShown = await withRight(place, onCluster("describe"), async () => {
    await load();
    place.append(list.element, note, more);
  });
  return isShown ? load : undefined;
}

function remove(rule) {
  ask({
    title: `Remove this ACL for ${personOf(rule.principal)}?`,
    action: "Remove ACL",
    request: (flow) => send("DELETE", "acls", {}, { rules: [rule], ...flow }),
  });
}
