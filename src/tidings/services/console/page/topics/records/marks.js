// Marks the words of a search in text.

import { h } from "../../shared/dom.js";

/** How much is shown before a word that is far from the beginning. */
const BEFORE = matchMedia("(max-width: 900px)").matches ? 16 : 40;
const LINE_MAX = 300;

/** A pattern for the words of a search: what is in quotes is one, and so is a part of JSON. */
function wordsOf(find) {
  const whole = find.includes('"') ? find.replace(/\s*([:,{}[\]])\s*/g, "$1") : find;
  const words = whole.match(/(?:"[^"]*"?|[^\s"])+/g) ?? [];
  const escaped = (text) => text.replace(/[\\^$.*+?()[\]{}|/]/g, "\\$&");
  const patterns = words
    .map((word) => word.match(/^"([^"]+)"?$/)?.[1] ?? word)
    // Serializers put spaces around these signs, or none.
    .map((word) =>
      word
        .split(/([:,{}[\]])/)
        .filter(Boolean)
        .map(escaped)
        .join("\\s*"),
    );
  return new RegExp(patterns.join("|"), "giu");
}

/** The beginning of a key or value, on one line. */
export function firstLine({ kind, text }) {
  if (kind === "null") return "null";
  return oneLine(text.slice(0, LINE_MAX)) || "empty";
}

const oneLine = (text) => text.replace(/[\t\n\r]+/g, " ");

/** The part of a value where a word is, so that it can be seen on one line. */
export function around(content, find) {
  const place = find.trim() ? content.text.search(wordsOf(find)) : -1;
  if (place < 2 * BEFORE) return firstLine(content);
  return `…${oneLine(content.text.slice(place - BEFORE, place - BEFORE + LINE_MAX))}`;
}

/** A line with the words of a search marked wherever they are. */
export function marked(text, find) {
  if (!find.trim()) return text;
  const parts = [];
  let end = 0;
  for (const found of text.matchAll(wordsOf(find))) {
    parts.push(text.slice(end, found.index), h("mark", {}, found[0]));
    end = found.index + found[0].length;
  }
  return [...parts, text.slice(end)];
}
