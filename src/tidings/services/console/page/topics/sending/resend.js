// Sends the matches of a search to a topic, such as dead letters to the topic that they came from.

import { lines, topicPath } from "../../shared/api.js";
import { h } from "../../shared/dom.js";
import { count, plural } from "../../shared/format.js";
import { sendingForm } from "./account.js";
import { headerRemoval, partitionerChoice, topicInput } from "./destination.js";
import { repetitionChoice } from "./repetition.js";
import { begin } from "./sendings.js";

/** Count the matches of a search, and send them once the user agrees. */
export async function resend(topic, query) {
  const partitioner = partitionerChoice();
  const destination = topicInput(partitioner.use, compare);
  const removal = headerRemoval(true);
  const summary = h("p", { class: "verdict" }, "Counting…");
  const closing = new AbortController();
  const repetition = repetitionChoice(topic, closing.signal, describe);
  const steps = [];
  let found = { count: 0, topics: [], headers: [] };
  let isCounted = false;

  function compare() {
    if (isCounted) repetition.use(destination.value(), steps.flat());
  }

  function describe(total) {
    const to = destination.value();
    const words = [`${plural(total, "record")} will be sent${to ? ` to ${to}` : ""}.`];
    for (const [name, named] of found.topics) {
      if (name !== to) words.push(`${count(named)} came from ${name}.`);
    }
    summary.textContent = words.join(" ");
  }

  async function start(choices) {
    if (!isCounted) throw new Error("The records have not been counted yet.");
    const to = destination.value();
    return begin(topic, steps, {
      to,
      choices: { ...choices, ...(await partitioner.query(to)) },
      again: repetition.again(),
      removes_headers: removal.isOn(),
    });
  }

  const note =
    "Records keep their key and value, and get the current time. " +
    "Those of aborted and open transactions are left out.";
  const dialog = sendingForm({
    topic,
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
  dialog.addEventListener("close", () => closing.abort());

  try {
    for await (const some of lines(topicPath(topic.name, "/resend"), query, closing.signal)) {
      for (const line of some) {
        isCounted = Boolean(line.is_complete);
        if (isCounted) break;
        found = line;
        steps.push(line.step);
      }
      summary.textContent = `Counting… ${plural(found.count, "record")}`;
    }
    if (!isCounted) throw new Error("The connection ended before all records were counted.");
  } catch (error) {
    summary.textContent = error.message;
    return;
  }
  removal.list(found.headers);
  destination.suggest(found.topics.map(([name]) => name));
  compare();
}
