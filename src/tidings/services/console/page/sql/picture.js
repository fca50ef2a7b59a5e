// Charts a result: lines over a time column, one for each category, or else bars for categories.

import { chart } from "../groups/chart.js";
import { h, svg } from "../shared/dom.js";
import { count } from "../shared/format.js";

const LINES_MAX = 3;
const BARS_MAX = 30;
const SERIES_MAX = 6;

/** Return pictures of the rows, or none. */
export function picture(columns, rows) {
  const numbers = columns.flatMap(({ type }, place) => (type === "number" ? [place] : []));
  const time = columns.findIndex(({ type }) => ["time", "date"].includes(type));
  const category = columns.findIndex(({ type }) => ["text", "boolean"].includes(type));
  // A query that shows records has a picture only by accident.
  const isOfRecords = columns.some(({ name }) => name === "offset");
  if (isOfRecords || rows.length < 2 || !numbers.length) return [];
  if (time >= 0 && category >= 0) {
    const groups = Map.groupBy(rows, (row) => String(row[category] ?? "–"));
    const series = [...groups]
      .map(([name, group]) => [name, points(group, time, numbers[0])])
      .filter(([, found]) => found.length);
    if (series.length > 1 && series.some(([, found]) => found.length > 1)) {
      return series.every(([, found]) => hasDistinctTimes(found))
        ? [seriesChart(columns[numbers[0]].name, series)]
        : [];
    }
  }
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
    .filter((row) => row[place] !== null)
    .map((row) => [Date.parse(row[time]), Number(row[place])])
    .filter(([at, value]) => !Number.isNaN(at) && Number.isFinite(value))
    .sort(([one], [other]) => one - other);
}

/** A line, if it has one value for each time. */
function line(name, found) {
  return found.length > 1 && hasDistinctTimes(found) ? [chart([[name, found]], name)] : [];
}

const hasDistinctTimes = (found) => new Set(found.map(([at]) => at)).size === found.length;

/** One line for each of the largest series [name, points], on common axes. */
function seriesChart(label, series) {
  const size = ([, found]) => found.reduce((sum, [, value]) => sum + Math.abs(value), 0);
  const shown = series.toSorted((one, other) => size(other) - size(one)).slice(0, SERIES_MAX);
  const omitted = shown.length < series.length;
  return chart(shown, omitted ? `${label}, the largest ${SERIES_MAX} of ${series.length}` : label);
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
