// One consumer group: its lag over the last minutes, its read rate, and its offsets.

import { get, send } from "../shared/api.js";
import { ask } from "../shared/changes.js";
import { changing, editable, h } from "../shared/dom.js";
import { count, duration, plural, rate } from "../shared/format.js";
import { keepFresh } from "../shared/freshness.js";
import { pageOf } from "../shared/names.js";
import { go } from "../shared/navigate.js";
import { whilePresent } from "../shared/presence.js";
import { limitedNote, onGroup, withRight } from "../shared/rights.js";
import { link, table } from "../shared/table.js";
import { chart } from "./chart.js";
import { lagOf, some, stateOf } from "./groups.js";
import { jobsPart } from "./jobs.js";
import { membersPart, readersIn } from "./members.js";
import { resetOffsets } from "./reset.js";

const REFRESH_S = 5;
const READERS_SHOWN = 3;

export const showGroup = (main, signal, name) =>
  withRight(main, onGroup("describe", name), () => show(main, signal, name));

async function show(main, signal, name) {
  const figures = h("p", { class: "figures" });
  const line = h("div");
  const body = h("section");
  const note = h("p", { class: "dim" });
  const jobs = jobsPart();
  const members = membersPart();
  const lists = new Map();
  let group;

  const load = async () => {
    group = await get("group", { id: name }, signal);
    figures.replaceChildren(stateOf(group.state), ...factsOf(group).map((fact) => ` · ${fact}`));
    jobs.show(group.jobs);
    line.replaceChildren(chart(seriesOf(group.history), "Lag", { isLive: true }));
    members.show(group.members);
    const readersOf = readersIn(group.members);
    const byTopic = Map.groupBy(group.offsets, ({ topic }) => topic);
    for (const [topic, offsets] of byTopic) {
      if (!lists.has(topic)) {
        const list = offsetList((preset) => resetOffsets(group, preset));
        const head = h(
          "h2",
          {},
          link("topics", topic),
          changing(
            h(
              "button",
              { class: "quiet", onclick: () => deleteOffsets(group, topic) },
              "Delete offsets…",
            ),
          ),
        );
        lists.set(topic, { list, element: h("div", {}, head, list.element) });
      }
      lists.get(topic).list.show(offsets.map((each) => ({ ...each, readers: readersOf(each) })));
    }
    const shown = [...byTopic.keys()].map((topic) => lists.get(topic).element);
    // Moving an element would take the focus from its controls.
    if (shown.length !== body.children.length || shown.some((each) => each.parentNode !== body)) {
      body.replaceChildren(...shown);
    }
    note.textContent = byTopic.size ? "" : "The group has no committed offsets.";
  };

  await keepFresh(signal, REFRESH_S, whilePresent(main, "This group", load));
  main.append(
    h(
      "div",
      { class: "title" },
      h("h1", {}, name || "(no name)"),
      changing(
        h(
          "div",
          { class: "actions" },
          h("button", { class: "primary", onclick: () => resetOffsets(group) }, "Reset offsets…"),
          h("button", { class: "bad", onclick: () => remove(group) }, "Delete…"),
        ),
      ),
    ),
    figures,
    limitedNote(["topic"], signal),
    jobs.element,
    line,
    body,
    note,
    members.element,
  );
}

/** The lag, and the backlog of the partitions without a commit if there was one. */
function seriesOf(history) {
  const backlog = history.map(([time, , , , uncommitted]) => [time, uncommitted]);
  const hasBacklog = backlog.some(([, uncommitted]) => uncommitted > 0);
  return [["Lag", history], ...(hasBacklog ? [["Records without a commit", backlog]] : [])];
}

function factsOf(group) {
  const { members, offsets, lag, markers, beyond_end, uncommitted, pace } = group;
  const behind = group.is_share ? plural(lag, "unfinished record") : `lag ${count(lag)}`;
  const facts = [plural(members.length, "member"), behind];
  if (lag && lag === markers) facts.push("only transaction markers are unread");
  if (uncommitted) {
    const partitions = plural(offsets.filter((offset) => offset.uncommitted).length, "partition");
    facts.push(`${plural(uncommitted, "more record")} in ${partitions} without a commit`);
  }
  if (beyond_end) facts.push(`${plural(beyond_end, "record")} beyond the end: reset its offsets`);
  if (!pace || !members.length || (lag === markers && pace.per_s === 0)) return facts;
  if (pace.per_s === 0 && (group.jobs?.running || group.jobs?.retrying)) return facts;
  facts.push(pace.per_s > 0 ? `reads ${rate(pace.per_s)}` : "not reading");
  // Whether the group will read the records without a commit depends on its auto.offset.reset.
  if (lag === markers || uncommitted) return facts;
  if (pace.caught_up_s !== null) facts.push(`caught up in ${duration(pace.caught_up_s * 1000)}`);
  else if (pace.per_s > 0) facts.push("not catching up: records arrive at least as fast");
  return facts;
}

function offsetList(reset) {
  const committedOf = ({ topic, partition, committed }) =>
    editable(
      h(
        "button",
        {
          class: "value",
          title: "Reset this offset…",
          "aria-label": `Reset the offset of partition ${partition}`,
          onclick: () => reset({ topic, partition }),
        },
        committed === null ? "none" : count(committed),
      ),
    );
  return table([
    {
      head: "Partition",
      kind: "number",
      cell: (each) => `${each.partition}`,
      by: (each) => each.partition,
    },
    { head: "Lag", cell: lagLink, by: ({ lag, uncommitted }) => lag + uncommitted },
    { head: "Committed offset", cell: committedOf, by: ({ committed }) => committed ?? -1 },
    { head: "End offset", cell: ({ end }) => count(end), by: ({ end }) => end },
    {
      head: "Consumer",
      kind: "text dim",
      cell: ({ readers }) => (readers.length ? some(readers, READERS_SHOWN) : "none"),
      by: ({ readers }) => readers[0] ?? null,
    },
  ]);
}

/** A partition's lag, linked to the next record that the group would read. */
function lagLink(position) {
  const { topic, partition, committed, start, lag, markers, uncommitted } = position;
  if (lag === markers && !uncommitted) return lagOf(position);
  const offset = Math.max(committed ?? start, start);
  const query = new URLSearchParams({ order: "offset", partition, offset });
  return h(
    "a",
    { href: `${pageOf("topics", topic)}?${query}`, title: `Show offset ${offset}` },
    uncommitted ? `${count(uncommitted)} without a commit` : count(lag),
  );
}

function deleteOffsets({ group }, topic) {
  ask({
    title: `Delete the offsets of ${topic}?`,
    action: "Delete offsets",
    needs: onGroup("delete", group),
    request: (flow) => send("DELETE", "group", { id: group }, { topic, ...flow }),
  });
}

function remove({ group }) {
  ask({
    title: `Delete the group ${group}?`,
    action: "Delete group",
    needs: onGroup("delete", group),
    request: (flow) => send("DELETE", "group", { id: group }, flow),
    onDone: () => go("/groups"),
  });
}
