// All topics, and new ones.

import { get } from "../shared/api.js";
import { commandBlock } from "../shared/commands.js";
import { changing, h } from "../shared/dom.js";
import { count, rate, size } from "../shared/format.js";
import { showListing } from "../shared/listing.js";
import { link } from "../shared/table.js";
import { createTopic } from "./new_topic.js";

const COLUMNS = [
  { key: "name", head: "Topic", cell: ({ name }) => link("topics", name) },
  { key: "partitions", head: "Partitions", cell: (topic) => count(topic.partitions) },
  { key: "records", head: "Records", cell: (topic) => count(topic.records) },
  { key: "per_s", head: "New", cell: (topic) => rate(topic.per_s) },
  { key: "size_bytes", head: "Size", cell: (topic) => size(topic.size_bytes) },
];

export const showTopics = async (main, signal) =>
  showListing(main, signal, {
    title: "Topics",
    thing: "topic",
    limitedBy: ["topic"],
    columns: COLUMNS,
    async load(wanted) {
      const found = await get("topics", wanted, signal);
      return { items: found.topics, count: found.count };
    },
    nothing: [
      h("p", {}, "There are no topics yet. Create one, or let a producer do it:"),
      await commandBlock("echo hello | tidings produce news"),
    ],
    action: changing(h("button", { class: "primary", onclick: createTopic }, "New topic")),
  });
