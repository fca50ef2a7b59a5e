// Moves the accounts that version 0.5.0 kept in localStorage into ledgers.

import { ROOT } from "../../root.js";
import { about, get, lines, topicPath } from "../../shared/api.js";
import { corrections, doubtsIn, rangesWith, remember, SENT, update } from "./ledger.js";
import { split, union } from "./ranges.js";

const ACCOUNTS = `tidings${ROOT}/sending/`;
const STEPS = `tidings${ROOT}/steps/`;

const read = (key) => JSON.parse(localStorage.getItem(key));

function oldAccounts() {
  try {
    return Object.keys(localStorage)
      .filter((key) => key.startsWith(ACCOUNTS))
      .map(read);
  } catch {
    return []; // The browser allows no storage.
  }
}

/** Erase the edited records from all accounts. Only this page can still send them. */
export function eraseOldCorrections() {
  for (const account of oldAccounts().filter(({ options }) => options.edited)) {
    corrections.set(account.id, account.options.edited);
    delete account.options.edited;
    delete account.request?.edited;
    localStorage.setItem(ACCOUNTS + account.id, JSON.stringify({ ...account, isEdited: true }));
  }
}

/** Take over a topic's accounts. They name no user, so a user needs the rights to see them. */
export async function adoptOldAccounts(topic) {
  eraseOldCorrections();
  for (const { id, query } of oldAccounts().filter((account) => account.topic === topic.name)) {
    if (query.id !== topic.id || !(await maySee(topic, query.to))) continue;
    await update(topic, (ledger) => {
      const account = read(ACCOUNTS + id);
      if (account && !ledger.sendings.has(id)) adopt(ledger, account, read(STEPS + id));
    });
    localStorage.removeItem(ACCOUNTS + id);
    localStorage.removeItem(STEPS + id);
  }
}

async function maySee(topic, to) {
  if (!(await about()).user) return true;
  try {
    for await (const _ of lines(topicPath(topic.name, "/records"), { count: 1 })) break;
    await get(topicPath(to));
    return true;
  } catch (error) {
    if (error.isForbidden || error.isMissing) return false;
    throw error;
  }
}

function adopt(ledger, { nextStep, stepCount, ...account }, steps) {
  const runs = [...account.finished, ...account.current];
  const hasGaps = ([, first, last, , records]) => records <= last - first;
  remember(ledger, account, {
    sent: rangesWith(
      SENT,
      runs.filter((run) => !hasGaps(run)),
    ),
  });
  // Only the steps say which offsets such a run has, and a finished account has lost them.
  const spans = rangesWith(SENT, runs.filter(hasGaps));
  if (steps) remember(ledger, account, { sent: split(spans, union(...steps)).inside });
  else remember(ledger, account, { inDoubt: spans });
  if (steps && (nextStep < stepCount || account.current.length)) {
    ledger.sendings.set(account.id, { ...account, steps: steps.slice(nextStep), again: {} });
  } else remember(ledger, account, { inDoubt: doubtsIn(account) });
}
