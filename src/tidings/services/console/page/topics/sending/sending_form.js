// A dialog that runs a sending, and shows what has become of its records.

import { form } from "../../shared/dialogs.js";
import { h } from "../../shared/dom.js";
import { count, plural } from "../../shared/format.js";
import { produced } from "../../shared/navigate.js";
import { plainJsonChoice } from "./destination.js";
import { CLOSED, countOf, IN_DOUBT, NOT_SENT, proceed, runsOf } from "./sendings.js";

/**
 * A form that starts a sending, and then shows its outcome in place of `fields`.
 *
 * `start(choices)` returns a new sending, whose requests have `choices` in their query.
 * `onDone(sending)` is called once all records are sent. The other options are those of `form`.
 */
export function sendingForm({ fields, start, onDone, ...options }) {
  let sending;
  let stopping = new AbortController();
  let isRunning = false;
  const plainJson = plainJsonChoice();
  const inputs = h("div", { class: "configs" }, fields, plainJson.element);
  const summary = h("p", { class: "verdict", role: "status" });
  const lines = h("pre", { class: "sample" });
  const account = h("div", { class: "configs" }, summary, lines);

  async function act() {
    stopping = new AbortController();
    isRunning = true;
    show();
    try {
      sending ??= await start({ plain_json: Number(plainJson.isOn()) });
      await proceed(sending, stopping.signal, show);
      if (sending.body.is_single && isBlank(sending) && sending.messages.length) {
        throw new Error(sending.messages[0]);
      }
    } catch (error) {
      // With nothing to account for, the user can correct the form.
      if (sending && isBlank(sending)) {
        plainJson.offer(error);
        sending = undefined;
      }
      throw error;
    } finally {
      isRunning = false;
      show();
      produced(sending?.query.to);
    }
    if (sending.steps.length) throw new Error("Stopped. You can continue now, or later.");
    if (countOf(sending, sending.goal) === sending.total && !sending.warning) onDone?.(sending);
  }

  function show() {
    [inputs.hidden, account.hidden] = [Boolean(sending), !sending];
    const [stay, go] = dialog.querySelectorAll("form > footer button");
    go.textContent = sending ? "Continue" : options.action;
    stay.textContent = isRunning ? "Stop" : sending ? "Close" : "Cancel";
    if (!sending) return;
    summary.textContent = summaryOf(sending);
    lines.textContent = [...runsOf(sending).map(describeRun), ...sending.messages].join("\n");
    lines.hidden = !lines.textContent;
    document.dispatchEvent(new Event("accounted"));
  }

  const dialog = form({
    ...options,
    fields: [inputs, account],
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
  dialog.addEventListener("close", () => stopping.abort());
  show();
  return dialog;
}

const isBlank = (sending) => countOf(sending, sending.goal) + countOf(sending, IN_DOUBT) === 0;

function summaryOf(sending) {
  const { total, query, goal, closedCount, current, body, warning } = sending;
  const share = `${count(countOf(sending, goal))} of ${plural(total, "record")}`;
  const words = [`${share} ${goal}${query.to ? ` to ${query.to}` : ""}.`];
  for (const outcome of new Set(runsOf(sending).map((run) => run[3]))) {
    if (![goal, NOT_SENT].includes(outcome)) {
      words.push(`${count(countOf(sending, outcome))} ${outcome}.`);
    }
  }
  if (closedCount) words.push(`${count(closedCount)} ${CLOSED}.`);
  if (current.some((run) => run[3] === IN_DOUBT)) {
    words.push(
      body.is_copy
        ? "Continuing may store the record twice."
        : "Continue within ten minutes, so that the account can settle that.",
    );
  }
  return [...words, warning ?? []].flat().join(" ");
}

export const describePlace = ([partition, first, last]) =>
  `Partition ${partition}, ${first === last ? `offset ${first}` : `offsets ${first} to ${last}`}`;

const describeRun = (run) => `${describePlace(run)}: ${plural(run[4], "record")} ${run[3]}`;
