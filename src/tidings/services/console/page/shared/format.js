// Numbers, times and values, as people read them.

/** Return a function that formats numbers, with an exponent if they are outside [from, below). */
export function numberFormat(options, from, below) {
  const { maximumSignificantDigits } = options;
  const plain = new Intl.NumberFormat("en", { signDisplay: "negative", ...options });
  const scientific = new Intl.NumberFormat("en", {
    notation: "scientific",
    maximumSignificantDigits,
  });
  return (value) => {
    const isExtreme = value !== 0 && (Math.abs(value) < from || Math.abs(value) >= below);
    return (isExtreme ? scientific : plain).format(value);
  };
}

/** A format that rounds neither the digits before the point, nor a small number to zero. */
const withDigits = (maximumSignificantDigits, maximumFractionDigits) =>
  numberFormat(
    { maximumSignificantDigits, maximumFractionDigits, roundingPriority: "morePrecision" },
    1e-9,
    2 ** 53,
  );

const precise = withDigits(6, 3);
const short = withDigits(3, 0);

export const count = (value) => (value === null || value === undefined ? "–" : precise(value));

export const plural = (value, one, many = `${one}s`) =>
  `${count(value)} ${value === 1 ? one : many}`;

export function size(bytes) {
  if (bytes === null || bytes === undefined) return "–";
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let unit = 0;
  while (bytes >= 1024 && unit < units.length - 1) {
    bytes /= 1024;
    unit += 1;
  }
  return `${short(bytes)} ${units[unit]}`;
}

export function rate(value) {
  if (!(value > 0)) return "–";
  return value < 0.95
    ? `${count(Math.max(Math.round(value * 60), 1))}/min`
    : `${count(Math.round(value))}/s`;
}

export function duration(ms) {
  const units = [
    ["day", 86400000],
    ["hour", 3600000],
    ["minute", 60000],
    ["second", 1000],
    ["millisecond", 1],
  ];
  const [unit, one] = units.find(([, each]) => ms >= each) ?? units.at(-1);
  return plural(Math.round((ms / one) * 10) / 10, unit);
}

export const milliseconds = (seconds) => (seconds === null ? "–" : `${short(seconds * 1000)} ms`);

const two = (value) => String(value).padStart(2, "0");

export function day(time) {
  return `${String(time.getFullYear()).padStart(4, "0")}-${two(time.getMonth() + 1)}-${two(time.getDate())}`;
}

export function clock(time, withMilliseconds = true) {
  const text = `${two(time.getHours())}:${two(time.getMinutes())}:${two(time.getSeconds())}`;
  return withMilliseconds ? `${text}.${String(time.getMilliseconds()).padStart(3, "0")}` : text;
}

export const TIME_ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone;

/** The minutes by which local time is ahead of UTC. */
export const utcOffset = (ms = Date.now()) => -new Date(ms).getTimezoneOffset();

/** The date and the time of day, such as ["2026-01-31", "12:00:00.000"], of a time in UTC. */
export const utcParts = (ms) => new Date(ms).toISOString().slice(0, -1).split("T");

/** The offset at a given time, such as `UTC+01:00`. */
export function offsetName(ms) {
  const minutes = Math.abs(utcOffset(ms));
  const sign = utcOffset(ms) < 0 ? "−" : "+";
  return minutes ? `UTC${sign}${two(Math.floor(minutes / 60))}:${two(minutes % 60)}` : "UTC";
}

/** The browser's time zone, such as `Europe/Berlin (UTC+01:00)`. */
export const zoneName = () => (TIME_ZONE === "UTC" ? "UTC" : `${TIME_ZONE} (${offsetName()})`);

export const hourAgo = () => Date.now() - 3600000;

/** A time as inputs for times have it. */
export function localTime(ms) {
  const time = new Date(ms);
  return `${day(time)}T${clock(time, false)}`;
}

/** The time of day, after the date if that is not today. */
export function moment(ms, withMilliseconds = true) {
  if (ms === -1) return "no time";
  const time = new Date(ms);
  const text = clock(time, withMilliseconds);
  return day(time) === day(new Date()) ? text : `${day(time)} ${text}`;
}

/** The date, the time of day and the zone. */
export const fullTime = (ms) =>
  ms === -1 ? "none" : `${day(new Date(ms))} ${clock(new Date(ms))} ${offsetName(ms)}`;

export function since(ms) {
  const seconds = Math.max(Math.round((Date.now() - ms) / 1000), 0);
  if (seconds < 120) return plural(seconds, "second");
  if (seconds < 7200) return plural(Math.round(seconds / 60), "minute");
  return plural(Math.round(seconds / 3600), "hour");
}
