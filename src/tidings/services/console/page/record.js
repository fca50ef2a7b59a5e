// One record: its line in a list, and its details.

import { get, rangesOf, recordLine, topicPath } from "./api.js";
import { changing, copy, h } from "./dom.js";
import { count, day, moment, offsetName, size } from "./format.js";
import { inBlocks, pretty } from "./json.js";
import { around, firstLine, marked } from "./marks.js";
import { produce } from "./produce.js";
import { resend } from "./resend.js";

/** The most characters of a header that is shown beside the value. */
const BESIDE_MAX = 120;

const FATES = {
  open: "open: read_committed consumers wait for it",
  aborted: "aborted: only read_uncommitted consumers see it",
};

export const placeOf = ({ partition, offset }, topic) =>
  topic.partitions.length > 1 ? `${partition}:${offset}` : `${offset}`;

/** A line that opens the details; the words of a search are marked in it. */
export function recordRow(record, topic, find) {
  const { key, value, transaction } = record;
  const head = h(
    "button",
    { class: "row", "aria-expanded": "false", onclick: toggle },
    h("time", {}, moment(record.time_ms)),
    h("span", { class: "offset" }, placeOf(record, topic)),
    h("span", { class: `key ${kindOf(key)}` }, marked(firstLine(key), find)),
    h(
      "span",
      { class: `value ${kindOf(value)}` },
      transaction && h("em", { class: "bad" }, `${transaction} `),
      marked(around(value, find), find),
    ),
  );
  const isOpen = () => head.getAttribute("aria-expanded") === "true";
  async function toggle() {
    head.setAttribute("aria-expanded", !isOpen());
    head.nextElementSibling?.remove();
    if (!isOpen()) return;
    const shown = details(await whole(record, topic), topic);
    // The line may have been clicked again meanwhile.
    if (isOpen() && !head.nextElementSibling) head.after(shown);
  }
  return h("li", {}, head);
}

function details(record, topic) {
  const { key, value, headers, transaction } = record;
  // A stack trace needs the full width.
  const long = headers.filter(([, { text }]) => text.length > BESIDE_MAX || text.includes("\n"));
  const short = headers.filter((header) => !long.includes(header));
  const term = (name, content, kind) => [h("dt", { class: kind }, name), h("dd", {}, content)];
  return h(
    "div",
    { class: "details" },
    h(
      "div",
      {},
      h(
        "dl",
        {},
        term("Time", timeOf(record)),
        term("Partition", `${record.partition}`),
        term("Offset", count(record.offset)),
        transaction && term("Transaction", FATES[transaction]),
        value.schema && term("Schema", schemaOf(value)),
        term("Key", code(key)),
        term("Headers", h("span", { class: "dim" }, headers.length ? "" : "none")),
        short.map(([name, content]) => term(name, code(content), "header")),
      ),
      body(value),
      long.map(([name, content]) =>
        h("figure", {}, h("figcaption", {}, "Header ", h("code", {}, name)), body(content)),
      ),
    ),
    footer(record, topic),
  );
}

function footer(record, topic) {
  const address = topicPath(topic.name, `/records/${record.partition}/${record.offset}`);
  const again = () => produce(topic.name, topic.partitions.length, record);
  return h(
    "footer",
    {},
    h("button", { onclick: () => copy(record.value.text) }, "Copy value"),
    h("button", { onclick: async () => copy(await recordLine(topic.name, record)) }, "Copy record"),
    h(
      "a",
      { class: "button", href: `/api/${address}?download=value`, download: true },
      `Download value, ${size(record.value.size)}`,
    ),
    changing(h("button", { onclick: again }, "Produce again…")),
    !record.transaction &&
      changing(
        h("button", { onclick: () => resend(topic, { rest: rangesOf([record]) }) }, "Send to…"),
      ),
  );
}

function timeOf({ time_ms: ms }) {
  return ms < 0 ? "none" : `${day(new Date(ms))} ${moment(ms).split(" ").at(-1)} ${offsetName(ms)}`;
}

/** What is not there, and what is empty, looks different from text with these words. */
const kindOf = ({ kind, text }) => (kind !== "null" && text === "" ? "null" : kind);
const textOf = ({ kind, text }) => (kind === "null" ? "null" : text || "empty");

const code = (content) => h("code", { class: kindOf(content) }, textOf(content));

function schemaOf({ schema, subject, version }) {
  if (!subject) return schema;
  return h("a", { href: `/schemas/${encodeURIComponent(subject)}?version=${version}` }, schema);
}

function body(value) {
  if (kindOf(value) === "null") return h("pre", { class: "null" }, textOf(value));
  return h(
    "pre",
    { class: value.kind, tabindex: "0" },
    inBlocks(value.kind === "json" && !value.is_cut ? pretty(value.text) : [value.text]),
    value.is_cut && h("em", {}, `\nTruncated; the value has ${size(value.size)}`),
  );
}

/** A record with all of its text: a list has only the beginning of long ones. */
async function whole(record, topic) {
  const parts = [record.key, record.value, ...record.headers.map(([, content]) => content)];
  if (!parts.some((part) => part.is_cut)) return record;
  return get(topicPath(topic.name, `/records/${record.partition}/${record.offset}`));
}
