// The jobs of a share group by state, and the running ones with their workers.

import { h } from "../shared/dom.js";
import { count, duration } from "../shared/format.js";
import { pageOf } from "../shared/names.js";
import { table } from "../shared/table.js";

const COLUMNS = [
  { head: "Running job", kind: "text", cell: jobLink, by: ({ offset }) => offset },
  { head: "Worker", kind: "text", cell: workerOf, by: workerOf },
  { head: "Attempt", cell: ({ attempt }) => count(attempt), by: ({ attempt }) => attempt },
  { head: "Duration", cell: (job) => duration(job.duration_ms), by: (job) => job.duration_ms },
];

/** Return the section. `show(jobs)` fills it, and hides it for a group that has no jobs. */
export function jobsPart() {
  const figures = h("p", { class: "figures jobs" });
  const running = table(COLUMNS);
  const element = h("section", { hidden: true }, h("h2", {}, "Jobs"), figures, running.element);

  function show(jobs) {
    element.hidden = !jobs;
    if (!jobs) return;
    figures.textContent = factsOf(jobs).join(" · ");
    running.element.hidden = !jobs.running_jobs.length;
    running.show(jobs.running_jobs);
  }
  return { element, show };
}

function factsOf({ waiting, running, retrying, dead, oldest_age_ms, is_complete }) {
  return [
    `${count(waiting)} waiting`,
    `${count(running)} running`,
    `${count(retrying)} waiting for a retry`,
    `${count(dead)} dead`,
    oldest_age_ms !== null && `the oldest arrived ${duration(oldest_age_ms)} ago`,
    !is_complete && "a broker did not answer, so some running jobs count as waiting",
  ].filter(Boolean);
}

function workerOf({ client_id, host }) {
  return `${client_id} at ${host}`;
}

function jobLink({ topic, partition, offset }) {
  const query = new URLSearchParams({ order: "offset", partition, offset });
  const href = `${pageOf("topics", topic)}?${query}`;
  return h("a", { href }, `${topic}, partition ${partition}, offset ${offset}`);
}
