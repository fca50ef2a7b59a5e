// Charts a result: lines over a time column, one for each category, or else bars for categories.
// A note names whatever the charts leave out.

import { chart } from "../groups/chart.js";
import { h, svg } from "../shared/dom.js";
import { count, plural } from "../shared/format.js";
import { axisOf, parseTime, TIME_TYPES } from "./times.js";

const CHARTS_MAX = 3;
const BARS_MAX = 30;
const SERIES_MAX = 6;

const CATEGORIES = ["text", "boolean"];

/** Return charts of the rows and their notes, or nothing. */
export function picture(columns, rows) {
  const placesOf = (types) =>
    columns.flatMap(({ type }, place) => (types.includes(type) ? [place] : []));
  const [numbers, [time], categories] = [["number"], TIME_TYPES, CATEGORIES].map(placesOf);
  // A query that shows records has a picture only by accident.
  const isOfRecords = columns.some(({ name }) => name === "offset");
  const hasAxis = time !== undefined || categories.length > 0;
  if (isOfRecords || rows.length < 2 || !numbers.length || !hasAxis) return [];
  const labelOf = (row) => categories.map((place) => row[place] ?? "–").join(", ");
  const groups = [...Map.groupBy(rows, labelOf)];
  const notes = new Set();
  // A time beside each category, such as its latest, is no axis.
  const hasLines = time !== undefined && groups.length < rows.length;
  const charts = numbers.slice(0, CHARTS_MAX).map((place) => {
    const { name } = columns[place];
    if (!hasLines)
      return bars(
        name,
        rows.map((row) => [labelOf(row), row[place]]),
        notes,
      );
    const series = groups.map(([label, group]) => [label, points(group, time, place)]);
    const axis = axisOf(
      columns[time].type,
      rows.map((row) => row[time]),
    );
    return lines(name, series, axis, rows.length, notes);
  });
  const others = numbers.slice(CHARTS_MAX).map((place) => columns[place].name);
  if (others.length) notes.add(`Only the table shows ${others.join(", ")}.`);
  return [...charts, notes.size ? h("p", { class: "dim chart-note" }, [...notes].join(" ")) : ""];
}

function points(rows, time, place) {
  return rows
    .filter((row) => row[place] !== null)
    .map((row) => [parseTime(row[time])?.ms, Number(row[place])])
    .filter(([at, value]) => Number.isFinite(at) && Number.isFinite(value))
    .sort(([one], [other]) => one - other);
}

/** One line for each of the largest series [label, points], on common axes. */
function lines(name, series, axis, rowCount, notes) {
  const drawable = series.filter(([, found]) => found.length);
  const missing = rowCount - drawable.reduce((sum, [, found]) => sum + found.length, 0);
  if (missing)
    notes.add(`${name} has no point for ${plural(missing, "row")} without a finite value or time.`);
  if (drawable.some(([, found]) => new Set(found.map(([at]) => at)).size < found.length)) {
    notes.add(`${name} has no chart, because it has several values for one time.`);
    return "";
  }
  if (drawable.length > SERIES_MAX) {
    notes.add(`The chart of ${name} has the largest ${SERIES_MAX} of ${drawable.length} series.`);
  }
  const size = ([, found]) => found.reduce((sum, [, value]) => sum + Math.abs(value), 0);
  const shown = drawable.toSorted((one, other) => size(other) - size(one)).slice(0, SERIES_MAX);
  if (!shown.length) return "";
  const label = shown.length === 1 && shown[0][0] ? `${name} of ${shown[0][0]}` : name;
  return chart(shown, label, { axis });
}

/** A bar for each [label, value]. Negative values extend to the left. */
function bars(name, items, notes) {
  if (items.length > BARS_MAX)
    notes.add(`The bars show the first ${BARS_MAX} of ${count(items.length)} rows.`);
  const shown = items.slice(0, BARS_MAX);
  const finite = (value) => (Number.isFinite(Number(value)) ? Number(value) : 0);
  const largest = Math.max(...shown.map(([, value]) => Math.abs(finite(value))));
  // From -1 to 1, so that no difference or quotient overflows.
  const lengthOf = (value) => finite(value) / (largest || 1);
  const lengths = shown.map(([, value]) => lengthOf(value));
  const lowest = Math.min(...lengths, 0);
  const scale = 100 / (Math.max(...lengths, 0) - lowest || 1);
  const bar = (length) =>
    svg(
      "svg",
      { viewBox: "0 0 100 1", preserveAspectRatio: "none", "aria-hidden": "true" },
      svg("rect", {
        class: length < 0 ? "negative" : "",
        x: (Math.min(length, 0) - lowest) * scale,
        width: Math.abs(length) * scale,
        height: 1,
      }),
    );
  const row = ([label, value]) =>
    h(
      "tr",
      {},
      h("th", { scope: "row" }, label),
      h("td", { class: "bar" }, bar(lengthOf(value))),
      h("td", {}, typeof value === "string" ? value : count(value)),
    );
  return h(
    "figure",
    { class: "bars" },
    h("figcaption", {}, name),
    h("table", {}, h("tbody", {}, shown.map(row))),
  );
}
