// A sending moves records to a topic, or discards them, step by step. The cluster keeps the account,
// so a step that is posted again stores no record twice.

import { send, topicPath } from "../../shared/api.js";
import { produced } from "../../shared/navigate.js";

export const [SENT, IN_DOUBT, DISCARDED] = ["sent", "possibly sent", "discarded"];
export const [NOT_SENT, CLOSED] = ["not sent", "already sent or discarded"];

const MESSAGES_MAX = 100;

const newId = () =>
  [...crypto.getRandomValues(new Uint32Array(3))].map((each) => each.toString(36)).join("");

/**
 * Return a new sending of `total` records. Each of its `steps` has a `partition` and `spans`.
 *
 * Without `to`, it discards them. `choices` go into the query of each request, and `options` into
 * its body.
 */
export function begin(topic, steps, { total, to, choices, ...options }) {
  return {
    topic,
    query: { id: topic.id, to, ...choices },
    body: { sending: newId(), ...options },
    goal: to ? SENT : DISCARDED,
    steps: [...steps],
    total,
    // Runs are [partition, first offset, last offset, outcome, number of records].
    finished: [],
    current: [],
    closedCount: 0,
    messages: [],
  };
}

const recordsIn = ([, first, last, , records]) => records ?? last - first + 1;

/** The runs of all steps so far. Those that follow each other with the same outcome are joined. */
export function runsOf({ finished, current }) {
  const byOffset = (left, right) => left[0] - right[0] || left[1] - right[1];
  const result = [];
  for (const run of [...finished, ...current].sort(byOffset)) {
    const before = result.at(-1);
    // Only the runs of sent records may have gaps, so that the account names each other offset.
    const isNext = [SENT, DISCARDED].includes(run[3]) || before?.[2] === run[1] - 1;
    if (before?.[0] === run[0] && before[3] === run[3] && isNext) {
      [before[2], before[4]] = [run[2], before[4] + recordsIn(run)];
    } else result.push([...run.slice(0, 4), recordsIn(run)]);
  }
  return result;
}

const sizeOf = (runs) => runs.reduce((sum, run) => sum + recordsIn(run), 0);

export const countOf = ({ finished, current }, outcome) =>
  sizeOf([...finished, ...current].filter((run) => run[3] === outcome));

/**
 * Post the remaining steps until `signal` is aborted, and call `onStep()` after each.
 *
 * Throws the error that ends a step.
 */
export async function proceed(sending, signal, onStep) {
  while (sending.steps.length && !signal.aborted) {
    await post(sending);
    onStep();
  }
  if (sending.body.is_copy || sending.warning) return;
  const notes = await tidyUp(sending.topic);
  sending.messages.push(...notes);
  if (notes.length) produced(sending.topic.name);
}

/** Purge the letters of a queue that are dealt with. Return sentences about that. */
export const tidyUp = ({ name, id }) => send("POST", topicPath(name, "/account"), { id });

async function post(sending) {
  const { partition, spans } = sending.steps[0];
  const path = topicPath(sending.topic.name, sending.query.to ? "/resend" : "/discard");
  let answer;
  try {
    answer = await send("POST", path, sending.query, { ...sending.body, partition, spans });
  } catch (error) {
    if (error.isUnknown && sending.query.to) {
      sending.current = spans.map((span) => [partition, ...span, IN_DOUBT]);
    }
    throw error;
  }
  sending.current = answer.runs.filter((run) => run[3] !== CLOSED);
  if (answer.error) throw new Error(answer.error);
  sending.closedCount += sizeOf(answer.runs) - sizeOf(sending.current);
  [sending.finished, sending.current] = [runsOf(sending), []];
  sending.messages = [...sending.messages, ...answer.messages].slice(0, MESSAGES_MAX);
  sending.warning = answer.warning;
  sending.steps.shift();
}
