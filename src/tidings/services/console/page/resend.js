// Sends records to a topic again, such as dead letters to the topic that they came from.

import { lines, topicPath } from "./api.js";
import { field, form } from "./dialogs.js";
import { h } from "./dom.js";
import { count, plural } from "./format.js";

/** Count the matches of a search, send them once the user agrees, and show what was sent. */
export async function resend(topic, query) {
  const path = topicPath(topic.name, "/resend");
  const suggestions = h("datalist", { id: "original-topics" });
  const destination = h("input", {
    name: "to",
    required: true,
    autocomplete: "off",
    list: suggestions.id,
    oninput: describe,
  });
  const summary = h("p", { class: "verdict", role: "status" }, "Counting…");
  const account = h("pre", { class: "sample", hidden: true });
  const stopping = new AbortController();
  let found = { count: 0, topics: [] };
  let rest;
  let hasStarted = false;

  function describe() {
    if (rest === undefined || hasStarted) return;
    const to = destination.value.trim();
    const words = [`${plural(found.count, "record")} will be sent${to ? ` to ${to}` : ""}.`];
    for (const [name, named] of found.topics) {
      if (name !== to) words.push(`${count(named)} came from ${name}.`);
    }
    summary.textContent = words.join(" ");
  }

  async function send() {
    if (rest === undefined) throw new Error("The records have not been counted yet.");
    if (hasStarted) throw new Error("Close this dialog, and search for the remaining records.");
    const to = destination.value.trim();
    const runs = [];
    let isComplete = false;
    try {
      for await (const some of lines(path, { ...query, rest, to }, stopping.signal, "POST")) {
        for (const line of some) {
          if (line.is_complete) isComplete = true;
          else addRun(runs, line);
        }
        show(runs, to);
      }
      if (!isComplete) throw new Error("The connection ended.");
    } catch (error) {
      // Only the server's own errors come after a complete account.
      if (error.isFromServer) throw error;
      hasStarted = true;
      throw new Error(`${error.message} More records than listed may have been sent.`);
    }
    hasStarted = true;
    document.dispatchEvent(new Event("produced"));
  }

  function show(runs, to) {
    const total = (outcome) =>
      runs.reduce((sum, run) => sum + (run.outcome === outcome ? run.count : 0), 0);
    // Another attempt would store these records twice.
    hasStarted ||= total("sent") + total("possibly sent") > 0;
    summary.textContent = `${count(total("sent"))} of ${plural(found.count, "record")} sent to ${to}.`;
    account.hidden = !runs.length;
    account.textContent = runs.map(describeRun).join("\n");
  }

  const dialog = form({
    title: "Send to a topic",
    fields: [
      field(
        "Topic",
        destination,
        "Records keep their key, value and headers, and get the current time. " +
          "Those of aborted and open transactions are left out.",
      ),
      suggestions,
      summary,
      account,
    ],
    action: "Send",
    act: send,
    staysOpen: true,
  });
  dialog.addEventListener("close", () => stopping.abort());

  try {
    for await (const some of lines(path, query, stopping.signal)) {
      found = some.findLast((line) => line.count !== undefined) ?? found;
      summary.textContent = `Counting… ${plural(found.count, "record")}`;
      rest = some.at(-1).rest;
    }
  } catch (error) {
    summary.textContent = error.message;
    return;
  }
  suggestions.replaceChildren(...found.topics.map(([value]) => h("option", { value })));
  if (found.topics.length === 1) destination.value ||= found.topics[0][0];
  describe();
}

/** Extend the newest run of the same partition, if it had the same outcome. */
function addRun(runs, run) {
  const before = runs.findLast((each) => each.partition === run.partition);
  if (before?.outcome !== run.outcome) runs.push(run);
  else Object.assign(before, { last: run.last, count: before.count + run.count });
}

function describeRun({ partition, first, last, count: records, outcome }) {
  const place = first === last ? `offset ${first}` : `offsets ${first} to ${last}`;
  return `Partition ${partition}, ${place}: ${plural(records, "record")} ${outcome}`;
}
