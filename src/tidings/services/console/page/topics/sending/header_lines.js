// The headers of a record as lines of text that can be edited without changing the other lines.

import { field } from "../../shared/dialogs.js";
import { h } from "../../shared/dom.js";

const EXACT = '["name", "a\\nb"], ["name", null] or ["name", {"base64": "AAAAAg=="}]';

/**
 * An input with a line for each header. `shown` are the headers as the list shows them, and
 * `stored` are the same headers as `tidings consume --json` prints them.
 */
export function headerLines(shown, stored) {
  const oldLines = stored.map((pair, index) => lineOf(shown[index][1], pair));
  const input = h("textarea", {
    name: "headers",
    value: oldLines.join("\n"),
    placeholder: "name: value",
    autocomplete: "off",
    spellcheck: "false",
    wrap: "off",
  });
  const fit = () => {
    input.rows = Math.min(input.value.split("\n").length + 1, 8);
  };
  fit();
  return {
    field: field("Headers", input, `One per line: name: value, or exactly, as in ${EXACT}`),
    /** Take the lines of some of the record's headers out, or put them back. */
    setRemoved(indexes, isRemoved) {
      const chosen = new Set(indexes);
      const kept = oldLines.filter((_, index) => !chosen.has(index));
      const removed = oldLines.filter((_, index) => chosen.has(index));
      const lines = input.value.split("\n").filter((line) => line && !removed.includes(line));
      if (isRemoved) input.value = lines.join("\n");
      else if (lines.join("\n") === kept.join("\n")) input.value = oldLines.join("\n");
      else input.value = [...lines, ...removed].join("\n");
      fit();
    },
    /** Whether the lines are the record's own, except for those at the `removed` indexes. */
    isOld: (removed = []) =>
      input.value === oldLines.filter((_, index) => !removed.includes(index)).join("\n"),
    /** The headers as the server takes them. A line that was not edited keeps its bytes. */
    pairs() {
      const unused = [...oldLines];
      const lines = input.value.split("\n").filter((line) => line.trim());
      return lines.map((line) => {
        const index = unused.indexOf(line);
        if (index < 0) return parse(line);
        unused[index] = null;
        return stored[index].map(contentOf);
      });
    },
  };
}

const isPlain = (text) => text !== "" && text === text.trim() && !/[\p{Cc}]/u.test(text);

/** `name: value` if that can be read back unchanged, and otherwise a pair in JSON. */
function lineOf({ kind, text, subject, is_cut: isCut }, [name, value]) {
  const hasPlainName = typeof name === "string" && isPlain(name) && !/^\[|:/.test(name);
  const hasPlainValue = kind !== "hex" && !subject && !isCut && isPlain(text);
  // JSON is shown without its escapes. Other differences come from the topic's header formats.
  const plain = kind === "json" && typeof value === "string" && text.includes('"') ? value : text;
  return hasPlainName && hasPlainValue ? `${name}: ${plain}` : JSON.stringify([name, value]);
}

function parse(line) {
  const invalid = new Error(`“${line}” is not a header. Use name: value, ${EXACT}.`);
  if (!line.trim().startsWith("[")) {
    const colon = line.indexOf(":");
    if (colon < 1) throw invalid;
    return [line.slice(0, colon).trim(), { text: line.slice(colon + 1).trim(), has_format: true }];
  }
  let pair;
  try {
    pair = JSON.parse(line);
  } catch {
    throw invalid;
  }
  const isContent = (each) =>
    each === null || typeof each === "string" || Object.keys(each).join() === "base64";
  if (pair.length !== 2 || pair[0] === null || !pair.every(isContent)) throw invalid;
  return pair.map(contentOf);
}

const contentOf = (json) => (typeof json === "string" ? { text: json } : (json ?? {}));
