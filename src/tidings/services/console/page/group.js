// One consumer group: its lag over the last minutes, its pace, and its offsets.

import { get, send } from "./api.js";
import { chart } from "./chart.js";
import { ask } from "./dialogs.js";
import { h } from "./dom.js";
import { count, duration, plural, rate } from "./format.js";
import { lagOf, stateOf } from "./groups.js";
import { moveOffsets } from "./move.js";
import { go, keepFresh } from "./navigate.js";
import { onGroup, withRight } from "./rights.js";
import { link, table } from "./table.js";

const REFRESH_S = 5;

export const showGroup = (main, signal, name) =>
  withRight(main, onGroup("describe", name), () => show(main, signal, name));

async function show(main, signal, name) {
  const figures = h("p", { class: "figures" });
  const line = h("div");
  const body = h("section");
  const lists = new Map();
  let group;

  const load = async () => {
    group = await get("group", { id: name }, signal);
    figures.replaceChildren(stateOf(group.state), ...factsOf(group).map((fact) => ` · ${fact}`));
    line.replaceChildren(chart(group.history, "Lag"));
    const byTopic = grouped(group.offsets);
    for (const [topic, offsets] of byTopic) {
      if (!lists.has(topic)) {
        const list = offsetList((preset) => moveOffsets(group, preset));
        const head = h(
          "h2",
          {},
          link("topics", topic),
          h("button", { class: "quiet", onclick: () => forget(group, topic) }, "Forget…"),
        );
        lists.set(topic, { list, element: h("div", {}, head, list.element) });
      }
      lists
        .get(topic)
        .list.show(offsets.map((each) => ({ ...each, reader: readerOf(group, each) })));
    }
    const idle = group.members.filter((member) => !member.partitions.length).length;
    body.replaceChildren(
      ...[...byTopic.keys()].map((topic) => lists.get(topic).element),
      ...(byTopic.size ? [] : [h("p", {}, "The group has no committed offsets.")]),
      ...(idle ? [h("p", { class: "dim" }, `${plural(idle, "member")} without a partition.`)] : []),
    );
  };

  await keepFresh(signal, REFRESH_S, load);
  main.append(
    h(
      "div",
      { class: "title" },
      h("h1", {}, name || "(no name)"),
      h(
        "div",
        { class: "actions" },
        h("button", { class: "primary", onclick: () => moveOffsets(group) }, "Move offsets…"),
        h("button", { class: "bad", onclick: () => remove(group) }, "Delete…"),
      ),
    ),
    figures,
    line,
    body,
  );
}

function factsOf({ members, lag, beyond_end, pace }) {
  const facts = [plural(members.length, "member"), `${plural(lag, "record")} behind`];
  if (beyond_end) facts.push(`${plural(beyond_end, "record")} beyond the end: move its offsets`);
  if (!pace || !members.length || (lag === 0 && pace.per_s === 0)) return facts;
  facts.push(pace.per_s > 0 ? `reads ${rate(pace.per_s)}` : "not reading");
  if (lag === 0) return facts;
  if (pace.caught_up_s !== null) facts.push(`caught up in ${duration(pace.caught_up_s * 1000)}`);
  else if (pace.per_s > 0) facts.push("not catching up: records arrive at least as fast");
  return facts;
}

function readerOf({ members }, { topic, partition }) {
  const isIts = ([name, number]) => name === topic && number === partition;
  const member = members.find(({ partitions }) => partitions.some(isIts));
  return member ? `${member.client_id} at ${member.host}` : "nobody";
}

function offsetList(move) {
  const committedOf = ({ topic, partition, committed }) =>
    h(
      "button",
      {
        class: "value",
        title: "Move this offset…",
        "aria-label": `Move the offset of partition ${partition}`,
        onclick: () => move({ topic, partition }),
      },
      committed === null ? "nothing yet" : count(committed),
    );
  return table([
    {
      head: "Partition",
      kind: "number",
      cell: (each) => `${each.partition}`,
      by: (each) => each.partition,
    },
    {
      head: "Lag",
      cell: (offset) => (offset.committed === null ? "–" : lagOf(offset)),
      by: ({ lag }) => lag,
    },
    { head: "Committed", cell: committedOf, by: ({ committed }) => committed ?? -1 },
    { head: "End", cell: ({ end }) => count(end), by: ({ end }) => end },
    { head: "Read by", kind: "text dim", cell: ({ reader }) => reader, by: ({ reader }) => reader },
  ]);
}

function grouped(offsets) {
  const found = new Map();
  for (const each of offsets) {
    if (!found.has(each.topic)) found.set(each.topic, []);
    found.get(each.topic).push(each);
  }
  return found;
}

function forget({ group }, topic) {
  const text = `This deletes the committed offsets of ${group} for this topic only.`;
  ask(
    `Forget the offsets of ${topic}?`,
    text,
    "Forget offsets",
    async () => {
      await send("DELETE", "group", { id: group, topic });
    },
    onGroup("delete", group),
  );
}

function remove({ group }) {
  const text =
    "This deletes its committed offsets. Its consumers will then start according to auto.offset.reset.";
  ask(
    `Delete the group ${group}?`,
    text,
    "Delete group",
    async () => {
      await send("DELETE", "group", { id: group });
      go("/groups");
    },
    onGroup("delete", group),
  );
}
