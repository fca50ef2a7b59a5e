// What the page of a topic shows of the cluster's account: which records were sent or discarded.

import { get, topicPath } from "../../shared/api.js";
import { h } from "../../shared/dom.js";
import { plural } from "../../shared/format.js";
import { describePlace } from "./sending_form.js";
import { DISCARDED, IN_DOUBT } from "./sendings.js";

const REFRESH_MS = 3000;

/** The number of records whose marks one request asks for. Its address must stay short. */
const MARKS_MAX = 100;

const letterOf = ({ partition, offset, job_id: jobId }) =>
  [partition.toString(16), offset.toString(16), jobId ?? []].flat().join(".");

/** The account of a topic. Its `marks` have the states and destinations of each of `records`. */
export const accountOf = ({ name, id }, records) =>
  get(topicPath(name, "/account"), { id, letters: records.map(letterOf).join() });

const wordsOf = (state, to) =>
  state === DISCARDED ? state : `${state} ${to ? `to ${to}` : "back"}`;

/** Return the line above the records. It and the marks in `list` stay current until `signal`. */
export function accountNotice({ name, id }, signal, list) {
  const element = h("p", { class: "totals", hidden: true });
  let [version, marks] = [undefined, new Map()];
  let [isReading, isStale, isOver, hasTotals] = [false, false, false, false];

  function marksOf(record) {
    if (hasTotals && !marks.has(letterOf(record))) queueMicrotask(refresh);
    return (marks.get(letterOf(record)) ?? []).map(([state, to]) => ({
      words: wordsOf(state, to),
      isCertain: state !== IN_DOUBT,
    }));
  }

  async function read() {
    const account = await accountOf({ name, id }, []);
    [isOver, hasTotals] = [Boolean(account.problem), account.totals.length > 0];
    const known = account.version === version ? marks : new Map();
    const unknown = list.records().filter((record) => !known.has(letterOf(record)));
    const isMarked = hasTotals || marks.size > 0;
    for (let start = 0; isMarked && start < unknown.length; start += MARKS_MAX) {
      const some = unknown.slice(start, start + MARKS_MAX);
      const found = await accountOf({ name, id }, some);
      for (const [index, record] of some.entries()) known.set(letterOf(record), found.marks[index]);
    }
    [version, marks] = [account.version, known];
    const text = account.totals.map(describeTotal).join(" ");
    if (element.textContent !== text) element.textContent = text;
    element.hidden = !text;
    if (isMarked && unknown.length) list.mark(marksOf);
  }

  async function refresh() {
    isStale = isReading;
    if (isReading || isOver || signal.aborted) return;
    isReading = true;
    // The page says by itself if the console is away, or if the topic has changed.
    const hasRead = await read().then(
      () => true,
      (error) => {
        isOver = !error.isPassing;
        return false;
      },
    );
    isReading = false;
    if (isStale && hasRead) refresh();
  }

  const timer = setInterval(() => document.hidden || refresh(), REFRESH_MS);
  signal.addEventListener("abort", () => clearInterval(timer));
  document.addEventListener("accounted", refresh, { signal });
  list.mark(marksOf);
  refresh();
  return element;
}

function describeTotal({ state, to, count, ranges }) {
  const places = ranges.length ? ` (${ranges.map(describePlace).join("; ")})` : "";
  return `${plural(count, "record")} ${wordsOf(state, to)}${places}.`;
}
