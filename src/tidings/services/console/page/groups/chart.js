// Line charts over time, with ticks on both axes.

import { h, svg } from "../shared/dom.js";
import { count, moment, numberFormat, utcOffset, utcParts } from "../shared/format.js";

const LIVE_MS = 5 * 60000;
const INTERVALS_MAX = 4;
const DAY_MS = 86400000;
const TIME_STEPS_MS = [1, 5, 15, 30, 60, 120, 300, 900, 1800, 3600, 10800, 21600, 43200].map(
  (seconds) => seconds * 1000,
);
const VALUE_STEP_MIN = 1e-300;
const compact = numberFormat({ notation: "compact", maximumSignificantDigits: 3 }, 0.001, 1e15);

/**
 * Draw series of [name, points], where a point is [epoch milliseconds, value].
 *
 * A live chart covers at least the last five minutes. Several series get a legend.
 *
 * An `axis` of the kind "instant" is in the browser's time zone. One of the kinds "date",
 * "time of day" and "date and time" has no zone, and its times count as UTC.
 */
export function chart(series, label, { isLive = false, axis = "instant" } = {}) {
  const points = series.flatMap(([, ofSeries]) => ofSeries);
  const [times, values] = [0, 1].map((place) => points.map((point) => point[place]));
  const end = Math.max(...times);
  const start = Math.min(...times, isLive ? end - LIVE_MS : end);
  const levels = valueTicks(values);
  const x = (time) => (100 * (time - start)) / (end - start || 1);
  // Halves, because the difference of two large numbers can overflow.
  const belowTop = (value) => levels.at(-1) / 2 - value / 2;
  const y = (value) => 100 * (belowTop(value) / belowTop(levels[0]));
  // "h0" draws a dot for a series of one point.
  const path = (line) => `M${line.map(([time, value]) => `${x(time)} ${y(value)}`).join("L")}h0`;
  const period = `${timeText(start, axis)} to ${isLive ? "now" : timeText(end, axis)}`;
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
        svg("text", { class: "y", x: -8, y: `${y(value)}%` }, compact(value)),
      ]),
      ...timeTicks(start, end, axis).flatMap(([time, text]) => [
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

/** The smallest 1, 2 or 5 times a power of ten that is at least a given step. */
function roundStep(least) {
  const power = 10 ** Math.floor(Math.log10(least));
  return [1, 2, 5, 10].find((factor) => factor * power >= least) * power;
}

const multiples = (step, first, last) =>
  Array.from({ length: last - first + 1 }, (_, index) => (first + index) * step || 0);

/** Round values that enclose the data and zero. */
function valueTicks(values) {
  const lowest = Math.min(...values, 0);
  const highest = Math.max(...values, 0) || (lowest ? 0 : 1);
  const least = highest / INTERVALS_MAX - lowest / INTERVALS_MAX;
  const step = roundStep(Math.max(least, values.every(Number.isInteger) ? 1 : VALUE_STEP_MIN));
  return multiples(step, Math.floor(lowest / step), Math.ceil(highest / step)).map((value) =>
    Math.max(Math.min(value, Number.MAX_VALUE), -Number.MAX_VALUE),
  );
}

function timeText(ms, axis) {
  if (axis === "instant") return moment(ms, false);
  const [date, time] = utcParts(ms);
  const seconds = time.slice(0, "00:00:00".length);
  return { date, "time of day": seconds }[axis] ?? `${date} ${seconds}`;
}

/** Round times within a period, as [time, label]. */
function timeTicks(start, end, axis) {
  const least = (end - start) / INTERVALS_MAX;
  const step =
    (axis !== "date" && TIME_STEPS_MS.find((candidate) => candidate >= least)) ||
    roundStep(Math.max(least / DAY_MS, 1)) * DAY_MS;
  const offsetAt = (time) => (axis === "instant" ? utcOffset(time) * 60000 : 0);
  const toLocal = (time) => time + offsetAt(time);
  const tick = (local) => {
    const time = local - offsetAt(local - offsetAt(local));
    const [date, clock] = utcParts(local);
    const text = clock.slice(0, (step < 60000 ? "00:00:00" : "00:00").length);
    const isDay = local % DAY_MS === 0 && axis !== "time of day";
    // The clocks skip some times when summer time begins.
    return isDay || toLocal(time) === local ? [[time, isDay ? date : text]] : [];
  };
  const [first, last] = [Math.ceil(toLocal(start) / step), Math.floor(toLocal(end) / step)];
  return multiples(step, first, last)
    .flatMap(tick)
    .filter(([time]) => time >= start && time <= end);
}
