// Transactions that are open, which keep readers of committed records waiting.

import { some } from "../groups/groups.js";
import { get, send } from "../shared/api.js";
import { ask } from "../shared/changes.js";
import { changing, h } from "../shared/dom.js";
import { count, since } from "../shared/format.js";
import { keepFresh } from "../shared/freshness.js";
import { limitedNote } from "../shared/rights.js";
import { table } from "../shared/table.js";

const REFRESH_S = 3;

export async function showTransactions(main, signal) {
  const total = h("small", {});
  const nothing = h("p", {});
  const list = table([
    {
      head: "Transactional id",
      cell: (each) => each.transactional_id,
      by: (each) => each.transactional_id,
    },
    { head: "State", kind: "text", cell: ({ state }) => state },
    { head: "Open for", cell: timeOf, by: (each) => -each.started_ms },
    { head: "Partitions", kind: "text dim", cell: placesOf },
    {
      head: "",
      cell: (each) => changing(h("button", { class: "bad", onclick: () => abort(each) }, "Abort…")),
    },
  ]);

  async function load() {
    const found = await get("transactions", {}, signal);
    total.textContent = count(found.count);
    list.show(found.transactions);
    list.element.hidden = !found.count;
    const shown = found.transactions.length;
    if (!found.count) nothing.textContent = "No open transaction was found.";
    else nothing.textContent = shown < found.count ? `These are the first ${shown}.` : "";
  }

  main.append(
    h("div", { class: "title" }, h("h1", {}, "Open transactions ", total)),
    limitedNote(["transactional-id"], signal),
    list.element,
    nothing,
  );
  await keepFresh(signal, REFRESH_S, load);
}

const timeOf = ({ started_ms: ms }) => (ms < 0 ? "–" : since(ms));

function placesOf({ partitions }) {
  const places = partitions.map(([topic, partition]) => `${topic} ${partition}`);
  return h("span", { title: places.join("\n") }, some(places, 3));
}

function abort({ transactional_id: id }) {
  ask({
    title: `Abort the transaction of ${id}?`,
    action: "Abort transaction",
    request: (flow) => send("DELETE", "transactions", { id }, flow),
  });
}
