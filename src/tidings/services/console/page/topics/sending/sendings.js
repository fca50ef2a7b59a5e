// A sending moves records to a topic, step by step. The browser keeps its account.
//
// Invariants:
// 1. Before a request leaves, the stored account says that its records are possibly sent.
// 2. Such records are sent again only by the same request, which the broker recognizes, or because
//    the user has asked for that.
// 3. Only the page that has claimed a sending last changes it.

import { ROOT } from "../../root.js";
import { send, topicPath } from "../../shared/api.js";

export const [SENT, IN_DOUBT, REFUSED, NOT_SENT] = ["sent", "possibly sent", "refused", "not sent"];
export const DELETED = "deleted before sending";

/** How long brokers are trusted to remember a producer. Their default is a day. */
const PRODUCER_MS = 10 * 60 * 1000;

/** How many finished sendings without a problem are kept. Others stay until they are dismissed. */
const FINISHED_MAX = 10;

const ACCOUNTS = `tidings${ROOT}/sending/`;
const STEPS = `tidings${ROOT}/steps/`;

const read = (key) => JSON.parse(localStorage.getItem(key));
const newId = () => crypto.getRandomValues(new Uint32Array(3)).join("-");

function write(key, value) {
  try {
    localStorage.setItem(key, JSON.stringify(value));
  } catch {
    throw new Error(
      "This browser cannot store the account of what is sent. Dismiss older accounts, allow " +
        "this site to store data, or use tidings produce --json --resend.",
    );
  }
}

function save(sending) {
  write(ACCOUNTS + sending.id, sending);
  document.dispatchEvent(new Event("accounted"));
}

export const load = (id) => read(ACCOUNTS + id);

export function forget({ id }) {
  localStorage.removeItem(ACCOUNTS + id);
  localStorage.removeItem(STEPS + id);
  document.dispatchEvent(new Event("accounted"));
}

/** The stored sendings, oldest first. */
export function sendings() {
  try {
    const keys = Object.keys(localStorage).filter((key) => key.startsWith(ACCOUNTS));
    return keys.map(read).sort((left, right) => left.startedMs - right.startedMs);
  } catch {
    return []; // The browser allows no storage.
  }
}

/**
 * Store a new sending. A step is a list of [partition, first offset, last offset].
 *
 * `options` go into each request. Fails if the destination `to` does not exist.
 */
export async function begin(topic, steps, { to, partitioner, ...options }) {
  const producer = await send("POST", topicPath(to, "/producer"));
  const total = steps.flat().reduce((sum, [, first, last]) => sum + last - first + 1, 0);
  const sending = {
    id: newId(),
    topic: topic.name,
    query: { id: topic.id, to, partitioner },
    options,
    total,
    startedMs: Date.now(),
    producer,
    producerMs: Date.now(),
    stepCount: steps.length,
    nextStep: 0,
    // Runs are [partition, first offset, last offset, outcome, number of records].
    finished: [],
    current: [],
    // The request without a complete answer, if any.
    request: null,
  };
  const unremarkable = sendings().filter((each) => countOf(each, SENT) === each.total);
  unremarkable.slice(0, -FINISHED_MAX).forEach(forget);
  write(STEPS + sending.id, steps);
  save(sending);
  return sending;
}

const sizeOf = ([, first, last, , records]) => records ?? last - first + 1;

/** The runs of all steps so far. Those that follow each other with the same outcome are joined. */
export const runsOf = ({ finished, current }) => joined([...finished, ...current]);

export const countOf = (sending, outcome) =>
  runsOf(sending).reduce((sum, run) => sum + (run[3] === outcome ? sizeOf(run) : 0), 0);

function joined(runs) {
  const result = [];
  for (const run of runs.toSorted((left, right) => left[0] - right[0] || left[1] - right[1])) {
    const before = result.at(-1);
    // Runs in doubt stay exact, so that the account names each offset.
    const isNext = run[3] !== IN_DOUBT || before?.[2] === run[1] - 1;
    if (before?.[0] === run[0] && before[3] === run[3] && isNext) {
      [before[2], before[4]] = [run[2], before[4] + sizeOf(run)];
    } else result.push([...run.slice(0, 4), sizeOf(run)]);
  }
  return result;
}

const isRepeatable = ({ request, producerMs }) =>
  Boolean(request?.producer) && Date.now() - producerMs < PRODUCER_MS;

/** The number of records that are in doubt for good. */
export const doubtsOf = (sending) => (isRepeatable(sending) ? 0 : countOf(sending, IN_DOUBT));

export const isFinished = (sending) =>
  sending.nextStep === sending.stepCount && sending.current.length === 0;

/** Decide about the records in doubt: either they are sent again, or they stay in the account. */
function resolveDoubts(sending, repeats) {
  if (isRepeatable(sending)) return;
  if (sending.request) sending.producerMs = 0;
  sending.request = null;
  if (repeats) for (const run of sending.current) if (run[3] === IN_DOUBT) run[3] = NOT_SENT;
}

/**
 * Send the remaining records until `signal` is aborted. Throws the error that ends a step.
 *
 * `choices` are `repeats`, for the records in doubt, and `skips`, for refused records.
 */
export async function proceed(id, { repeats, skips }, signal) {
  const sending = load(id);
  if (!sending) throw new Error("This account has been dismissed.");
  const steps = read(STEPS + id);
  sending.owner = newId();
  resolveDoubts(sending, repeats);
  if (!skips) for (const run of sending.current) if (run[3] === REFUSED) run[3] = NOT_SENT;
  save(sending);
  while (!isFinished(sending) && !signal.aborted) {
    if (sending.request || sending.current.some((run) => run[3] === NOT_SENT)) {
      await attempt(sending, skips);
      continue;
    }
    sending.finished = runsOf(sending);
    sending.current = (steps[sending.nextStep] ?? []).map((range) => [...range, NOT_SENT]);
    if (sending.current.length) sending.nextStep += 1;
    else delete sending.options.edited;
    saveOwn(sending);
  }
  if (isFinished(sending)) localStorage.removeItem(STEPS + id);
}

function saveOwn(sending) {
  // Invariant 3.
  if (load(sending.id)?.owner !== sending.owner) {
    throw new Error("Another tab has continued or dismissed this account.");
  }
  save(sending);
}

/** Send what remains of the current step, or repeat its unanswered request. */
async function attempt(sending, skips) {
  if (sending.request && !isRepeatable(sending)) throw new Error("The step has taken too long.");
  const isRepeat = Boolean(sending.request);
  if (!isRepeat) await prepare(sending, skips);
  const { request } = sending;
  const asked = sending.current.filter((run) => isIn(request.ranges, run));
  // Invariant 1.
  for (const run of asked) if (run[3] !== SENT) run[3] = IN_DOUBT;
  saveOwn(sending);
  const path = topicPath(sending.topic, "/resend");
  let answer;
  try {
    answer = await send("POST", path, sending.query, request);
  } catch (error) {
    // Only the console's own errors prove that this request has sent nothing.
    const isUnsent = error.isFromServer && !isRepeat;
    const runs = isUnsent ? request.ranges.map((range) => [...range, NOT_SENT]) : asked;
    const isPassing = error.isPassing || !error.isFromServer;
    settle(sending, { runs, producer: isPassing ? request.producer : null }, isRepeat, isPassing);
    throw error;
  }
  const isSettled = settle(sending, answer, isRepeat, answer.status === 503);
  if (answer.error) throw new Error(answer.error);
  if (!isSettled) throw new Error("It is unknown whether some records were stored.");
}

const isIn = (ranges, [partition, offset]) =>
  ranges.some(([number, first, last]) => number === partition && first <= offset && offset <= last);

async function prepare(sending, skips) {
  if (Date.now() - sending.producerMs > PRODUCER_MS) {
    sending.producer = await send("POST", topicPath(sending.query.to, "/producer"));
  }
  const unsent = sending.current.filter((run) => run[3] === NOT_SENT);
  const ranges = unsent.map((run) => run.slice(0, 3));
  const { producer, options } = sending;
  sending.request = { ...options, ranges, producer, skips_refused: skips };
  sending.producerMs = Date.now();
}

/** Enter the answer to a request into the account. Return whether it leaves no record in doubt. */
function settle(sending, { runs, producer, refusals }, isRepeat, isPassing) {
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
  saveOwn(sending);
  return isSettled;
}
