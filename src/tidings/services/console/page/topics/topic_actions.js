// What can be done to a topic as a whole.

import { send, topicPath } from "../shared/api.js";
import { ask } from "../shared/changes.js";
import { field, form, numberInput } from "../shared/dialogs.js";
import { changing, choice, h, menu } from "../shared/dom.js";
import { hourAgo, localTime, zoneName } from "../shared/format.js";
import { pageOf } from "../shared/names.js";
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
      h("button", { class: "primary", onclick: () => produce(topic) }, "Produce"),
      menu("More actions", "⋯", [
        h("button", { onclick: () => upload(topic) }, "Upload a file…"),
        h("button", { onclick: () => addPartitions(topic) }, "Add partitions…"),
        h("button", { onclick: () => deleteRecords(topic) }, "Delete records…"),
        h("button", { class: "bad", onclick: () => remove(topic) }, "Delete topic…"),
      ]),
    ),
  );
}

function addPartitions(topic) {
  const wanted = numberInput({ value: topic.partitions.length + 1, required: true });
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
      await send("PATCH", topicPath(topic.name), { id: topic.id }, { partitions: wanted.value });
      go(location.href);
    },
  });
}

function deleteRecords(topic) {
  const time = h("input", { type: "datetime-local", step: 1, value: localTime(hourAgo()) });
  const ofTime = field("Time", time, zoneName());

  function choose(which) {
    ofTime.hidden = which === "all";
    time.required = !ofTime.hidden;
  }

  choose("all");
  const choices = [
    ["all", "all records"],
    ["time", "records before a time"],
  ];
  ask({
    title: `Delete records from ${topic.name}?`,
    fields: [field("Delete", choice("Delete", choices, "all", choose)), ofTime],
    action: "Delete records",
    needs: onTopic("delete", topic.name),
    keep: "Keep them",
    request(flow) {
      const before = ofTime.hidden ? null : new Date(time.value).getTime();
      if (Number.isNaN(before)) throw new Error("Enter a valid time.");
      return send(
        "DELETE",
        topicPath(topic.name, "/records"),
        { id: topic.id },
        { before, ...flow },
      );
    },
    onDone: () => go(pageOf("topics", topic.name)),
  });
}

function remove({ name, id }) {
  ask({
    title: `Delete the topic ${name}?`,
    action: "Delete topic",
    needs: onTopic("delete", name),
    request: (flow) => send("DELETE", topicPath(name), { id }, flow),
    onDone: () => go("/topics"),
  });
}
