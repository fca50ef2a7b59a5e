// What can be done to a topic as a whole.

import { send, topicPath } from "../shared/api.js";
import { ask, field, form } from "../shared/dialogs.js";
import { changing, choice, h, menu, say } from "../shared/dom.js";
import { hourAgo, localTime, plural, zoneName } from "../shared/format.js";
import { go } from "../shared/navigate.js";
import { onTopic } from "../shared/rights.js";
import { produce } from "./sending/produce.js";
import { upload } from "./sending/upload.js";

/** The buttons of a topic's page. */
export function topicActions(topic) {
  return changing(
    h(
      "div",
      { class: "actions" },
      h("button", { class: "primary", onclick: () => produce(topic.name) }, "Produce"),
      menu("More actions", "⋯", [
        h("button", { onclick: () => upload(topic.name) }, "Upload a file…"),
        h("button", { onclick: () => addPartitions(topic) }, "Add partitions…"),
        h("button", { onclick: () => deleteRecords(topic) }, "Delete records…"),
        h("button", { class: "bad", onclick: () => remove(topic) }, "Delete topic…"),
      ]),
    ),
  );
}

function addPartitions(topic) {
  const least = topic.partitions.length + 1;
  const wanted = h("input", { type: "number", min: least, value: least, required: true });
  form({
    title: "Add partitions",
    fields: [
      field("Total partitions", wanted),
      h(
        "p",
        {},
        "Partitions cannot be removed later, and keys may map to different partitions afterwards.",
      ),
    ],
    action: "Add",
    needs: onTopic("alter", topic.name),
    async act() {
      const partitions = Number(wanted.value);
      await send("PATCH", topicPath(topic.name), { id: topic.id }, { partitions });
      go(location.href);
    },
  });
}

function deleteRecords(topic) {
  const note = h("p", {});
  const time = h("input", { type: "datetime-local", step: 1, value: localTime(hourAgo()) });
  const ofTime = field("Time", time, zoneName());
  let isAll = true;

  function choose(which) {
    isAll = which === "all";
    ofTime.hidden = isAll;
    time.required = !isAll;
    note.textContent = isAll
      ? `${plural(topic.records, "record")} will be deleted. The topic is kept.`
      : "Each partition will start at its first record at or after this time.";
  }

  choose("all");
  const choices = [
    ["all", "all records"],
    ["time", "records before a time"],
  ];
  form({
    title: `Delete records from ${topic.name}?`,
    fields: [field("Delete", choice("Delete", choices, "all", choose)), ofTime, note],
    action: "Delete records",
    needs: onTopic("delete", topic.name),
    isDangerous: true,
    keep: "Keep them",
    async act() {
      const before = isAll ? "" : new Date(time.value).getTime();
      await send("DELETE", topicPath(topic.name, "/records"), { id: topic.id, before });
      go(`/topics/${encodeURIComponent(topic.name)}`);
    },
  });
}

function remove(topic) {
  const text = `${plural(topic.records, "record")} and all committed offsets for the topic will be deleted.`;
  ask(
    `Delete the topic ${topic.name}?`,
    text,
    "Delete topic",
    async () => {
      await send("DELETE", topicPath(topic.name), { id: topic.id });
      say(`Deleted ${topic.name}`);
      go("/topics");
    },
    onTopic("delete", topic.name),
  );
}
