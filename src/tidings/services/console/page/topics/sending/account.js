// Shows the account of a sending: in a dialog while it runs, and on the page of its source topic.

import { form } from "../../shared/dialogs.js";
import { changing, checkbox, h } from "../../shared/dom.js";
import { count, moment, plural } from "../../shared/format.js";
import {
  countOf,
  DELETED,
  doubtsOf,
  forget,
  IN_DOUBT,
  isFinished,
  load,
  NOT_SENT,
  proceed,
  REFUSED,
  runsOf,
  SENT,
  sendings,
} from "./sendings.js";

/**
 * A form that starts or continues a sending, and then shows its account in place of `fields`.
 *
 * `start()` returns a new sending. `onSent(sending)` is called once all records are sent.
 */
export function sendingForm({ title, fields = [], action, start, onSent, id: givenId }) {
  let id = givenId;
  let stopping = new AbortController();
  let isRunning = false;
  const inputs = h("div", { class: "configs" }, fields);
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
      id ??= (await start()).id;
      await proceed(id, { skips: skips.isOn(), repeats: repeats.isOn() }, stopping.signal);
    } catch (error) {
      // With nothing to account for, the user can correct the form.
      if (start && id && isBlank(load(id), 1)) {
        forget({ id });
        id = undefined;
      }
      throw error;
    } finally {
      isRunning = false;
      repeats.set(false);
      show();
      document.dispatchEvent(new Event("produced"));
    }
    const sending = load(id);
    if (!isFinished(sending)) throw new Error("Stopped. You can continue now, or later.");
    if (countOf(sending, SENT) === sending.total) onSent?.(sending, dialog);
  }

  function show() {
    const sending = id && load(id);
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
    repeats.element.hidden = !(hasCurrent(IN_DOUBT) && doubtsOf(sending));
    go.hidden = isFinished(sending);
  }

  const dialog = form({
    title,
    fields: [inputs, account],
    action,
    act,
    staysOpen: true,
    onCancel() {
      // The first click waits for the answer to the last request. The second does not.
      const waits = isRunning && !stopping.signal.aborted;
      stopping.abort();
      return waits;
    },
  });
  document.addEventListener("accounted", show);
  dialog.addEventListener("close", () => {
    stopping.abort();
    document.removeEventListener("accounted", show);
    if (id && !isRunning && isBlank(load(id), Infinity)) forget({ id });
    document.dispatchEvent(new Event("accounted"));
  });
  show();
  return dialog;
}

/** Whether a sending has at most `limit` records, and has certainly sent none of them. */
const isBlank = (sending, limit) =>
  sending?.total <= limit && countOf(sending, SENT) + countOf(sending, IN_DOUBT) === 0;

function summaryOf(sending, isRunning) {
  const { total, query } = sending;
  const words = [
    `${count(countOf(sending, SENT))} of ${plural(total, "record")} sent to ${query.to}.`,
  ];
  for (const outcome of isRunning ? [] : [IN_DOUBT, REFUSED, DELETED]) {
    if (countOf(sending, outcome)) words.push(`${count(countOf(sending, outcome))} ${outcome}.`);
  }
  if (!isRunning && countOf(sending, IN_DOUBT) && !doubtsOf(sending)) {
    words.push("Continue soon to settle the last request, which stores no record twice.");
  }
  return words.join(" ");
}

function describeRun([partition, first, last, outcome, records]) {
  const place = first === last ? `offset ${first}` : `offsets ${first} to ${last}`;
  return `Partition ${partition}, ${place}: ${plural(records, "record")} ${outcome}`;
}

const sendingsOf = (topic) =>
  sendings().filter((each) => each.topic === topic.name && each.query.id === topic.id);

/** The sendings of this browser that have sent records among these ranges to the topic `to`. */
function overlapping(topic, to, ranges) {
  const overlaps = ([partition, first, last, outcome]) =>
    [SENT, IN_DOUBT].includes(outcome) &&
    ranges.some((range) => range[0] === partition && range[1] <= last && first <= range[2]);
  return sendingsOf(topic).filter((each) => each.query.to === to && runsOf(each).some(overlaps));
}

/** A warning that records would be sent again, or "". */
export function repetitionWarning(topic, to, ranges) {
  const earlier = overlapping(topic, to, ranges).at(-1);
  if (!earlier) return "";
  const time = moment(earlier.startedMs, false);
  return `Records at these offsets were already sent to ${to} at ${time}, and would arrive twice.`;
}

/** Refuse to start over while an interrupted sending has some of the same records. */
export function checkNotInterrupted(topic, to, ranges) {
  if (overlapping(topic, to, ranges).every(isFinished)) return;
  throw new Error(
    `Sending these records to ${to} was interrupted. Its account is above the records: continue ` +
      "it there, or dismiss it.",
  );
}

/** A line for each sending from a topic, which stays current until `signal` is aborted. */
export function accountNotices(topic, signal) {
  const element = h("div", {});
  const open = ({ id }) =>
    sendingForm({ title: `Sent from ${topic.name}`, action: "Continue", id });
  const notice = (sending) =>
    h(
      "p",
      { class: "notice" },
      h("span", { role: "status" }, `${moment(sending.startedMs, false)}: ${summaryOf(sending)}`),
      h("button", { onclick: () => open(sending) }, isFinished(sending) ? "Show" : "Continue…"),
      h("button", { class: "quiet", onclick: () => forget(sending) }, "Dismiss"),
    );
  function show() {
    if (document.querySelector("dialog[open]")) return;
    element.replaceChildren(...sendingsOf(topic).map(notice));
  }
  document.addEventListener("accounted", show, { signal });
  addEventListener("storage", show, { signal });
  show();
  return changing(element);
}
