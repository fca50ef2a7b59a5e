// A sending moves records to a topic, step by step. The browser keeps its account.
//
// Invariants:
// 1. Before a request leaves, the stored account says that its records are possibly sent.
// 2. Such records are sent again only by the same request, which the broker recognizes, or because
//    the user has asked for that.
// 3. Only the page that has claimed a sending last changes it.
// 4. The transaction of rule 1 also leaves out the records that any other sending has sent or
//    possibly sent, unless the user has asked to send them again.

import { send, topicPath } from "../../shared/api.js";
import {
  checkDestination,
  corrections,
  doubtsIn,
  IN_DOUBT,
  identify,
  LEFT_OUT,
  NOT_SENT,
  offsetsOf,
  REFUSED,
  rangesWith,
  remember,
  SENT,
  update,
} from "./ledger.js";
import { byOffset, sizeOf, split, union } from "./ranges.js";

/** How long brokers are trusted to remember a producer. Their default is a day. */
const PRODUCER_MS = 10 * 60 * 1000;

/** The number of separate ranges of sent offsets from which a destination gets no new sending. */
const RANGES_MAX = 200000;

const newId = () => crypto.getRandomValues(new Uint32Array(3)).join("-");

/** Remove the account of a sending. The ledger keeps its offsets. */
export async function dismiss(topic, { id }) {
  await update(
    topic,
    (ledger) => ledger.sendings.has(id) && close(ledger, ledger.sendings.get(id)),
  );
  corrections.delete(id);
}

function close(ledger, sending) {
  remember(ledger, sending, { inDoubt: doubtsIn(sending) });
  ledger.sendings.delete(sending.id);
}

/** The set of offsets that a sending must leave out. */
function excluded(ledger, { query, again, isCopy }) {
  if (isCopy) return [];
  const { sent, inDoubt } = offsetsOf(ledger, query.to);
  return union(again.sent ? [] : sent, again.inDoubt ? [] : inDoubt);
}

/**
 * Store a new sending. A step is a list of ranges.
 *
 * `again` says whether to include the records that are `sent` or `inDoubt`. With `isCopy`, the
 * ledger's offsets are neither used nor changed. `choices`, `edited` and `options` go into each
 * request.
 * Fails if the destination `to` does not exist, or if no record remains.
 */
export async function begin(topic, steps, { to, choices, again, isCopy, edited, ...options }) {
  if (!steps.length) throw new Error("There are no records to send.");
  const sending = {
    id: newId(),
    query: { id: topic.id, to, ...choices },
    options,
    again,
    isCopy,
    isEdited: Boolean(edited),
    startedMs: Date.now(),
    producer: await send("POST", topicPath(to, "/producer")),
    producerMs: Date.now(),
    // Runs are [partition, first offset, last offset, outcome, number of records].
    finished: [],
    current: [],
    // The request without a complete answer, if any.
    request: null,
  };
  const destinationId = await checkDestination(topic, to);
  await update(topic, (ledger) => {
    identify(ledger, to, destinationId);
    if (offsetsOf(ledger, to).sent.length >= RANGES_MAX) {
      throw new Error(
        "This browser remembers too many sent offsets. Use Forget above the records.",
      );
    }
    const earlier = excluded(ledger, sending);
    sending.steps = steps.map((step) => split(step, earlier).outside).filter((step) => step.length);
    sending.total = sizeOf(sending.steps.flat());
    sending.leftOut = sizeOf(steps.flat()) - sending.total;
    if (!sending.total) throw new Error("Nothing is left to send, unless you choose “Send again”.");
    ledger.sendings.set(sending.id, sending);
  });
  if (edited) corrections.set(sending.id, edited);
  return sending;
}

/** Whether a sending cannot continue, because another page had its edited record. */
export const lacksCorrection = ({ id, isEdited }) => isEdited && !corrections.has(id);

const recordsIn = ([, first, last, , records]) => records ?? last - first + 1;

/** The runs of all steps so far. Those that follow each other with the same outcome are joined. */
export const runsOf = ({ finished, current }) => joined([...finished, ...current]);

export const countOf = (sending, outcome) =>
  runsOf(sending).reduce((sum, run) => sum + (run[3] === outcome ? recordsIn(run) : 0), 0);

function joined(runs) {
  const result = [];
  for (const run of runs.toSorted(byOffset)) {
    const before = result.at(-1);
    // Runs in doubt stay exact, so that the account names each offset.
    const isNext = run[3] !== IN_DOUBT || before?.[2] === run[1] - 1;
    if (before?.[0] === run[0] && before[3] === run[3] && isNext) {
      [before[2], before[4]] = [run[2], before[4] + recordsIn(run)];
    } else result.push([...run.slice(0, 4), recordsIn(run)]);
  }
  return result;
}

const isRepeatable = ({ request, producerMs }) =>
  Boolean(request?.producer) && Date.now() - producerMs < PRODUCER_MS;

/** The number of records that are in doubt for good. */
export const doubtsOf = (sending) => (isRepeatable(sending) ? 0 : countOf(sending, IN_DOUBT));

export const isFinished = ({ steps, current }) => steps.length + current.length === 0;

/** Decide about the records in doubt: either they are sent again, or they stay in the account. */
function resolveDoubts(ledger, sending, repeats) {
  if (isRepeatable(sending)) {
    const open = sending.current.filter(
      (run) => run[3] !== SENT && isIn(sending.request.ranges, run),
    );
    const sendings = new Map([...ledger.sendings].filter(([id]) => id !== sending.id));
    // Invariants 1 and 4: another sending may have taken some of the request's records since.
    if (!split(open, excluded({ ...ledger, sendings }, sending)).inside.length) {
      for (const run of open) run[3] = IN_DOUBT;
      return;
    }
  }
  if (sending.request) sending.producerMs = 0;
  sending.request = null;
  if (repeats) for (const run of sending.current) if (run[3] === IN_DOUBT) run[3] = NOT_SENT;
}

/**
 * Send the remaining records until `signal` is aborted. Throws the error that ends a step.
 *
 * `sending` is kept current. The choices are `repeats`, for the records in doubt, and `skips`, for
 * refused records.
 */
export async function proceed(topic, sending, { repeats, skips }, signal) {
  await update(topic, (ledger) => {
    const stored = ledger.sendings.get(sending.id);
    if (!stored) throw new Error("Another tab has finished or dismissed this sending.");
    Object.assign(sending, stored, { owner: newId() });
    resolveDoubts(ledger, sending, repeats);
    if (!skips) for (const run of sending.current) if (run[3] === REFUSED) run[3] = NOT_SENT;
    ledger.sendings.set(sending.id, sending);
    advance(ledger, sending);
  });
  while (!isFinished(sending) && !signal.aborted) await attempt(topic, sending, skips);
  if (isFinished(sending)) corrections.delete(sending.id);
}

/** Go on to the next step if nothing remains of the current one. */
function advance(ledger, sending) {
  if (sending.request || sending.current.some((run) => run[3] === NOT_SENT)) return;
  sending.finished = runsOf(sending);
  sending.current = withOutcome(NOT_SENT, sending.steps.shift() ?? []);
  if (isFinished(sending)) close(ledger, sending);
}

const withOutcome = (outcome, ranges) => ranges.map((range) => [...range, outcome]);

const updateOwn = (topic, sending, work) =>
  update(topic, (ledger) => {
    // Invariant 3.
    if (ledger.sendings.get(sending.id)?.owner !== sending.owner) {
      throw new Error("Another tab has continued or dismissed this sending.");
    }
    ledger.sendings.set(sending.id, sending);
    return work(ledger);
  });

/** Send what remains of the current step, or repeat its unanswered request. */
async function attempt(topic, sending, skips) {
  if (sending.request && !isRepeatable(sending)) throw new Error("The step has taken too long.");
  const isRepeat = Boolean(sending.request);
  if (!isRepeat && Date.now() - sending.producerMs > PRODUCER_MS) {
    sending.producer = await send("POST", topicPath(sending.query.to, "/producer"));
    sending.producerMs = Date.now();
  }
  await updateOwn(topic, sending, (ledger) => isRepeat || prepare(ledger, sending, skips));
  const { request } = sending;
  if (!request) return;
  const asked = sending.current.filter((run) => isIn(request.ranges, run));
  const body = { ...request, edited: corrections.get(sending.id) };
  let answer;
  try {
    answer = await send("POST", topicPath(topic.name, "/resend"), sending.query, body);
  } catch (error) {
    // Only the console's own errors prove that this request has sent nothing.
    const isUnsent = error.isFromServer && !isRepeat;
    const runs = isUnsent ? withOutcome(NOT_SENT, request.ranges) : asked;
    const isPassing = error.isPassing || !error.isFromServer;
    const result = { runs, producer: isPassing ? request.producer : null };
    await updateOwn(topic, sending, (ledger) =>
      settle(ledger, sending, result, isRepeat, isPassing),
    );
    throw error;
  }
  const isSettled = await updateOwn(topic, sending, (ledger) => {
    const isCertain = settle(ledger, sending, answer, isRepeat, answer.status === 503);
    if (isCertain && !answer.error) advance(ledger, sending);
    return isCertain;
  });
  if (answer.error) throw new Error(answer.error);
  if (!isSettled) throw new Error("It is unknown whether some records were stored.");
}

const isIn = (ranges, [partition, offset]) =>
  ranges.some(([number, first, last]) => number === partition && first <= offset && offset <= last);

/** Create the request for the unsent records of the current step, if any remain. */
function prepare(ledger, sending, skips) {
  // Invariants 1 and 4.
  const { inside, outside } = split(
    rangesWith(NOT_SENT, sending.current),
    excluded(ledger, sending),
  );
  sending.current = [
    ...sending.current.filter((run) => run[3] !== NOT_SENT),
    ...withOutcome(LEFT_OUT, inside),
    ...withOutcome(IN_DOUBT, outside),
  ];
  if (outside.length) {
    const { producer, options } = sending;
    sending.request = { ...options, ranges: outside, producer, skips_refused: skips };
    sending.producerMs = Date.now();
  } else advance(ledger, sending);
}

/** Enter the answer to a request into the account. Return whether it leaves no record in doubt. */
function settle(ledger, sending, { runs, producer, refusals }, isRepeat, isPassing) {
  // An earlier request may have stored the records that its repetition has not.
  const known = runs.map(([partition, first, last, outcome]) => {
    return [partition, first, last, isRepeat && outcome !== SENT ? IN_DOUBT : outcome];
  });
  const isSettled = !known.some((run) => run[3] === IN_DOUBT);
  sending.current = [
    ...sending.current.filter((run) => !isIn(sending.request.ranges, run)),
    ...known,
  ];
  sending.refusal ??= refusals?.[0];
  if (isSettled || !isPassing) {
    sending.request = null;
    sending.producer = producer;
    if (!(isSettled && producer)) sending.producerMs = 0;
  }
  remember(ledger, sending, { sent: rangesWith(SENT, known) });
  return isSettled;
}
