// The tools above the records of a topic: what to find, where to begin, and downloads.

import { numberInput } from "../../shared/dialogs.js";
import { changing, choice, h } from "../../shared/dom.js";
import { hourAgo, localTime, TIME_ZONE, utcOffset, zoneName } from "../../shared/format.js";
import { settled } from "../../shared/navigate.js";
import { discard, resend } from "../sending/resend.js";
import { downloads } from "./downloads.js";
import { fieldList } from "./fields.js";

const ORDERS = [
  ["newest", "Newest first"],
  ["oldest", "Oldest first"],
  ["time", "From a time…"],
  ["offset", "From an offset…"],
];
const PLACES = [
  ["anywhere", "anywhere"],
  ["key", "in keys"],
  ["value", "in values"],
  ["headers", "in headers"],
];
const FILTER_HELP = `An SQL condition, such as
value.total > 100 and value.status in ('paid', 'sent')

Fields: key, value, headers, partition, offset, time
Operators: = <> < <= > >=, in, between, like, is null, and ~ for “contains”`;

/** What is asked of the server for these wishes. */
export const askedOf = (wanted) => ({
  find: wanted.find,
  where: wanted.where,
  filter: wanted.filter,
  time_zone: wanted.filter && TIME_ZONE,
  utc_offset: wanted.filter && utcOffset(),
  partition: wanted.partition,
  order: wanted.order === "newest" ? "newest" : "oldest",
  committed: wanted.committed,
  time: wanted.order === "time" ? wanted.time : "",
  offset: wanted.order === "offset" ? wanted.offset : "",
});

/**
 * Return the element with the tools, and `fit()`, which shows those that `wanted` and `topic` need.
 *
 * `change(changes)` gets what the user wants now, and `shown()` returns the visible records.
 */
export function recordTools(topic, wanted, { change, live, shown }) {
  const fields = fieldList("fields");
  const text = (name, placeholder, others) => {
    const input = h("input", {
      type: "search",
      value: wanted[name],
      placeholder,
      ...others,
      "aria-label": placeholder,
      autocomplete: "off",
      spellcheck: "false",
      oninput: settled(() => change({ [name]: input.value })),
    });
    return input;
  };
  const find = text("find", "Find in records");
  const filter = text("filter", "Filter: value.total > 100", {
    title: FILTER_HELP,
    list: "fields",
  });
  const where = choice("Search scope", PLACES, wanted.where, (value) => change({ where: value }));
  const order = choice("Order", ORDERS, wanted.order, (value) => {
    if (value !== "time" || time.value) return change({ order: value });
    time.value = localTime(hourAgo());
    return change({ order: value, time: new Date(time.value).getTime() });
  });
  const time = h("input", {
    type: "datetime-local",
    step: 1,
    "aria-label": "From this time",
    title: zoneName(),
    value: wanted.time && localTime(Number(wanted.time)),
    onchange: () => change({ time: time.value ? new Date(time.value).getTime() : "" }),
  });
  const offset = numberInput({
    placeholder: "Offset",
    "aria-label": "From this offset",
    value: wanted.offset,
    oninput: settled(() => change({ offset: offset.value })),
  });
  const partition = choice("Partition", [["", "All partitions"]], "", (value) =>
    change({ partition: value }),
  );
  const committed = h(
    "label",
    { class: "switch", hidden: !wanted.committed },
    h("input", {
      type: "checkbox",
      checked: Boolean(wanted.committed),
      onchange: (event) => change({ committed: event.target.checked ? "1" : "" }),
    }),
    "Only committed",
  );

  const send = changing(h("button", { onclick: () => resend(topic, askedOf(wanted)) }));
  const giveUp = changing(
    h("button", { hidden: true, onclick: () => discard(topic, { query: askedOf(wanted) }) }),
  );

  function fit() {
    send.textContent = `Send ${selectionOf(wanted).toLowerCase()} to…`;
    giveUp.textContent = `Discard ${selectionOf(wanted).toLowerCase()}…`;
    where.hidden = !wanted.find;
    time.hidden = wanted.order !== "time";
    offset.hidden = wanted.order !== "offset";
    for (const { partition: number } of topic.partitions.slice(partition.length - 1)) {
      const selected = `${number}` === wanted.partition;
      partition.append(h("option", { value: `${number}`, selected }, `Partition ${number}`));
    }
    partition.hidden = topic.partitions.length < 2;
  }

  fit();
  return {
    element: h(
      "div",
      { class: "tools" },
      find,
      where,
      filter,
      fields.element,
      order,
      time,
      offset,
      partition,
      committed,
      h(
        "span",
        { class: "end" },
        live,
        send,
        giveUp,
        downloads(topic, {
          selection: () => selectionOf(wanted),
          query: () => ({ ...askedOf(wanted), id: topic.id }),
          shown,
        }),
      ),
    ),
    fit,
    /** Offer what some of these records have. */
    learn(records) {
      fields.learn(records);
      if (records.some((each) => each.transaction)) committed.hidden = false;
      if (records.some((each) => each.failure)) giveUp.hidden = false;
    },
  };
}

function selectionOf({ find, filter, order, partition }) {
  if (find || filter) return "All that match";
  if (["time", "offset"].includes(order)) return "All from this position";
  return partition ? "All records of the partition" : "All records";
}
