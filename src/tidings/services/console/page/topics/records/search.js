// Asks for the records of a search, as they are found.

import { lines, topicPath } from "../../shared/api.js";

/** The most requests of a search. Each takes some seconds at most. */
const STEPS_MAX = 100;

const isRecord = (line) => line.offset !== undefined;

/**
 * Yield `{ records, looked, reached, rest }` until everything was looked at: what was found since the
 * last time, how many records were looked at, up to which time, and where another search goes on.
 */
export async function* search(topic, query, rest, signal) {
  let before = 0;
  let last = { rest };
  for (let step = 0; step < STEPS_MAX; step += 1) {
    // Records before the next line about the progress: another search would find them again.
    const waiting = [];
    const asked = { ...query, id: topic.id, rest: last.rest };
    for await (const some of lines(topicPath(topic.name, "/records"), asked, signal)) {
      const place = some.findLastIndex((line) => !isRecord(line));
      waiting.push(...some.filter(isRecord));
      if (place < 0) continue;
      last = some[place];
      yield {
        records: waiting.splice(0, waiting.length - (some.length - 1 - place)),
        looked: before + last.looked_at,
        reached: last.reached_ms,
        rest: last.rest,
        warnings: last.warnings,
      };
    }
    if (!last.rest) return;
    before += last.looked_at;
  }
}
