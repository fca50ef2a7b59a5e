// The form that adds ACLs: for a usual task, or for single operations.

import { get, send } from "../shared/api.js";
import { changeForm } from "../shared/changes.js";
import { field } from "../shared/dialogs.js";
import { choice, h } from "../shared/dom.js";

/** What each task needs: an operation on topics, and on groups if there are some. */
const TASKS = {
  consume: { text: "consume records", onTopics: ["read"], onGroups: ["read"] },
  produce: { text: "produce records", onTopics: ["write"] },
  both: { text: "consume and produce records", onTopics: ["read", "write"], onGroups: ["read"] },
  all: { text: "do everything", onTopics: ["all"], onGroups: ["all"] },
};
const OTHER = "other";
const NAME_HINT = "Separate names with commas. orders-* matches a prefix, and * matches all names.";

const textInput = (value, others) =>
  h("input", { value, required: true, autocomplete: "off", spellcheck: "false", ...others });

/** `principal` and `topic` are filled in. */
export async function allow({ principal = "", topic = "" }) {
  const { operations } = await get("acls");
  const user = textInput(principal, { placeholder: "alice; * is everybody" });
  const topics = textInput(topic);
  const groups = textInput("*");
  const usual = h("div", { class: "configs" });
  const other = otherFields(operations);
  let task = "consume";

  function change(chosen) {
    task = chosen;
    const { onGroups } = TASKS[task] ?? {};
    usual.replaceChildren(
      ...(task === OTHER
        ? other.fields
        : [
            field("Topics", topics, NAME_HINT),
            ...(onGroups ? [field("Consumer groups", groups)] : []),
          ]),
    );
  }

  function rules() {
    if (task === OTHER) return [{ principal: user.value, ...other.rule() }];
    const { onTopics, onGroups } = TASKS[task];
    const rule = (resource, input, allowed) => ({
      principal: user.value,
      operations: allowed,
      resource,
      name: input.value,
    });
    return [
      rule("topic", topics, onTopics),
      ...(onGroups ? [rule("group", groups, onGroups)] : []),
    ];
  }

  const tasks = Object.entries(TASKS).map(([key, { text }]) => [key, text]);
  changeForm({
    title: "Allow",
    fields: [
      field("User", user),
      field("May", choice("May", [...tasks, [OTHER, "something else…"]], task, change)),
      usual,
    ],
    action: "Allow",
    request: (flow) => send("POST", "acls", {}, { rules: rules(), ...flow }),
  });
  change(task);
  if (principal) topics.focus();
}

/** Fields for single operations on any resource, also to deny them. */
function otherFields(operations) {
  const resources = Object.keys(operations).map((each) => [each, each.replace("-", " ")]);
  const name = textInput("");
  const host = textInput("*");
  const boxes = h("div", { class: "boxes" });
  const ofName = field("Name", name, NAME_HINT);
  let resource = resources[0][0];
  let isDenied = false;

  function change(chosen) {
    resource = chosen;
    // The cluster has no other name.
    ofName.hidden = resource === "cluster";
    name.required = !ofName.hidden;
    boxes.replaceChildren(
      ...operations[resource].map((each) =>
        h("label", { class: "switch" }, h("input", { type: "checkbox", value: each }), each),
      ),
    );
  }

  change(resource);
  const permissions = [
    ["", "allowed"],
    ["1", "denied, even if other ACLs allow it"],
  ];
  return {
    fields: [
      field("Resource", choice("Resource", resources, resource, change)),
      ofName,
      boxes,
      field(
        "This is",
        choice("This is", permissions, "", (value) => {
          isDenied = Boolean(value);
        }),
      ),
      field("From", host, "an IP address, or * for any"),
    ],
    rule: () => ({
      operations: [...boxes.querySelectorAll(":checked")].map((box) => box.value),
      resource,
      ...(resource === "cluster" ? {} : { name: name.value }),
      host: host.value,
      is_denied: isDenied,
    }),
  };
}
