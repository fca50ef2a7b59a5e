// Line charts over time, with ticks on both axes.

import { h, svg } from "../shared/dom.js";
import { clock, count, day, moment, utcOffset } from "../shared/format.js";

const LIVE_MS = 5 * 60000;
const INTERVALS_MAX = 4;
const DAY_MS = 86400000;
const TIME_STEPS_MS = [1, 5, 15, 30, 60, 120, 300, 900, 1800, 3600, 10800, 21600, 43200].map(
  (seconds) => seconds * 1000,
);
const COMPACT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

/**
 * Draw series of [name, points], where a point is [epoch milliseconds, value].
 *
 * A live chart covers at least the last five minutes. Several series get a legend.
 */
export function chart(series, label, { isLive = false } = {}) {
  const points = series.flatMap(([, ofSeries]) => ofSeries);
  const [times, values] = [0, 1].map((axis) => points.map((point) => point[axis]));
  const end = Math.max(...times);
  const start = Math.min(...times, isLive ? end - LIVE_MS : end);
  const levels = valueTicks(values);
  const x = (time) => (100 * (time - start)) / (end - start || 1);
  const y = (value) => (100 * (levels.at(-1) - value)) / (levels.at(-1) - levels[0]);
  // "h0" draws a dot for a series of one point.
  const path = (line) => `M${line.map(([time, value]) => `${x(time)} ${y(value)}`).join("L")}h0`;
  const period = `${moment(start, false)} to ${isLive ? "now" : moment(end, false)}`;
  const highest = `highest ${count(Math.max(...values))}`;
  const hasLegend = series.length > 1;
  return h(
    "figure",
    { class: hasLegend ? "chart series" : "chart" },
    h("figcaption", {}, h("span", {}, label), h("span", {}, `${period}, ${highest}`)),
    svg(
      "svg",
      { role: "img", "aria-label": `${label} from ${period}, ${highest}` },
      ...levels.flatMap((value) => [
        svg("line", { x1: 0, x2: "100%", y1: `${y(value)}%`, y2: `${y(value)}%` }),
        svg("text", { class: "y", x: -8, y: `${y(value)}%` }, COMPACT.format(value)),
      ]),
      ...timeTicks(start, end).flatMap(([time, text]) => [
        svg("line", { x1: `${x(time)}%`, x2: `${x(time)}%`, y1: "100%", y2: "104%" }),
        svg("text", { class: "x", x: `${x(time)}%`, y: "100%", dy: 20 }, text),
      ]),
      svg(
        "svg",
        { viewBox: "0 0 100 100", preserveAspectRatio: "none" },
        ...series.map(([, line]) => svg("path", { class: "line", d: path(line) })),
      ),
    ),
    hasLegend &&
      h(
        "ul",
        {},
        series.map(([name]) => h("li", {}, name)),
      ),
  );
}

/** The smallest 1, 2 or 5 times a power of ten that divides a span into few intervals. */
function roundStep(span) {
  const power = 10 ** Math.floor(Math.log10(span / INTERVALS_MAX));
  return [1, 2, 5, 10].find((factor) => factor * power * INTERVALS_MAX >= span) * power;
}

const multiples = (step, first, last) =>
  Array.from({ length: last - first + 1 }, (_, index) => (first + index) * step || 0);

/** Round values that enclose the data and zero. */
function valueTicks(values) {
  const lowest = Math.min(...values, 0);
  const highest = Math.max(...values, 0) || (lowest ? 0 : 1);
  const step = Math.max(roundStep(highest - lowest), values.every(Number.isInteger) ? 1 : 0);
  return multiples(step, Math.floor(lowest / step), Math.ceil(highest / step));
}

/** Round local times within a period, as [time, label]. */
function timeTicks(start, end) {
  const span = end - start;
  const step =
    TIME_STEPS_MS.find((candidate) => candidate * INTERVALS_MAX >= span) ??
    Math.ceil(roundStep(span / DAY_MS)) * DAY_MS;
  const toLocal = (time) => time + utcOffset(time) * 60000;
  const [first, last] = [Math.ceil(toLocal(start) / step), Math.floor(toLocal(end) / step)];
  return multiples(step, first, last).map((local) => {
    const time = local - utcOffset(local - utcOffset(local) * 60000) * 60000;
    const date = new Date(time);
    const text = clock(date, false).slice(0, step < 60000 ? undefined : "00:00".length);
    return [time, local % DAY_MS === 0 ? day(date) : text];
  });
}
