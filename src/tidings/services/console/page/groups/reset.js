// The form that resets the offsets of a group. It shows first what will change.

import { send } from "../shared/api.js";
import { field, form } from "../shared/dialogs.js";
import { choice, h, say } from "../shared/dom.js";
import { count, hourAgo, localTime, plural, zoneName } from "../shared/format.js";
import { settled } from "../shared/navigate.js";
import { onGroup } from "../shared/rights.js";
import { fixedTable } from "../shared/table.js";

const TARGETS = [
  ["end", "latest: only new records"],
  ["start", "earliest: everything again"],
  ["time", "a time"],
  ["offset", "an offset"],
  ["by", "a number of records forward or back"],
];
const VALUES = {
  time: ["datetime-local", `Time in ${zoneName()}`],
  offset: ["number", "Offset"],
  by: ["number", "Records (negative moves back)"],
};
const SHOWN_MAX = 50;

/** `preset` has the topic, and may have the partition, whose offsets are to be reset. */
export function resetOffsets(group, preset = {}) {
  const topics = [...new Set(group.offsets.map((each) => each.topic))];
  const wanted = {
    topic: preset.topic ?? (topics.length === 1 ? topics[0] : ""),
    partition: preset.partition ?? "",
    to: "end",
  };
  const value = h("input", { oninput: settled(preview) });
  const valueField = field("", value);
  const partitions = h("div", { class: "configs" });
  const plan = h("div", { class: "plan" });

  const body = (isTry) => ({
    to: wanted.to,
    topic: wanted.topic || null,
    partition: wanted.partition === "" ? null : Number(wanted.partition),
    value: wanted.to === "time" ? new Date(value.value).getTime() || 0 : Number(value.value) || 0,
    is_try: isTry,
  });

  function change(changes) {
    Object.assign(wanted, changes);
    const numbers = group.offsets
      .filter(({ topic }) => topic === wanted.topic)
      .map(({ partition }) => [partition, `Partition ${partition}`]);
    partitions.replaceChildren(
      field(
        "Partition",
        choice("Partition", [["", "all"], ...numbers], wanted.partition, (partition) =>
          change({ partition }),
        ),
      ),
    );
    partitions.hidden = numbers.length < 2;
    const [type, label] = VALUES[wanted.to] ?? [];
    valueField.hidden = !type;
    if (type && value.type !== type) {
      const usual = wanted.to === "time" ? localTime(hourAgo()) : "";
      Object.assign(value, { type, step: 1, value: usual });
    }
    valueField.firstElementChild.textContent = label ?? "";
    preview();
  }

  async function preview() {
    if (VALUES[wanted.to] && !value.value) return plan.replaceChildren();
    const asked = JSON.stringify(body(true));
    let shown;
    try {
      shown = planned((await send("POST", "group", { id: group.group }, body(true))).moves);
    } catch (error) {
      shown = [h("p", { class: "bad" }, error.message)];
    }
    if (asked === JSON.stringify(body(true))) plan.replaceChildren(...shown);
  }

  const members = plural(group.members.length, "member");
  const names = [["", "all topics"], ...topics.map((name) => [name, name])];
  form({
    title: "Reset offsets",
    fields: [
      group.members.length > 0 &&
        h(
          "p",
          { class: "bad" },
          `The group has ${members}. Stop them first: the offsets of an active group cannot be changed.`,
        ),
      topics.length > 1 &&
        field(
          "Topic",
          choice("Topic", names, wanted.topic, (topic) => change({ topic, partition: "" })),
        ),
      partitions,
      field(
        "To",
        choice("To", TARGETS, wanted.to, (to) => change({ to })),
      ),
      valueField,
      plan,
    ],
    action: "Reset",
    needs: onGroup("read", group.group),
    async act() {
      const { moves } = await send("POST", "group", { id: group.group }, body(false));
      say(moves.length ? "Offsets reset" : "There was nothing to reset");
    },
  });
  change({});
}

function planned(moves) {
  const changed = moves.filter((each) => each.to !== each.committed);
  if (!changed.length) return [h("p", {}, "The offsets are already there.")];
  const columns = [
    { head: "Partition", cell: ({ topic, partition }) => `${topic} ${partition}` },
    { head: "Current offset", cell: ({ committed }) => count(committed) },
    { head: "New offset", cell: ({ to }) => count(to) },
  ];
  return [
    h("p", {}, `${plural(changed.length, "partition")} will be reset:`),
    fixedTable(columns, changed.slice(0, SHOWN_MAX)),
  ];
}
