// Commands for the user to paste.

import { about } from "./api.js";
import { h } from "./dom.js";

/** A name as one word of a command. */
export const inShell = (name) =>
  /^[\w.:,-]+$/.test(name) ? name : `'${name.replaceAll("'", String.raw`'\''`)}'`;

/** Return a block with a line that ends in a `tidings` command, directed at this cluster. */
export async function commandBlock(line) {
  const { address } = await about();
  return h("pre", {}, `${line} -b ${inShell(address)}`);
}
