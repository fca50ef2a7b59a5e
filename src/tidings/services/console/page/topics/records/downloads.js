// The menu that saves the records of a search.

import { lines, rangesOf, topicPath, url } from "../../shared/api.js";
import { h, menu, save, say } from "../../shared/dom.js";
import { plural } from "../../shared/format.js";

/** `selection()` names the search, `query()` is its query, and `shown()` are the visible records. */
export function downloads(topic, { selection, query, shown }) {
  const path = topicPath(topic.name, "/records.jsonl");

  /** The offset ranges of the visible records can have other matches in between. */
  async function saveShown() {
    const placeOf = ({ partition, offset }) => `${partition}:${offset}`;
    const wanted = new Set(shown().map(placeOf));
    const parts = [];
    for await (const some of lines(path, { ...query(), rest: rangesOf(shown()) })) {
      for (const line of some)
        if (wanted.has(placeOf(line))) parts.push(`${JSON.stringify(line)}\n`);
    }
    save(`${topic.name}.jsonl`, "application/x-ndjson", parts);
    const missing = wanted.size - parts.length;
    if (missing) say(`The file lacks ${plural(missing, "record")} deleted meanwhile.`, true);
  }

  /** A browser does not show why a download has failed, so the search is tried first. */
  async function saveAll(more) {
    const asked = query();
    for await (const _ of lines(topicPath(topic.name, "/records"), { ...asked, count: 1 })) break;
    h("a", { href: url(`/api/${path}`, { ...asked, ...more }), download: true }).click();
  }

  const these = h("button", { onclick: saveShown }, "These records");
  const all = h("button", { onclick: () => saveAll({}) });
  const decoded = h("button", { onclick: () => saveAll({ decode: 1 }) });
  return menu("Download", "Download", [these, all, decoded], () => {
    these.hidden = !shown().length;
    all.textContent = selection();
    decoded.textContent = `${selection()}, decoded for reading`;
  });
}
