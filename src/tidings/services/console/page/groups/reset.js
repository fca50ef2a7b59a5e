// The form that resets the offsets of a group.

import { send } from "../shared/api.js";
import { changeForm } from "../shared/changes.js";
import { field } from "../shared/dialogs.js";
import { choice, h } from "../shared/dom.js";
import { hourAgo, localTime, zoneName } from "../shared/format.js";
import { onGroup } from "../shared/rights.js";

const TARGETS = [
  ["end", "latest: only new records"],
  ["start", "earliest: everything again"],
  ["time", "a time"],
  ["offset", "an offset"],
  ["by", "a number of records forward or back"],
];
const VALUES = {
  time: ["datetime-local", `Time in ${zoneName()}`],
  offset: ["text", "Offset"],
  by: ["text", "Records (negative moves back)"],
};

/** `preset` has the topic, and may have the partition, whose offsets are to be reset. */
export function resetOffsets(group, preset = {}) {
  const topics = [...new Set(group.offsets.map((each) => each.topic))];
  const wanted = {
    topic: preset.topic ?? (topics.length === 1 ? topics[0] : ""),
    partition: preset.partition ?? "",
    to: "end",
  };
  const value = h("input", { name: "value", autocomplete: "off" });
  const valueField = field("", value);
  const partitions = h("div", { class: "configs" });

  function showPartitions() {
    const numbers = group.offsets
      .filter(({ topic }) => topic === wanted.topic)
      .map(({ partition }) => [partition, `Partition ${partition}`]);
    const choose = (partition) => Object.assign(wanted, { partition });
    partitions.replaceChildren(
      field("Partition", choice("Partition", [["", "all"], ...numbers], wanted.partition, choose)),
    );
    partitions.hidden = numbers.length < 2;
  }

  function chooseTopic(topic) {
    Object.assign(wanted, { topic, partition: "" });
    showPartitions();
  }

  function chooseTarget(to) {
    wanted.to = to;
    const [type = "text", label] = VALUES[to] ?? [];
    const usual = to === "time" ? localTime(hourAgo()) : "";
    Object.assign(value, { type, step: 1, value: usual, required: Boolean(label) });
    valueField.hidden = !label;
    valueField.firstElementChild.textContent = label ?? "";
  }

  const body = () => ({
    to: wanted.to,
    topic: wanted.topic || null,
    partition: wanted.partition === "" ? null : Number(wanted.partition),
    value: wanted.to === "time" ? new Date(value.value).getTime() : value.value,
  });

  showPartitions();
  chooseTarget(wanted.to);
  const names = [["", "all topics"], ...topics.map((name) => [name, name])];
  changeForm({
    title: "Reset offsets",
    fields: [
      topics.length > 1 && field("Topic", choice("Topic", names, wanted.topic, chooseTopic)),
      partitions,
      field("To", choice("To", TARGETS, wanted.to, chooseTarget)),
      valueField,
    ],
    action: "Reset",
    isDangerous: true,
    needs: onGroup("read", group.group),
    request: (flow) => send("POST", "group", { id: group.group }, { ...body(), ...flow }),
  });
}
