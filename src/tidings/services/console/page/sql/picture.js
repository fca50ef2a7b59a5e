// Draws an answer: a line where there are times, and bars where there are categories.

import { chart } from "../chart.js";
import { h, svg } from "../dom.js";
import { count } from "../format.js";

const LINES_MAX = 3;
const BARS_MAX = 30;

/** Return pictures of the rows, or none. */
export function picture(columns, rows) {
  const numbers = columns.flatMap(({ type }, place) => (type === "number" ? [place] : []));
  const time = columns.findIndex(({ type }) => type === "time");
  const category = columns.findIndex(({ type }) => ["text", "boolean"].includes(type));
  // A query that shows records has a picture only by accident.
  const isOfRecords = columns.some(({ name }) => name === "offset");
  if (isOfRecords || rows.length < 2 || !numbers.length) return [];
  if (time >= 0) {
    return numbers
      .slice(0, LINES_MAX)
      .flatMap((place) => line(columns[place].name, points(rows, time, place)));
  }
  return category >= 0 && rows.length <= BARS_MAX
    ? [bars(columns[numbers[0]].name, rows, category, numbers[0])]
    : [];
}

function points(rows, time, place) {
  return rows
    .map((row) => [Date.parse(row[time]), Number(row[place])])
    .filter(([at, value]) => !Number.isNaN(at) && !Number.isNaN(value))
    .sort(([one], [other]) => one - other);
}

/** A line, if it has one value for each time. */
function line(name, found) {
  const times = new Set(found.map(([at]) => at));
  const isLine = times.size > 1 && times.size === found.length;
  return isLine ? [chart(found, name, { isLive: false })] : [];
}

function bars(name, rows, category, place) {
  const highest = Math.max(...rows.map((row) => Number(row[place])), 0) || 1;
  return h(
    "figure",
    { class: "bars" },
    h("figcaption", {}, name),
    h(
      "table",
      {},
      h(
        "tbody",
        {},
        rows.map((row) =>
          h(
            "tr",
            {},
            h("th", { scope: "row" }, String(row[category] ?? "–")),
            h(
              "td",
              { class: "bar" },
              svg(
                "svg",
                { viewBox: "0 0 100 1", preserveAspectRatio: "none", "aria-hidden": "true" },
                svg("rect", {
                  width: Math.max((Number(row[place]) / highest) * 100, 0),
                  height: 1,
                }),
              ),
            ),
            h("td", {}, count(Number(row[place]))),
          ),
        ),
      ),
    ),
  );
}
