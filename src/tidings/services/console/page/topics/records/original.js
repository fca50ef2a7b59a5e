// The link from a dead letter to its original, and the note if the link finds no such record.

/** The query that opens the records of an origin at the original. `letterMs` is the letter's time. */
export function originalQuery({ partition, offset, time_ms: ms }, letterMs) {
  const time = ms === undefined ? { failed: letterMs } : { written: ms };
  return new URLSearchParams({ partition, order: "offset", offset, ...time });
}

/** Why `first`, the first record of the list, is not the original that `query` asks for, or "". */
export function originalNote(query, first) {
  if (!query.has("written") && !query.has("failed")) return "";
  const [offset, written, failed] = ["offset", "written", "failed"].map((name) =>
    Number(query.get(name) ?? NaN),
  );
  if (first?.offset !== offset) {
    const rest = first ? " The list begins with a later record." : "";
    return `The original is gone: offset ${offset} has no record any more.${rest}`;
  }
  if (query.has("written") && first.time_ms !== written)
    return `The original is gone: offset ${offset} now has another record.`;
  if (first.time_ms > failed)
    return `The record at offset ${offset} is newer than its dead letter, so it may not be the original.`;
  return "";
}
