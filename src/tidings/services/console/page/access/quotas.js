// Quotas: how much clients may use of the brokers.

import { get, send } from "../shared/api.js";
import { ask, changeForm } from "../shared/changes.js";
import { field } from "../shared/dialogs.js";
import { changing, choice, h } from "../shared/dom.js";
import { count, size } from "../shared/format.js";
import { keepFresh } from "../shared/freshness.js";
import { table } from "../shared/table.js";

const REFRESH_S = 5;

const bytes = (value) => `${size(value)}/s`;
const perSecond = (value) => `${count(value)}/s`;

const LIMITS = [
  {
    name: "producer_byte_rate",
    head: "Produce",
    text: bytes,
    hint: "bytes per second, such as 10MiB/s",
  },
  {
    name: "consumer_byte_rate",
    head: "Consume",
    text: bytes,
    hint: "bytes per second, such as 10MiB/s",
  },
  {
    name: "request_percentage",
    head: "Requests",
    text: (value) => `${count(value)} %`,
    hint: "percent of the broker’s time",
  },
  {
    name: "controller_mutation_rate",
    head: "Partitions",
    text: perSecond,
    hint: "created or deleted per second",
  },
  {
    name: "connection_creation_rate",
    head: "Connections",
    text: perSecond,
    hint: "new connections per second",
    isOfAddress: true,
  },
];

const KINDS = [
  ["user", "a user"],
  ["client-id", "a client id"],
  ["user client-id", "a user with a client id"],
  ["ip", "an IP address"],
];
const ONE = { user: "User", "client-id": "Client id", ip: "IP address" };
const OTHERS = { user: "All other users", "client-id": "All other client ids", ip: "All others" };

function clientsOf({ clients }) {
  const parts = Object.entries(clients).map(([kind, name]) =>
    name === null ? OTHERS[kind] : `${ONE[kind]} ${name}`,
  );
  return parts.join(", ");
}

export async function showQuotas(main, signal, links) {
  const nothing = h("p", { hidden: true }, "No quotas are set.");
  const list = table([
    { head: "Clients", cell: clientsOf },
    ...LIMITS.map(({ name, head, text }) => ({
      head,
      cell: ({ limits }) => (limits[name] === undefined ? "–" : text(limits[name])),
    })),
    {
      head: "",
      kind: "changes",
      cell: (quota) => [
        changing(h("button", { onclick: () => change(quota) }, "Change…")),
        changing(h("button", { class: "bad", onclick: () => remove(quota) }, "Remove…")),
      ],
    },
  ]);

  async function load() {
    const found = await get("quotas", {}, signal);
    list.show(found);
    list.element.hidden = !found.length;
    nothing.hidden = found.length > 0;
  }

  main.append(
    h(
      "div",
      { class: "title" },
      h("h1", {}, "Quotas"),
      changing(h("button", { class: "primary", onclick: add }, "New quota")),
    ),
    links,
  );
  await keepFresh(signal, REFRESH_S, load);
  main.append(list.element, nothing);
}

/** Inputs for the limits of some clients; one that is empty stands for no limit. */
function limitInputs(isOfAddress, limits = {}) {
  return LIMITS.filter((each) => Boolean(each.isOfAddress) === isOfAddress).map((limit) => ({
    name: limit.name,
    field: field(
      limit.head,
      h("input", { name: limit.name, value: limits[limit.name] ?? "", autocomplete: "off" }),
      limit.hint,
    ),
  }));
}

const entered = (inputs) =>
  inputs.map(({ name, field: one }) => [name, one.querySelector("input").value.trim() || null]);

const save = (clients, limits, flow) =>
  send("PATCH", "quotas", {}, { clients, limits: Object.fromEntries(limits), ...flow });

function change(quota) {
  const inputs = limitInputs("ip" in quota.clients, quota.limits);
  changeForm({
    title: clientsOf(quota),
    fields: inputs.map((each) => each.field),
    action: "Change",
    request: (flow) => save(quota.clients, entered(inputs), flow),
  });
}

function add() {
  const place = h("div", { class: "configs" });
  let names;
  let inputs;

  function choose(kinds) {
    names = kinds.split(" ").map((kind) => {
      const input = h("input", { autocomplete: "off", spellcheck: "false" });
      return { kind, input, field: field(ONE[kind], input, "leave empty to set the default") };
    });
    inputs = limitInputs(kinds === "ip");
    place.replaceChildren(...[...names, ...inputs].map((each) => each.field));
  }

  choose(KINDS[0][0]);
  changeForm({
    title: "New quota",
    fields: [field("For", choice("For", KINDS, KINDS[0][0], choose)), place],
    action: "Set quota",
    request(flow) {
      const clients = names.map(({ kind, input }) => [kind, input.value.trim() || null]);
      // The clients may already have other limits, which stay.
      const limits = entered(inputs).filter(([, value]) => value);
      return save(Object.fromEntries(clients), limits, flow);
    },
  });
}

function remove(quota) {
  const isOfAddress = "ip" in quota.clients;
  const none = limitInputs(isOfAddress).map(({ name }) => [name, null]);
  ask({
    title: `Remove the quota of ${clientsOf(quota)}?`,
    action: "Remove quota",
    request: (flow) => save(quota.clients, none, flow),
  });
}
