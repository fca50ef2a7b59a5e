// What the page of a topic shows of its ledger: unfinished sendings, and which records were sent.

import { form } from "../../shared/dialogs.js";
import { changing, h } from "../../shared/dom.js";
import { moment, plural } from "../../shared/format.js";
import { sendingForm, summaryOf } from "./account.js";
import {
  checkDestination,
  IN_DOUBT,
  offsetsOf,
  REMEMBERED,
  SENT,
  update,
  watch,
} from "./ledger.js";
import { adoptOldAccounts } from "./old_accounts.js";
import { has, sizeOf } from "./ranges.js";
import { dismiss, lacksCorrection } from "./sendings.js";

/**
 * Return the lines above the records, which stay current until `signal` is aborted.
 *
 * After each change, `onMarks` gets a function that returns the marks of a record.
 */
export async function ledgerNotices(topic, signal, onMarks) {
  const element = h("div", {});
  const checked = new Set();
  await adoptOldAccounts(topic);
  await watch(topic, signal, (ledger) => {
    const sendings = [...ledger.sendings.values()];
    const names = new Set([
      ...ledger.destinations.keys(),
      ...sendings.map(({ query }) => query.to),
    ]);
    for (const to of names) {
      // A destination that cannot be described keeps its marks.
      if (!checked.has(to)) checkDestination(topic, to).catch(() => {});
      checked.add(to);
    }
    const sets = [...names].flatMap((to) => {
      const { sent, inDoubt } = offsetsOf(ledger, to);
      return [
        { offsets: sent, words: `${SENT} to ${to}`, isCertain: true },
        { offsets: inDoubt, words: `${IN_DOUBT} to ${to}`, isCertain: false },
      ].filter(({ offsets }) => offsets.length);
    });
    onMarks(({ partition, offset }) => sets.filter((set) => has(set.offsets, partition, offset)));
    if (document.querySelector("dialog.sending[open]")) return;
    const notices = sendings.map((sending) => notice(topic, sending));
    element.replaceChildren(...notices, sets.length ? totals(topic, sets) : "");
  });
  return changing(element);
}

function notice(topic, sending) {
  const title = `Sent from ${topic.name}`;
  const open = () => sendingForm({ topic, title, action: "Continue", sending });
  return h(
    "p",
    { class: "notice" },
    h("span", { role: "status" }, `${moment(sending.startedMs, false)}: ${summaryOf(sending)}`),
    h("button", { onclick: open }, lacksCorrection(sending) ? "Show" : "Continue…"),
    h("button", { class: "quiet", onclick: () => dismiss(topic, sending) }, "Dismiss"),
  );
}

function totals(topic, sets) {
  const counts = sets.map(({ offsets, words }) => `${plural(sizeOf(offsets), "record")} ${words}`);
  const forget = () =>
    form({
      title: `Forget what was sent from ${topic.name}?`,
      fields: h("p", {}, "The next sending will include these records again."),
      action: "Forget",
      isDangerous: true,
      keep: "Keep it",
      act: () => update(topic, (ledger) => ledger.destinations.clear()),
    });
  return h(
    "p",
    { class: "totals" },
    `${counts.join(", ")}. ${REMEMBERED} `,
    h("button", { class: "quiet", onclick: forget }, "Forget…"),
  );
}
