// One topic: its records first, then everything else about it.

import { showAclsOfTopic } from "../access/acls.js";
import { groupLink, lagOf, stateOf } from "../groups/groups.js";
import { get, topicPath } from "../shared/api.js";
import { showConfigs } from "../shared/configs.js";
import { h } from "../shared/dom.js";
import { count, duration, plural, rate, size } from "../shared/format.js";
import { keepFresh } from "../shared/freshness.js";
import { pageOf } from "../shared/names.js";
import { go } from "../shared/navigate.js";
import { partLinks } from "../shared/parts.js";
import { whilePresent } from "../shared/presence.js";
import { limitedNote, onTopic, withRight } from "../shared/rights.js";
import { table } from "../shared/table.js";
import { showTable } from "./iceberg.js";
import { showRecords } from "./records/records.js";
import { topicActions } from "./topic_actions.js";

/**
 * The parts of the page. A new one needs an entry here: `show(place, signal, topic)` fills it, and
 * may return a function that is called when `topic` was loaded again.
 */
const PARTS = [
  { path: "", name: "Records", show: showRecords },
  { path: "groups", name: "Groups", show: showReaders },
  { path: "partitions", name: "Partitions", show: showPartitions },
  { path: "settings", name: "Configs", show: showConfigs },
  { path: "table", name: "Table", show: showTable },
  { path: "access", name: "Access", show: showAclsOfTopic },
];

const REFRESH_S = 5;

export const showTopic = (main, signal, name, path = "") =>
  withRight(main, onTopic("describe", name), () => show(main, signal, name, path));

async function show(main, signal, name, path) {
  const part = PARTS.find((each) => each.path === path) ?? PARTS[0];
  const notice = replacementNotice(name);
  const topic = {
    ...(await get(topicPath(name), {}, signal)),
    /** Whether another topic has taken the name. All other fields stay those of the old topic. */
    isReplaced: false,
    async load() {
      const current = await get(topicPath(name), {}, signal);
      topic.isReplaced = current.id !== topic.id;
      notice.hidden = !topic.isReplaced;
      if (!topic.isReplaced) Object.assign(topic, current);
    },
  };
  const figures = h("p", { class: "figures" });
  const place = h("section");
  const base = pageOf("topics", name);
  main.append(
    h("div", { class: "title" }, h("h1", {}, name), topicActions(topic)),
    notice,
    figures,
    partLinks(base, PARTS, part),
    place,
  );
  figures.textContent = factsOf(topic);
  const refresh = await part.show(place, signal, topic);
  let isFirst = true;
  const load = whilePresent(main, "This topic", async () => {
    if (!isFirst) await topic.load();
    isFirst = false;
    if (topic.isReplaced) return;
    figures.textContent = factsOf(topic);
    await refresh?.();
  });
  await keepFresh(signal, REFRESH_S, load);
}

function replacementNotice(name) {
  return h(
    "p",
    { class: "caution", role: "alert", hidden: true },
    h("span", {}, `${name} was deleted and created again. This page still shows the old topic.`),
    h("button", { onclick: () => go(location.href) }, "Show the new topic"),
  );
}

function factsOf(topic) {
  return [
    plural(topic.records, "record"),
    size(topic.size_bytes),
    topic.per_s > 0 && `${rate(topic.per_s)} new`,
    plural(topic.partitions.length, "partition"),
    keeps(topic.configs),
  ]
    .filter(Boolean)
    .join(" · ");
}

function keeps(configs) {
  if (!configs) return "";
  const value = (name) => configs.find((config) => config.name === name)?.value;
  if (value("cleanup.policy") === "compact") return "keeps the latest record per key";
  const ms = Number(value("retention.ms") ?? NaN);
  if (Number.isNaN(ms)) return "";
  return ms < 0 ? "kept forever" : `kept ${duration(ms)}`;
}

// Parts ----------------------------------------------------------------------------------------

async function showReaders(place, signal, topic) {
  const note = h("p", { class: "dim" });
  const list = table([
    { head: "Group", cell: ({ group }) => groupLink(group), by: ({ group }) => group },
    { head: "State", kind: "text", cell: ({ state }) => stateOf(state), by: ({ state }) => state },
    { head: "Lag", cell: (group) => lagOf(group), by: ({ lag }) => lag },
  ]);
  place.append(limitedNote(["group"], signal), list.element, note);
  return async () => {
    const found = await get(topicPath(topic.name, "/groups"), {}, signal);
    list.show(found.groups);
    list.element.hidden = !found.groups.length;
    if (found.is_cut) note.textContent = "Only some of the groups were checked.";
    else
      note.textContent = found.groups.length
        ? ""
        : "No consumer group has committed offsets for this topic.";
  };
}

async function showPartitions(place, _signal, topic) {
  const address = ({ partition }) => `${pageOf("topics", topic.name)}?partition=${partition}`;
  const column = (head, value, cell = count) => ({
    head,
    cell: (each) => cell(value(each)),
    by: (each) => value(each) ?? -1,
  });
  const list = table([
    {
      head: "Partition",
      kind: "number",
      cell: (each) => h("a", { href: address(each) }, `${each.partition}`),
      by: ({ partition }) => partition,
    },
    column("Records", ({ records }) => records),
    column("First offset", ({ start }) => start),
    column("Next offset", ({ end }) => end),
    column("Size", (each) => each.size_bytes, size),
    column(
      "Leader",
      ({ leader }) => leader,
      (leader) => (leader < 0 ? "none" : `${leader}`),
    ),
    ...(topic.partitions.some(({ replicas }) => replicas.length > 1)
      ? [{ head: "Replicas", cell: ({ replicas }) => replicas.join(", ") }]
      : []),
  ]);
  place.append(list.element);
  return () => list.show(topic.partitions);
}
