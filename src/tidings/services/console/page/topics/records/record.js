// One record: its line in a list, and its details.

import { get, recordLine, topicPath, url } from "../../shared/api.js";
import { changing, copy, h } from "../../shared/dom.js";
import { count, fullTime, moment, size } from "../../shared/format.js";
import { inBlocks, pretty } from "../../shared/json.js";
import { pageOf } from "../../shared/names.js";
import { sendRecord } from "../sending/produce.js";
import { discard } from "../sending/resend.js";
import { decodedNumber, failureSummary, shortReason } from "./failure.js";
import { around, firstLine, marked } from "./marks.js";

/** The most characters of a header that is shown beside the value. */
const BESIDE_MAX = 120;

/** The same for a header's name. With a longer one, all headers are shown below the value. */
const NAME_BESIDE_MAX = 16;

const FATES = {
  open: "open: read_committed consumers wait for it",
  aborted: "aborted: only read_uncommitted consumers see it",
};

export const placeOf = ({ partition, offset }, topic) =>
  topic.partitions.length > 1 ? `${partition}:${offset}` : `${offset}`;

/** A line that opens the details; the words of a search are marked in it. */
export function recordRow(record, topic, find) {
  const { key, value, transaction, failure, missing, doubt } = record;
  const reason = failure && shortReason(failure);
  const head = h(
    "button",
    { class: "row", "aria-expanded": "false", onclick: toggle },
    h("time", {}, moment(record.time_ms)),
    h("span", { class: "offset" }, placeOf(record, topic)),
    h("span", { class: `key ${kindOf(key)}` }, !missing && marked(firstLine(key), find)),
    h(
      "span",
      { class: `value ${kindOf(value)}` },
      transaction && h("em", { class: "bad" }, `${transaction} `),
      doubt && h("em", { class: "bad", title: doubt }, "possibly another job "),
      missing
        ? h("em", { class: "bad", title: missing }, `No job: ${missing}`)
        : marked(around(value, find), find),
    ),
    h("span", { class: "fate" }, reason ? h("span", { class: "reason" }, reason) : null),
  );
  const isOpen = () => head.getAttribute("aria-expanded") === "true";
  async function toggle() {
    head.setAttribute("aria-expanded", !isOpen());
    head.nextElementSibling?.remove();
    if (!isOpen()) return;
    const complete = await whole(record, topic).catch((error) => {
      head.setAttribute("aria-expanded", false);
      throw error;
    });
    const shown = details(complete, topic);
    // The line may have been clicked again meanwhile.
    if (isOpen() && !head.nextElementSibling) head.after(shown);
  }
  return h("li", {}, head);
}

/** Show where the record of a row was sent. */
export function showMarks(row, marks) {
  const fate = row.querySelector(".fate");
  for (const badge of fate.querySelectorAll(".badge")) badge.remove();
  const badgeOf = ({ words, isCertain }) =>
    h("span", { class: isCertain ? "badge sent" : "badge" }, words);
  fate.prepend(...marks.map(badgeOf));
}

function details(record, topic) {
  const { key, value, headers, transaction, failure, missing } = record;
  // A stack trace needs the full width.
  const long = headers.filter(([, { text }]) => text.length > BESIDE_MAX || text.includes("\n"));
  const short = headers.filter((header) => !long.includes(header));
  const term = (name, content, kind) => [h("dt", { class: kind }, name), h("dd", {}, content)];
  const ofFailure = new Set(failure?.indexes.map((index) => headers[index]));
  const numberIn = (header) => ofFailure.has(header) && decodedNumber(...header);
  const list = [
    term("Headers", h("span", { class: "dim" }, headers.length ? "" : "none")),
    short.map((header) => term(header[0], [numberIn(header), code(header[1])], "header")),
  ];
  const isBelow = short.some(([name]) => name.length > NAME_BESIDE_MAX);
  return h(
    "div",
    { class: "details" },
    failure && failureSummary(record),
    actions(record, topic),
    h(
      "div",
      {},
      h(
        "dl",
        {},
        term("Time", fullTime(record.time_ms)),
        term("Partition", `${record.partition}`),
        term("Offset", count(record.offset)),
        transaction && term("Transaction", FATES[transaction]),
        value.schema && term("Schema", schemaOf(value)),
        !missing && term("Key", code(key)),
        !isBelow && list,
      ),
      !missing && body(value),
      isBelow && h("dl", { class: "wide" }, list),
      long.map(([name, content]) =>
        h("figure", {}, h("figcaption", {}, "Header ", h("code", {}, name)), body(content)),
      ),
    ),
  );
}

function actions(record, topic) {
  const sendButton = (text, isCopy, kind) =>
    changing(h("button", { class: kind, onclick: () => sendRecord(topic, record, isCopy) }, text));
  return h(
    "p",
    { class: "buttons" },
    !record.transaction && sendButton("Send to…", false, record.failure && "primary"),
    record.failure &&
      changing(h("button", { onclick: () => discard(topic, { record }) }, "Discard…")),
    sendButton("Produce again…", true),
    !record.missing && h("button", { onclick: () => copy(record.value.text) }, "Copy value"),
    h("button", { onclick: async () => copy(await recordLine(topic.name, record)) }, "Copy record"),
    !record.missing &&
      h(
        "button",
        { onclick: () => downloadValue(record, topic) },
        `Download value, ${size(record.value.size)}`,
      ),
  );
}

const pathOf = ({ partition, offset }, topic) =>
  topicPath(topic.name, `/records/${partition}/${offset}`);

/** A browser does not show why a download has failed, so the record is requested first. */
async function downloadValue(record, topic) {
  const [path, query] = [pathOf(record, topic), { id: record.topic_id }];
  const { missing } = await get(path, query);
  if (missing) throw new Error(`The letter has no job any more: ${missing}.`);
  h("a", { href: url(`/api/${path}`, { ...query, download: "value" }), download: true }).click();
}

/** What is not there, and what is empty, looks different from text with these words. */
const kindOf = ({ kind, text }) => (kind !== "null" && text === "" ? "null" : kind);
const textOf = ({ kind, text }) => (kind === "null" ? "null" : text || "empty");

const code = (content) => h("code", { class: kindOf(content) }, textOf(content));

function schemaOf({ schema, subject, version }) {
  if (!subject) return schema;
  return h("a", { href: `${pageOf("schemas", subject)}?version=${version}` }, schema);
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
  return { ...record, ...(await get(pathOf(record, topic), { id: record.topic_id })) };
}
