// The records of a topic: newest first, from a place, live, and filtered.

import { h } from "../../shared/dom.js";
import { count, moment, plural } from "../../shared/format.js";
import { remember } from "../../shared/navigate.js";
import { onTopic, reasonOf } from "../../shared/rights.js";
import { accountNotice } from "../sending/notices.js";
import { follow } from "./live.js";
import { originalNote } from "./original.js";
import { recordList } from "./record_list.js";
import { askedOf, recordTools } from "./record_tools.js";
import { search } from "./search.js";

const PAGE = 50;

const USUAL = { order: "newest", where: "anywhere" };
const WISHES = ["find", "where", "filter", "order", "partition", "time", "offset", "committed"];

export async function showRecords(place, signal, topic) {
  const query = new URLSearchParams(location.search);
  const wanted = Object.fromEntries(
    WISHES.map((name) => [name, query.get(name) || (USUAL[name] ?? "")]),
  );
  const list = recordList(topic);
  const progress = h("p", { class: "progress", role: "status" });
  const note = h("p", { class: "caution original", role: "status", hidden: true });
  const more = h("button", { hidden: true }, "");
  const live = h("button", { class: "live", "aria-pressed": "false", onclick: toggle }, "Live");
  const tools = recordTools(topic, wanted, {
    change,
    live,
    shown: list.records,
  });
  let [isLive, begunMs] = [false, 0];
  let running = new AbortController();
  signal.addEventListener("abort", () => running.abort());

  const isChoosy = () => Boolean(wanted.find.trim() || wanted.filter.trim());

  function toggle() {
    return isLive ? start() : watch();
  }

  function change(changes) {
    Object.assign(wanted, changes);
    tools.fit();
    const isUnusual = ([name, value]) => value !== USUAL[name];
    remember(Object.fromEntries(Object.entries(wanted).filter(isUnusual)));
    return isLive ? watch() : start();
  }

  /** Stop what is going on, and begin with an empty list. */
  function begin(nowLive) {
    [isLive, begunMs] = [nowLive, Date.now()];
    live.classList.toggle("paused", isLive);
    live.setAttribute("aria-pressed", isLive);
    running.abort();
    running = new AbortController();
    list.clear();
    note.hidden = true;
    more.hidden = true;
    return running.signal;
  }

  function start() {
    return look(begin(false), undefined, 0);
  }

  /** Say if the link of a dead letter has not led to its original. */
  function checkOriginal() {
    note.textContent = originalNote(new URLSearchParams(location.search), list.records()[0]);
    note.hidden = !note.textContent;
  }

  function add(records, isFirst) {
    list.add(records, wanted.find, isFirst);
    if (records.length) tools.learn(records);
  }

  /** Look for a page of records, until somebody stops it. `rest` is "" once nothing is left. */
  async function look(mine, rest, lookedBefore) {
    const enough = list.records().length + PAGE;
    const stopping = new AbortController();
    mine.addEventListener("abort", () => stopping.abort());
    let last = { looked: 0, rest };
    more.textContent = "Stop";
    more.hidden = !isChoosy();
    more.onclick = () => stopping.abort();
    progress.textContent = "Searching…";
    try {
      for await (const step of search(topic, askedOf(wanted), rest, stopping.signal)) {
        if (mine.aborted) return;
        last = step;
        add(step.records, false);
        progress.textContent = describeProgress(last, lookedBefore, true);
        if (list.records().length >= enough) break;
      }
    } catch (error) {
      if (mine.aborted) return;
      if (!stopping.signal.aborted) {
        fail(error);
        more.hidden = true;
        return;
      }
    }
    if (mine.aborted) return;
    checkOriginal();
    progress.textContent = describeProgress(last, lookedBefore, false);
    if (last.warnings) progress.append(" ", h("span", { class: "bad" }, last.warnings.join(" ")));
    more.hidden = last.rest === "";
    if (isChoosy()) more.textContent = "Continue";
    else more.textContent = wanted.order === "newest" ? "Older records" : "Newer records";
    more.onclick = () => look(mine, last.rest, lookedBefore + last.looked);
  }

  function fail(error) {
    const reason = reasonOf(error, onTopic("read", topic.name));
    progress.replaceChildren(h("span", { class: "bad" }, reason));
  }

  function describeProgress({ looked, reached, rest }, lookedBefore, isRunning) {
    const found = list.records().length;
    const age = `As of ${moment(begunMs, false)}; Live shows newer records.`;
    if (!isChoosy()) {
      if (isRunning) return "Searching…";
      return found || rest !== "" ? age : `There are no records here. ${age}`;
    }
    const direction = wanted.order === "newest" ? "back to" : "up to";
    const until = rest && reached ? `, ${direction} ${moment(reached, false)}` : "";
    const scanned = `Scanned ${count(lookedBefore + looked)}${until}`;
    const records = plural(found, "record");
    if (isRunning) return `${records} found so far. ${scanned}…`;
    if (rest === "") return `${records} found. ${scanned}. The search is complete. ${age}`;
    return `${records} found so far. ${scanned}. There may be more. ${age}`;
  }

  /** Show new records as they come. */
  async function watch() {
    const mine = begin(true);
    progress.textContent = "Connecting…";
    try {
      for await (const { records, text, trouble, isCurrent } of follow(
        topic,
        askedOf(wanted),
        mine,
      )) {
        if (mine.aborted) return;
        add(records, true);
        live.classList.toggle("paused", !isCurrent);
        if (progress.textContent === `${text} ${trouble}`) continue;
        progress.replaceChildren(`${text} `, h("span", { class: "bad" }, trouble));
      }
    } catch (error) {
      if (mine.aborted) return;
      live.classList.add("paused");
      fail(error);
    }
  }

  const onProduced = ({ detail }) => detail === topic.name && !isLive && start();
  document.addEventListener("produced", onProduced, { signal });
  const notices = accountNotice(topic, signal, list);
  place.append(notices, tools.element, note, progress, list.element, more);
  start();
  return () => {
    tools.fit();
    list.fitPlaces();
  };
}
