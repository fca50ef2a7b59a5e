// A ledger says which offsets a user has sent from a topic, in this browser. It has no content of
// any record.
//
// - `destinations` maps a topic to the sets of offsets that were `sent` there, or are `inDoubt`,
//   and to the `id` that the topic had then.
// - `sendings` maps the ids of the unfinished sendings to their accounts.
//
// Ledgers are in IndexedDB, because localStorage cannot read and write atomically across tabs.

import { ROOT } from "../../root.js";
import { about, get, topicPath } from "../../shared/api.js";
import { split, union } from "./ranges.js";

export const [SENT, IN_DOUBT, REFUSED, NOT_SENT] = ["sent", "possibly sent", "refused", "not sent"];
export const [DELETED, LEFT_OUT] = ["deleted before sending", "left to another sending"];

export const REMEMBERED = `Only this browser knows what you have sent, and only at ${location.host}.`;

/** The edited records of this page's sendings, by the sending's id. They are never stored. */
export const corrections = new Map();

/** The pause between two reads for display, which would otherwise slow a long sending. */
const WATCH_PAUSE_MS = 1000;

const DATABASE = `tidings${ROOT}`;
const STORE = "ledgers";
const UNAVAILABLE =
  "This browser cannot store which records are sent. Allow this site to store data, or use " +
  "tidings produce --json --resend.";

const otherTabs = new BroadcastChannel(DATABASE);
const announce = () => document.dispatchEvent(new Event("accounted"));
otherTabs.onmessage = announce;

// IndexedDB's own serialization is slow for many small arrays.
const serialize = ({ destinations, sendings }) =>
  JSON.stringify([[...destinations], [...sendings]]);

function parse(text = "[]") {
  const [destinations, sendings] = JSON.parse(text);
  return { destinations: new Map(destinations), sendings: new Map(sendings) };
}

const resultOf = (request) =>
  new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });

async function transact(topic, mode, work) {
  const key = JSON.stringify([(await about()).user, topic.name, topic.id]);
  let database;
  try {
    const opening = indexedDB.open(DATABASE);
    opening.onupgradeneeded = () => opening.result.createObjectStore(STORE);
    database = await resultOf(opening);
    const transaction = database.transaction(STORE, mode);
    const store = transaction.objectStore(STORE);
    const ledger = parse(await resultOf(store.get(key)));
    const result = work(ledger);
    if (mode === "readwrite") store.put(serialize(ledger), key);
    await new Promise((resolve, reject) => {
      transaction.oncomplete = resolve;
      transaction.onabort = () => reject(transaction.error);
    });
    return result;
  } catch (error) {
    throw error instanceof DOMException ? new Error(UNAVAILABLE) : error;
  } finally {
    database?.close();
  }
}

/** Change a ledger atomically, and return the result of `work(ledger)`, which must not wait. */
export async function update(topic, work) {
  const result = await transact(topic, "readwrite", work);
  otherTabs.postMessage(null);
  announce();
  return result;
}

/** Call `show(ledger)` soon, and after changes in any tab, until `signal` is aborted. */
export function watch(topic, signal, show) {
  let [isReading, isStale] = [false, false];
  async function read() {
    isStale = isReading;
    if (isReading || signal.aborted) return;
    isReading = true;
    // Without storage, records can still be viewed. Sending them reports the error.
    const ledger = await transact(topic, "readonly", (stored) => stored).catch(() => parse());
    const isLong = [...ledger.sendings.values()].some(({ steps }) => steps.length > 1);
    setTimeout(resume, isLong ? WATCH_PAUSE_MS : 0);
    show(ledger);
  }
  function resume() {
    isReading = false;
    if (isStale) read();
  }
  document.addEventListener("accounted", read, { signal });
  return read();
}

/** Forget what was sent to an earlier topic with the name `to`. Fails if there is no such topic. */
export async function checkDestination(topic, to) {
  const { id } = await get(topicPath(to));
  const known = await transact(topic, "readonly", (ledger) => ledger.destinations.get(to));
  if (known && known.id !== id) await update(topic, (ledger) => identify(ledger, to, id));
  return id;
}

/** Note the current id of a destination. */
export function identify({ destinations }, to, id) {
  const known = destinations.get(to);
  const isSame = known && (known.id ?? id) === id;
  destinations.set(to, isSame ? { ...known, id } : { sent: [], inDoubt: [], id });
}

export const rangesWith = (outcome, runs) =>
  runs.filter((run) => run[3] === outcome).map((run) => run.slice(0, 3));

/** The disjoint sets `sent` and `inDoubt` of a destination, including unfinished sendings. */
export function offsetsOf(ledger, to) {
  const { sent = [], inDoubt = [] } = ledger.destinations.get(to) ?? {};
  const pending = [...ledger.sendings.values()]
    .filter((sending) => sending.query.to === to && !sending.isCopy)
    .map(doubtsIn);
  return { sent, inDoubt: split(union(inDoubt, ...pending), sent).outside };
}

export const doubtsIn = ({ finished, current }) => rangesWith(IN_DOUBT, [...finished, ...current]);

/** Add ranges to the sets of a sending's destination. */
export function remember(ledger, { query, isCopy }, { sent = [], inDoubt = [] }) {
  if (isCopy) return;
  const before = ledger.destinations.get(query.to) ?? { sent: [], inDoubt: [] };
  ledger.destinations.set(query.to, {
    ...before,
    sent: union(before.sent, sent),
    inDoubt: union(before.inDoubt, inDoubt),
  });
}
