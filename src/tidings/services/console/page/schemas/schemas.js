// All subjects of the schema registry.

import { get } from "../shared/api.js";
import { changing, h } from "../shared/dom.js";
import { showListing } from "../shared/listing.js";
import { link } from "../shared/table.js";
import { FORMATS, register } from "./register.js";

const PAGE = 200;

const COLUMNS = [
  { head: "Subject", cell: ({ subject }) => link("schemas", subject) },
  {
    head: "Format",
    kind: "text",
    cell: ({ schemaType = "AVRO" }) => FORMATS[schemaType] ?? schemaType,
  },
  { head: "Version", cell: ({ version }) => `${version}` },
  { head: "Id", cell: ({ id }) => `${id}` },
];

export const showSchemas = (main, signal) =>
  showListing(main, signal, {
    title: "Schemas",
    thing: "subject",
    columns: COLUMNS,
    async load({ find, from }) {
      const latest = await get("registry/schemas", { latestOnly: true }, signal);
      const words = find.toLowerCase().split(/\s+/);
      const found = latest
        .filter(({ subject }) => words.every((word) => subject.toLowerCase().includes(word)))
        .sort((one, other) => (one.subject < other.subject ? -1 : 1));
      return { items: found.slice(from, from + PAGE), count: found.length };
    },
    nothing: [
      h(
        "p",
        {},
        "No schemas are registered yet. Serializers register one with their first record.",
      ),
    ],
    action: changing(h("button", { class: "primary", onclick: () => register() }, "New schema")),
  });
