// The fields of records, which are offered where conditions are typed.

import { h } from "../../shared/dom.js";

const FIELDS_MAX = 200;
const DEPTH_MAX = 4;
/** How many records of a page are looked at: most have the same fields. */
const RECORDS_MAX = 10;

/** Return a list for an input's `list`, and `learn(records)`, which adds their fields. */
export function fieldList(id) {
  const element = h("datalist", { id });
  const names = new Set(["key", "value", "partition", "offset", "timestamp"]);
  return {
    element,
    learn(records) {
      for (const { value, headers } of records.slice(0, RECORDS_MAX)) {
        for (const [name] of headers) names.add(inside("headers", name));
        if (value.kind === "json" && !value.is_cut) add(names, "value", JSON.parse(value.text), 0);
      }
      const offered = [...names].slice(0, FIELDS_MAX);
      element.replaceChildren(...offered.map((name) => h("option", { value: name })));
    },
  };
}

function add(names, path, value, depth) {
  if (value === null || typeof value !== "object" || depth === DEPTH_MAX) {
    names.add(path);
    return;
  }
  // Of an array, the first item stands for all.
  const parts = Object.entries(value).slice(0, Array.isArray(value) ? 1 : FIELDS_MAX);
  for (const [name, part] of parts) add(names, inside(path, name), part, depth + 1);
}

/** A field of a field. In conditions, names with other characters are in quotes. */
const inside = (path, name) => `${path}.${/^[\w-]+$/.test(name) ? name : `"${name}"`}`;
