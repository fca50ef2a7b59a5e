// A line over the last minutes.

import { h, svg } from "./dom.js";
import { clock, count, moment } from "./format.js";

const WIDTH = 720;
const HEIGHT = 120;
const MINUTES = 5;

/** Draw points [milliseconds since 1970, value]; a live chart ends now. */
export function chart(points, label, { isLive = true } = {}) {
  const end = points.at(-1)[0];
  const start = isLive ? Math.min(points[0][0], end - MINUTES * 60000) : points[0][0];
  const highest = Math.max(...points.map(([, value]) => value), 1);
  const x = (time) => ((time - start) / (end - start)) * WIDTH;
  const y = (value) => HEIGHT - 2 - (value / highest) * (HEIGHT - 8);
  const line = points
    .map(
      ([time, value], place) => `${place ? "L" : "M"}${x(time).toFixed(1)} ${y(value).toFixed(1)}`,
    )
    .join("");
  const area = `${line}L${WIDTH} ${HEIGHT}L${x(points[0][0]).toFixed(1)} ${HEIGHT}Z`;
  const last = points.at(-1);
  return h(
    "figure",
    { class: "chart" },
    h(
      "figcaption",
      {},
      h("span", {}, points.length > 1 ? label : `${label}, measured from now on`),
      h("span", {}, `highest ${count(Math.max(...points.map(([, value]) => value)))}`),
    ),
    svg(
      "svg",
      {
        viewBox: `0 0 ${WIDTH} ${HEIGHT}`,
        preserveAspectRatio: "none",
        role: "img",
        "aria-label": `${label}: ${last[1]} ${isLive ? "now" : "at the end"}`,
      },
      svg("path", { class: "area", d: area }),
      svg("path", { class: "line", d: line, "vector-effect": "non-scaling-stroke" }),
    ),
    h(
      "div",
      { class: "axis" },
      h("span", {}, isLive ? clock(new Date(start), false) : moment(start, false)),
      h("span", {}, isLive ? "now" : moment(end, false)),
    ),
  );
}
