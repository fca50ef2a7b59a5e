// JSON with line breaks and colours.

import { h } from "./dom.js";

const TOKEN = /"(?:[^"\\]|\\.)*"|[{}[\],:]|[^\s{}[\],:"]+/g;

const LINE_MAX = 64;

/** How much of a text has colours: a browser is slow with many elements. */
const COLOURED_MAX = 20000;

/** JSON with line breaks and colours. Numbers and strings stay as they are written: no digit is lost. */
export function pretty(text) {
  const parts = [];
  const tokens = text.match(TOKEN) ?? [];
  const short = shortOnes(tokens);
  let depth = 0;
  // The end of what stands on one line, if we are in such a part.
  let flatUntil = -1;
  let plain = "";
  const flush = () => {
    if (plain) parts.push(plain);
    plain = "";
  };
  const lineBreak = () => (flatUntil < 0 ? `\n${"  ".repeat(depth)}` : " ");
  tokens.forEach((token, place) => {
    const next = tokens[place + 1];
    if (token === "{" || token === "[") {
      if (flatUntil < 0 && depth > 0 && short.has(place)) flatUntil = short.get(place);
      depth += 1;
      const isEmpty = next === "}" || next === "]";
      plain += isEmpty || (flatUntil >= 0 && token === "[") ? token : `${token}${lineBreak()}`;
    } else if (token === "}" || token === "]") {
      const before = tokens[place - 1];
      depth -= 1;
      plain +=
        before === "{" || before === "[" || (flatUntil >= 0 && token === "]")
          ? token
          : `${lineBreak()}${token}`;
      if (place === flatUntil) flatUntil = -1;
    } else if (token === ",") plain += `,${lineBreak()}`;
    else if (token === ":") plain += ": ";
    else if (place > COLOURED_MAX) plain += token;
    else {
      flush();
      const kind = token[0] !== '"' ? "literal" : next === ":" ? "name" : "string";
      parts.push(h("span", { class: kind }, token));
    }
  });
  flush();
  return parts;
}

/** The same without colours. */
export const prettyText = (text) => h("pre", {}, pretty(text)).textContent;

/**
 * The places of objects and arrays that fit on one line, with those of their ends.
 *
 * Lists of objects do not: each object gets a line, so that versions can be compared.
 */
function shortOnes(tokens) {
  const found = new Map();
  const open = [];
  let length = 0;
  tokens.forEach((token, place) => {
    if (token === "{" || token === "[") {
      open.push({ place, before: length, isLong: token === "[" && tokens[place + 1] === "{" });
    }
    length += token.length + 1;
    if (token === "}" || token === "]") {
      const part = open.pop();
      if (!part) return;
      const isLong = part.isLong || length - part.before > LINE_MAX;
      if (!isLong) found.set(part.place, place);
      else if (open.length) open.at(-1).isLong = true;
    }
  });
  return found;
}

const BLOCK_LINES = 200;

/** Put a long text into blocks. The browser lays out only those that are to be seen. */
export function inBlocks(parts) {
  const blocks = [];
  let block = [];
  let lines = 0;
  const pieces = parts.flatMap((part) =>
    typeof part === "string" ? (part.match(/[^\n]*\n|[^\n]+$/g) ?? []) : [part],
  );
  for (const piece of pieces) {
    block.push(piece);
    if (typeof piece !== "string" || !piece.endsWith("\n")) continue;
    lines += 1;
    if (lines % BLOCK_LINES) continue;
    blocks.push(h("span", { class: "block" }, block));
    block = [];
  }
  return blocks.length ? [...blocks, h("span", { class: "block" }, block)] : parts;
}
