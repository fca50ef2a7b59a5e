// All consumer groups, with their lag.

import { get } from "../shared/api.js";
import { commandBlock } from "../shared/commands.js";
import { h } from "../shared/dom.js";
import { count, rate } from "../shared/format.js";
import { showListing } from "../shared/listing.js";
import { link } from "../shared/table.js";

const COLUMNS = [
  { key: "name", head: "Group", cell: ({ group }) => groupLink(group) },
  { head: "State", kind: "text", cell: ({ state }) => stateOf(state) },
  { head: "Topics", kind: "text dim", cell: ({ topics = [] }) => some(topics) },
  { head: "Members", cell: ({ members }) => count(members) },
  { head: "Read rate", cell: ({ pace }) => rate(pace?.per_s) },
  { key: "lag", head: "Lag", kind: "lag", cell: (group) => lagOf(group) },
];

export const groupLink = (group) => link("groups", group, group || "(no name)");

export const stateOf = (state) => h("span", { class: `state ${state.toLowerCase()}` }, state);

/** The lag of a group or partition. A committed offset beyond the end is not a lag of 0. */
export function lagOf({ lag, markers, beyond_end, uncommitted }) {
  if (uncommitted) {
    const title = "Records in partitions without a committed offset are not part of the lag.";
    const extra = h(
      "span",
      { class: "behind", title },
      ` + ${count(uncommitted)} without a commit`,
    );
    return h("span", {}, lagOf({ lag, markers, beyond_end }), extra);
  }
  if (lag && lag === markers && !beyond_end) {
    const title = "The group has read every record. Kafka also counts transaction markers as lag.";
    return h("span", { title }, count(lag));
  }
  if (!beyond_end) return h("span", { class: lag > 0 && "behind" }, count(lag));
  const title = "The committed offset is beyond the end, so the group may skip new records.";
  const behind = lag ? `${count(lag)}, and ` : "";
  return h("span", { class: "behind", title }, `${behind}${count(beyond_end)} beyond the end`);
}

/** The first names, and how many others there are. */
export function some(names, most = 2) {
  const others = names.length - most;
  return names.slice(0, most).join(", ") + (others > 0 ? ` and ${others} more` : "") || "–";
}

export const showGroups = async (main, signal) =>
  showListing(main, signal, {
    title: "Consumer groups",
    thing: "group",
    limitedBy: ["group", "topic"],
    columns: COLUMNS,
    async load(wanted) {
      const found = await get("groups", wanted, signal);
      return { items: found.groups, count: found.count };
    },
    nothing: [
      h("p", {}, "There are no consumer groups yet. To create one:"),
      await commandBlock("tidings consume news --group readers"),
    ],
  });
