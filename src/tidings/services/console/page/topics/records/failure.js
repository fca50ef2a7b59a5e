// Where a dead letter came from, and why it failed.

import { h } from "../../shared/dom.js";
import { count, fullTime, plural } from "../../shared/format.js";
import { pageOf } from "../../shared/names.js";
import { originalQuery } from "./original.js";

const REASON_CHARACTERS_MAX = 200;

/** What Spring writes before the message of the listener's own exception. */
const WRAPPER = /^Listener (?:failed|method '.*?' threw exception); /;

/** The reason of a failure on one line, or "". */
export function shortReason({ reason: { error, cause, message } }) {
  const parts = [(cause ?? error)?.split(".").at(-1), message?.replace(WRAPPER, "").split("\n")[0]];
  return parts.filter(Boolean).join(": ").slice(0, REASON_CHARACTERS_MAX);
}

/** The summary of what the server has read from a record's headers. */
export function failureSummary({ failure: { origins, reason }, time_ms: ms, missing, doubt }) {
  const { error, cause, message, group, attempts } = reason;
  const term = (name, ...content) => [h("dt", {}, name), h("dd", {}, content)];
  return h(
    "dl",
    { class: "failure" },
    origins.map((origin, index) =>
      term(index ? "And before from" : "Came from", placeOf(origin, ms)),
    ),
    missing &&
      term("No job", h("span", { class: "bad" }, `The letter cannot be sent: ${missing}.`)),
    doubt &&
      term("In doubt", h("span", { class: "bad" }, `Check the job before you send it: ${doubt}.`)),
    (cause ?? error) && term("Failed with", h("code", {}, cause ?? error)),
    message && term("Message", h("span", { class: "message" }, message)),
    group && term("Consumer", group),
    attempts !== undefined && term("Tried", plural(attempts, "time")),
  );
}

/** The number or time in a header of a failure, if the header is shown in hex. */
export function decodedNumber(name, { kind, text, size }) {
  if (kind !== "hex" || size > 8) return null;
  const number = Number(`0x${text.replaceAll(" ", "")}`);
  const words = name.endsWith("timestamp") ? fullTime(number) : count(number);
  return Number.isSafeInteger(number) && !words.includes("NaN") && `${words}  `;
}

function placeOf(origin, letterMs) {
  const { topic, partition, offset, time_ms: ms } = origin;
  const query = originalQuery(origin, letterMs);
  const isExact = partition !== undefined && offset !== undefined;
  return [
    h("a", { href: `${pageOf("topics", topic)}${isExact ? `?${query}` : ""}` }, topic),
    partition !== undefined && `, partition ${partition}`,
    offset !== undefined && `, offset ${count(offset)}`,
    ms !== undefined && `, written ${fullTime(ms)}`,
  ];
}
