// Sends or discards the matches of a search, such as the dead letters of one failure.

import { get, lines, topicPath } from "../../shared/api.js";
import { h, say } from "../../shared/dom.js";
import { count, plural } from "../../shared/format.js";
import { headerRemoval, partitionerChoice, topicInput } from "./destination.js";
import { NOTHING_LEFT, repetitionChoice } from "./repetition.js";
import { sendingForm } from "./sending_form.js";
import { begin, tidyUp } from "./sendings.js";

const NOT_COUNTED = "The records have not been counted yet.";

/**
 * Count the matches of a search while a dialog is open, and show the progress in `summary`.
 *
 * Return the `steps`, with what the server has found in all of them, or nothing after a failure.
 */
async function countMatches(topic, query, dialog, summary) {
  const closing = new AbortController();
  dialog.addEventListener("close", () => closing.abort());
  const [path, steps] = [topicPath(topic.name, "/resend"), []];
  let total = 0;
  try {
    for await (const some of lines(path, { ...query, id: topic.id }, closing.signal)) {
      for (const line of some) {
        if (line.is_complete) return { ...line, steps };
        steps.push(line);
        for (const size of Object.values(line.states[""])) total += size;
      }
      summary.textContent = `Counting… ${plural(total, "record")}`;
    }
    throw new Error("The connection ended before all records were counted.");
  } catch (error) {
    summary.textContent = error.message;
  }
}

/** Count the matches of a search, and send them once the user agrees. */
export async function resend({ name, id }, query) {
  const topic = { name, id };
  const partitioner = partitionerChoice();
  const destination = topicInput(partitioner.use, compare);
  const removal = headerRemoval(true);
  const summary = h("p", { class: "verdict" }, "Counting…");
  const repetition = repetitionChoice(describe);
  let found;

  const statesOf = ({ states }) =>
    states[Object.hasOwn(states, destination.value()) ? destination.value() : ""];

  function compare() {
    if (!found) return;
    const counts = {};
    for (const [state, size] of found.steps.flatMap((step) => Object.entries(statesOf(step)))) {
      counts[state] = (counts[state] ?? 0) + size;
    }
    repetition.use(destination.value(), counts, found.problem);
  }

  function describe() {
    const to = destination.value();
    const words = [`${plural(repetition.total(), "record")} will be sent${to ? ` to ${to}` : ""}.`];
    for (const [origin, named] of found.topics) {
      if (origin !== to) words.push(`${count(named)} came from ${origin}.`);
    }
    summary.textContent = words.join(" ");
  }

  async function start(choices) {
    if (!found) throw new Error(NOT_COUNTED);
    if (!found.steps.length) throw new Error("There are no records to send.");
    const to = destination.value();
    const steps = found.steps.filter((step) => repetition.needs(statesOf(step)));
    if (!steps.length) throw new Error([NOTHING_LEFT, ...(await tidyUp(topic))].join(" "));
    return begin(topic, steps, {
      total: repetition.total(),
      to,
      choices: { ...choices, ...(await partitioner.query(to)) },
      removes_headers: removal.isOn(),
      ...repetition.options(),
    });
  }

  const note =
    "Records keep their key and value, and get the current time. " +
    "Those of aborted and open transactions are left out.";
  const dialog = sendingForm({
    title: "Send to a topic",
    fields: [
      destination.element,
      partitioner.element,
      removal.element,
      h("small", { class: "dim" }, note),
      repetition.element,
      summary,
    ],
    action: "Send",
    start,
  });
  found = await countMatches(topic, query, dialog, summary);
  if (!found) return;
  removal.list(found.headers);
  destination.suggest(found.topics.map(([origin]) => origin));
  compare();
}

/** Discard one `record`, or else the matches of a search, once the user agrees. */
export async function discard({ name, id }, { record, query }) {
  const topic = { name, id };
  const consequence = await get(topicPath(name, "/discard"));
  const summary = h("p", { class: "verdict" }, "Counting…");
  let steps;
  const total = () => steps.reduce((sum, { open }) => sum + open, 0);
  const dialog = sendingForm({
    title: `Discard letters of ${name}?`,
    fields: [h("p", {}, consequence), summary],
    action: "Discard",
    isDangerous: true,
    start() {
      if (!steps) throw new Error(NOT_COUNTED);
      return begin(topic, steps, { total: total() });
    },
    onDone() {
      dialog.close();
      say(`${plural(total(), "letter")} discarded`);
    },
  });
  steps = record
    ? [{ partition: record.partition, spans: [[record.offset, record.offset]], open: 1 }]
    : (await countMatches(topic, query, dialog, summary))?.steps.filter(({ open }) => open);
  if (steps) summary.textContent = `${plural(total(), "letter")} will be discarded.`;
}
