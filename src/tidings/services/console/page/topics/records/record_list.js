// A list of records, whose columns are as wide as their contents need.

import { h } from "../../shared/dom.js";
import { moment, zoneName } from "../../shared/format.js";
import { firstLine } from "./marks.js";
import { placeOf, recordRow, showMarks } from "./record.js";

const SHOWN_MAX = 2000;
const KEY_CHARACTERS_MAX = 28;

export function recordList(topic) {
  const rows = h("ol", {});
  const placeName = () => (topic.partitions.length > 1 ? "Partition:offset" : "Offset");
  const heads = ["Time", placeName(), "Key", "Value"].map((name) => h("span", {}, name));
  heads[0].title = zoneName();
  const element = h(
    "div",
    { class: "records", hidden: true },
    h("div", { class: "heads", "aria-hidden": "true" }, heads),
    rows,
  );
  const columns = {
    time: (record) => moment(record.time_ms),
    place: (record) => placeOf(record, topic),
    key: (record) => firstLine(record.key).slice(0, KEY_CHARACTERS_MAX),
  };
  let records = [];
  let widths = {};
  let marksOf = () => [];

  /** Each row is a grid by itself: these widths keep their columns in line. */
  function fit(some) {
    for (const [name, textOf] of Object.entries(columns)) {
      widths[name] = Math.max(widths[name], ...some.map((record) => textOf(record).length));
      element.style.setProperty(`--${name}`, `${widths[name]}ch`);
    }
  }

  return {
    element,
    records: () => records,
    /** Mark the rows that were sent. `newMarksOf(record)` returns the marks of a record. */
    mark(newMarksOf) {
      marksOf = newMarksOf;
      for (const [index, row] of [...rows.children].entries())
        showMarks(row, marksOf(records[index]));
    },
    /** Name the partition of each row, once the topic has more than one. */
    fitPlaces() {
      if (heads[1].textContent === placeName()) return;
      heads[1].textContent = placeName();
      widths.place = placeName().length;
      for (const [index, row] of [...rows.children].entries())
        row.querySelector(".offset").textContent = placeOf(records[index], topic);
      fit(records);
    },
    clear() {
      records = [];
      widths = { time: 0, place: placeName().length, key: "null".length };
      rows.replaceChildren();
      element.hidden = true;
    },
    add(some, find, isFirst) {
      if (!some.length) return;
      for (const record of some) record.topic_id = topic.id;
      fit(some);
      element.hidden = false;
      const added = some.map((record) => recordRow(record, topic, find));
      for (const [index, row] of added.entries()) showMarks(row, marksOf(some[index]));
      if (isFirst) {
        records = [...some, ...records].slice(0, SHOWN_MAX);
        rows.prepend(...added);
        while (rows.childElementCount > SHOWN_MAX) rows.lastElementChild.remove();
      } else {
        records.push(...some);
        rows.append(...added);
      }
    },
  };
}
