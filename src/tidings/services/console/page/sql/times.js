// The dates and times of a result.
//
// Only a timestamp with a zone is an instant, which is shown in the browser's zone. All others are
// shown as they are written. They are handled as if in UTC, which skips and repeats no hour.

import { clock, day, utcParts } from "../shared/format.js";

export const TIME_TYPES = ["time", "date", "time of day"];

const ISO_TIME = /^(\d{4}-\d\d-\d\d)?[T ]?(\d\d:\d\d:\d\d(?:\.\d+)?)?(Z|[+-]\d\d(?::\d\d)?)?$/;

/** Return `{ ms, hasZone }` for a cell; undefined for null, infinity, or a year beyond 1 to 9999. */
export function parseTime(value) {
  const match = ISO_TIME.exec(value);
  if (!match) return undefined;
  const [, date = "1970-01-01", time = "00:00:00", zone] = match;
  const offset = zone?.length === "+01".length ? `${zone}:00` : zone;
  return { ms: Date.parse(`${date}T${time}${offset ?? "Z"}`), hasZone: Boolean(zone) };
}

/** The kind of axis for a column, as `chart` takes it. */
export function axisOf(type, values) {
  if (type !== "time") return type;
  return values.some((value) => parseTime(value)?.hasZone) ? "instant" : "date and time";
}

/** Format a timestamp. Values such as infinity stay as they are. */
export function timestampText(value) {
  const time = parseTime(value);
  if (!time) return value;
  const local = new Date(time.ms);
  return (time.hasZone ? [day(local), clock(local)] : utcParts(time.ms)).join(" ");
}

/** A number by which dates and times can be sorted. */
export const timeOrder = (value) =>
  parseTime(value)?.ms ?? (/^-|BC/.test(value) ? -Infinity : Infinity);
