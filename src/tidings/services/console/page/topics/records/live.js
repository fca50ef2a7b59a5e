// Follows the new records of a topic. It holds no connection, because a browser has only six.

import { get, topicPath } from "../../shared/api.js";
import { count, moment, plural } from "../../shared/format.js";
import { sleep } from "../../shared/freshness.js";

const PAUSE_MS = 300;
const RETRY_MS = 1000;

/** A request that takes longer is repeated, because its connection may be dead. */
const TIMEOUT_MS = 15000;

const BEYOND_END = "A partition ends before what was shown. Start Live again after a restore.";

/**
 * Yield `{ records, text, trouble, isCurrent }` until `signal` is aborted, with the newest records first.
 *
 * After a failure that may pass, it continues from its position. Any other failure is thrown.
 */
export async function* follow(topic, query, signal) {
  let [position, came, missed, note, warning] = ["", 0, 0, "", ""];
  let currentMs = Date.now();
  const counts = () => {
    const others = missed ? `, and ${count(missed)} that arrived too fast to show` : "";
    return came ? `${plural(came, "new record")}${others}.` : "Waiting for new records…";
  };
  while (!signal.aborted) {
    let found;
    try {
      const deadline = AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]);
      const asked = { ...query, id: topic.id, position };
      found = await get(topicPath(topic.name, "/live"), asked, deadline);
    } catch (error) {
      // Only some conflicts mean that the topic was created again. The others may pass.
      if (error.status === 409) await topic.load().catch(() => {});
      if (signal.aborted || error.isInvalid || error.isForbidden || topic.isReplaced) throw error;
      const trouble = `Paused since ${moment(currentMs, false)}, and trying again: ${error.message}`;
      yield { records: [], text: came ? counts() : "", trouble, isCurrent: false };
      await sleep(RETRY_MS);
      continue;
    }
    const { records, skipped, behind, notes, problems, warnings } = found;
    [position, currentMs] = [found.position, Date.now()];
    [came, missed] = [came + records.length, missed + skipped];
    note = [...notes, ...problems].at(-1) ?? note;
    // A warning concerns only the records of one response, so any match disproves it.
    warning = came ? "" : warnings.join(" ") || warning;
    yield {
      records,
      text: behind ? `${counts()} ${count(behind)} behind.` : counts(),
      trouble: [note, warning, found.is_beyond_end && BEYOND_END].filter(Boolean).join(" "),
      isCurrent: !found.is_beyond_end,
    };
    if (!behind) await sleep(PAUSE_MS);
  }
}
