// Shows the account of a sending in a dialog.

import { form } from "../../shared/dialogs.js";
import { checkbox, h } from "../../shared/dom.js";
import { count, plural } from "../../shared/format.js";
import { produced } from "../../shared/navigate.js";
import { plainJsonChoice } from "./destination.js";
import { DELETED, IN_DOUBT, LEFT_OUT, NOT_SENT, REFUSED, SENT } from "./ledger.js";
import {
  countOf,
  dismiss,
  doubtsOf,
  isFinished,
  lacksCorrection,
  proceed,
  runsOf,
} from "./sendings.js";

/**
 * A form that starts or continues a sending, and then shows its account in place of `fields`.
 *
 * `start(choices)` returns a new sending, whose requests have `choices` in their query.
 * `onSent(sending)` is called once all records are sent.
 */
export function sendingForm({ topic, title, fields = [], action, start, onSent, sending: given }) {
  let sending = given;
  let stopping = new AbortController();
  let isRunning = false;
  const plainJson = plainJsonChoice();
  const inputs = h("div", { class: "configs" }, fields, plainJson.element);
  const summary = h("p", { class: "verdict", role: "status" });
  const lines = h("pre", { class: "sample" });
  const skips = checkbox("Go on without the records that the topic refuses");
  const repeats = checkbox("Send the possibly sent records again, which may store them twice");
  const account = h("div", { class: "configs" }, summary, lines, skips.element, repeats.element);

  async function act() {
    stopping = new AbortController();
    isRunning = true;
    show();
    try {
      sending ??= await start({ plain_json: Number(plainJson.isOn()) });
      await proceed(
        topic,
        sending,
        { skips: skips.isOn(), repeats: repeats.isOn() },
        stopping.signal,
      );
    } catch (error) {
      // With nothing to account for, the user can correct the form.
      if (start && isBlank(sending, error.isInvalid ? Infinity : 1)) {
        plainJson.offer(error);
        await dismiss(topic, sending);
        sending = undefined;
      }
      throw error;
    } finally {
      isRunning = false;
      repeats.set(false);
      show();
      produced(sending?.query.to);
    }
    if (!isFinished(sending)) throw new Error("Stopped. You can continue now, or later.");
    if (countOf(sending, SENT) === sending.total) onSent?.(sending);
  }

  function show() {
    [inputs.hidden, account.hidden] = [Boolean(sending), !sending];
    const [stay, go] = dialog.querySelectorAll("form > footer button");
    go.textContent = sending ? "Continue" : action;
    stay.textContent = isRunning ? "Stop" : sending ? "Close" : "Cancel";
    if (!sending) return;
    const runs = runsOf(sending);
    // The records of a request on its way are not worth a line yet.
    const shown = runs.filter((run) => !isRunning || ![IN_DOUBT, NOT_SENT].includes(run[3]));
    summary.textContent = summaryOf(sending, isRunning);
    lines.textContent = [...shown.map(describeRun), sending.refusal ?? []].flat().join("\n");
    lines.hidden = !lines.textContent;
    const hasCurrent = (outcome) => !isRunning && sending.current.some((run) => run[3] === outcome);
    skips.element.hidden = !hasCurrent(REFUSED);
    repeats.element.hidden =
      !(hasCurrent(IN_DOUBT) && doubtsOf(sending)) || lacksCorrection(sending);
    go.hidden = isFinished(sending) || lacksCorrection(sending);
  }

  const dialog = form({
    title,
    fields: [inputs, account],
    action,
    act,
    staysOpen: true,
    doubt: "",
    onCancel() {
      // The first click waits for the answer to the last request. The second does not.
      const waits = isRunning && !stopping.signal.aborted;
      stopping.abort();
      return waits;
    },
  });
  dialog.classList.add("sending");
  document.addEventListener("accounted", show);
  dialog.addEventListener("close", () => {
    stopping.abort();
    document.removeEventListener("accounted", show);
    if (start && !isRunning && isBlank(sending, Infinity)) dismiss(topic, sending);
    document.dispatchEvent(new Event("accounted"));
  });
  show();
  return dialog;
}

/** Whether a sending has at most `limit` records, and has certainly sent none of them. */
const isBlank = (sending, limit) =>
  sending?.total <= limit && countOf(sending, SENT) + countOf(sending, IN_DOUBT) === 0;

export function summaryOf(sending, isRunning) {
  const { total, query } = sending;
  const words = [
    `${count(countOf(sending, SENT))} of ${plural(total, "record")} sent to ${query.to}.`,
  ];
  for (const outcome of isRunning ? [] : [IN_DOUBT, REFUSED, DELETED, LEFT_OUT]) {
    if (countOf(sending, outcome)) words.push(`${count(countOf(sending, outcome))} ${outcome}.`);
  }
  if (sending.leftOut) words.push(`${count(sending.leftOut)} of earlier sendings left out.`);
  if (!isFinished(sending) && lacksCorrection(sending)) {
    words.push("The browser stores no corrections. To send this one again, edit the record again.");
  } else if (!isRunning && countOf(sending, IN_DOUBT) && !doubtsOf(sending)) {
    words.push("Continue soon to settle the last request, which stores no record twice.");
  }
  return words.join(" ");
}

function describeRun([partition, first, last, outcome, records]) {
  const place = first === last ? `offset ${first}` : `offsets ${first} to ${last}`;
  return `Partition ${partition}, ${place}: ${plural(records, "record")} ${outcome}`;
}
