// The brokers, and for ours what they and their stores are doing.

import { get, send } from "../shared/api.js";
import { configList } from "../shared/configs.js";
import { h } from "../shared/dom.js";
import { count, milliseconds, rate, size } from "../shared/format.js";
import { keepFresh } from "../shared/freshness.js";
import { partLinks } from "../shared/parts.js";
import { onCluster, withRight } from "../shared/rights.js";
import { fixedTable } from "../shared/table.js";

const REFRESH_S = 3;
const CONFIGS_REFRESH_S = 15;

const PARTS = [
  { path: "", name: "Overview", show: showOverview },
  { path: "configs", name: "Configs", show: showConfigs },
];

export async function showBrokers(main, signal, path = "") {
  const part = PARTS.find((each) => each.path === path) ?? PARTS[0];
  const place = h("section");
  main.append(
    h("div", { class: "title" }, h("h1", {}, "Brokers")),
    partLinks("/brokers", PARTS, part),
    place,
  );
  await part.show(place, signal);
}

function showConfigs(place, signal) {
  const path = "brokers/configs";
  return withRight(place, onCluster("describe-configs"), async () => {
    const { broker, configs, known } = await get(path, {}, signal);
    const list = configList(known, (change) => send("PATCH", path, {}, change));
    const note = `Values from broker ${broker}. A change applies to all brokers.`;
    list.show(configs);
    place.append(h("p", { class: "figures" }, note), list.element);
    await keepFresh(signal, CONFIGS_REFRESH_S, async () => {
      list.show((await get(path, {}, signal)).configs);
    });
  });
}

async function showOverview(place, signal) {
  await keepFresh(signal, REFRESH_S, async () => {
    const found = await get("brokers", {}, signal);
    const facts = [
      found.size_bytes !== null && `${size(found.size_bytes)} of records`,
      found.cluster_id && `cluster ${found.cluster_id}`,
    ];
    place.replaceChildren(
      h("p", { class: "figures" }, facts.filter(Boolean).join(" · ")),
      found.states?.length ? ofCluster(found.states) : ofMetadata(found),
      ...activity(found),
    );
  });
}

function ofMetadata({ brokers, controller }) {
  const columns = [
    { head: "Broker", cell: (each) => `${each.node_id}` },
    { head: "Address", kind: "text", cell: (each) => each.address },
    { head: "Rack", kind: "text", cell: (each) => each.rack ?? "–" },
    {
      head: "Role",
      kind: "text",
      cell: (each) => (each.node_id === controller ? "controller" : "–"),
    },
  ];
  return fixedTable(columns, brokers);
}

/** Brokers of ours, as `tidings cluster` shows them. */
function ofCluster(states) {
  const beat = ({ beat_age_s: age }) => (age === null ? "–" : `${age.toFixed(1)} s ago`);
  const state = ({ trouble }) => h("span", { class: trouble && "bad" }, trouble ?? "ready");
  const columns = [
    { head: "Broker", cell: (each) => `${each.node_id}` },
    { head: "Address", kind: "text", cell: (each) => each.address },
    { head: "Rack", kind: "text", cell: (each) => each.rack || "–" },
    { head: "State", kind: "text", cell: state },
    { head: "Clients", cell: (each) => count(each.clients) },
    { head: "Slots behind", cell: (each) => count(each.behind_slots) },
    { head: "Last beat", cell: beat },
    { head: "Appends, 99 %", cell: (each) => milliseconds(each.append_p99_s) },
    { head: "Failed calls", cell: (each) => count(each.failures) },
  ];
  return fixedTable(columns, states);
}

function activity({ metrics, activity: seen, trouble }) {
  // Not everybody may see it.
  if (metrics === undefined) return [];
  if (trouble) return [h("p", { class: "bad" }, trouble)];
  if (!metrics) {
    const option = h("code", {}, "--metrics-port 9464");
    const rest = " to see the activity of the broker and its stores.";
    return [h("p", { class: "dim" }, "Start a Tidings broker with ", option, rest)];
  }
  if (!seen) return [h("p", { class: "dim" }, "Measuring…")];
  const figures = [
    [seen.records_per_s > 0 ? rate(seen.records_per_s) : "0/s", "records"],
    [`${size(seen.appended_bytes_per_s)}/s`, "written"],
    [`${size(seen.response_bytes_per_s)}/s`, "sent"],
    [count(seen.connections), "connections"],
    [`${Math.round(seen.cpu * 100)} %`, "of a core"],
    [size(seen.memory_bytes), "memory"],
  ];
  const tile = ([value, name]) => h("div", {}, h("dt", {}, name), h("dd", {}, value));
  return [
    h("dl", { class: "tiles" }, figures.map(tile)),
    h("h2", {}, "Stores"),
    calls(seen.store_calls),
    h("h2", {}, "Requests"),
    calls(seen.requests),
  ];
}

function calls(found) {
  const busy = found.filter((call) => call.per_s > 0);
  if (!busy.length) return h("p", { class: "dim" }, "No recent activity.");
  const columns = [
    { head: "Calls", cell: ({ name }) => name },
    { head: "Rate", cell: (call) => rate(call.per_s) },
    { head: "Median", cell: (call) => milliseconds(call.p50_s) },
    { head: "99 %", cell: (call) => milliseconds(call.p99_s) },
  ];
  return fixedTable(columns, busy);
}
