// Configs of a topic: what they mean, and how to set them.

import { get, send, topicPath } from "./api.js";
import { changeForm } from "./changes.js";
import { field } from "./dialogs.js";
import { editable, h } from "./dom.js";
import { duration, size } from "./format.js";
import { table } from "./table.js";

const READABLE_FROM = 1000;
const NO_LIMIT = 9e18;

/** What a number of milliseconds or bytes comes to. */
function meaning(name, value) {
  const number = Number(value);
  if (number > NO_LIMIT) return "no limit";
  if (value === null || value === "" || !(number >= READABLE_FROM)) return "";
  if (name.endsWith(".ms")) return duration(number);
  return name.endsWith(".bytes") ? size(number) : "";
}

/** An input for a config as `topic-configs` describes it: a choice, if it has some. */
export function configInput({ name, default: usual, choices, takes_several: several }, value = "") {
  const standard = `default: ${meaning(name, usual) || usual || "empty"}`;
  if (!choices.length) {
    const unit = { ms: ", or a duration such as 7d", bytes: ", or a size such as 1GiB" }[
      name.split(".").at(-1)
    ];
    return h("input", {
      "aria-label": name,
      value,
      placeholder: standard + (unit ?? ""),
      autocomplete: "off",
      spellcheck: "false",
    });
  }
  const options = several ? [...choices, choices.join(",")] : choices;
  const others = value === "" || options.includes(value) ? [] : [value];
  return h(
    "select",
    { "aria-label": name },
    h("option", { value: "" }, standard),
    [...options, ...others].map((each) => h("option", { selected: each === value }, each)),
  );
}

/** The part of a topic's page with its configs. */
export async function showConfigs(place, signal, topic) {
  if (!topic.configs) {
    place.append(h("p", {}, "Viewing the configs of this topic requires describe-configs."));
    return undefined;
  }
  const known = await get("topic-configs", {}, signal);
  const list = configList(known, (change) =>
    send("PATCH", topicPath(topic.name), { id: topic.id }, change),
  );
  list.show(topic.configs);
  place.append(list.element);
  return () => list.show(topic.configs);
}

/** Configs that can be searched and changed: those that were set come first. */
export function configList(known, save) {
  const list = table(
    [
      { head: "Config", cell: ({ name }) => h("code", {}, name) },
      { head: "Value", kind: "text", cell: (config) => shownOf(config) },
      { head: "That is", kind: "text dim", cell: ({ name, value }) => meaning(name, value) },
      { head: "Default", kind: "text dim", cell: usualOf },
    ],
    { className: "settings" },
  );
  const find = h("input", {
    type: "search",
    placeholder: "Find a config",
    "aria-label": "Find a config",
    autocomplete: "off",
    spellcheck: "false",
    oninput: draw,
  });
  let shown = [];

  function draw() {
    const words = find.value.toLowerCase().split(/\s+/);
    const rank = ({ is_set: isSet, name }) => `${isSet ? 0 : 1}${name}`;
    const found = shown
      .filter(({ name }) => words.every((word) => name.includes(word)))
      .sort((one, other) => (rank(one) < rank(other) ? -1 : 1));
    list.show(found.map((config) => ({ ...config, rowClass: config.is_set && "set" })));
  }

  function shownOf(config) {
    if (config.is_read_only)
      return h("code", {}, config.value ?? (config.is_secret ? "hidden" : "none"));
    const label = `Change ${config.name}`;
    const onclick = () => change(config, known, save);
    return editable(
      h("button", { class: "value", "aria-label": label, onclick }, config.value || "empty"),
    );
  }

  return {
    element: h("div", {}, h("div", { class: "tools" }, find), list.element),
    show(configs) {
      shown = configs;
      draw();
    },
  };
}

function usualOf(config) {
  if (!config.is_set || config.default === null) return "";
  return meaning(config.name, config.default) || config.default || "empty";
}

function change(config, known, save) {
  const described = known.find((each) => each.name === config.name);
  const input = configInput(
    { name: config.name, choices: [], ...described, default: config.default },
    config.is_set ? config.value : "",
  );
  function restore() {
    input.value = "";
    for (const type of ["input", "change"]) input.dispatchEvent(new Event(type));
    input.form.requestSubmit();
  }
  changeForm({
    title: config.name,
    fields: [
      field("Value", input, described?.meaning),
      config.is_set &&
        h("p", {}, h("button", { type: "button", onclick: restore }, "Restore the default")),
    ],
    action: "Change",
    // An empty input stands for the default, as it says.
    request: (flow) => save({ configs: { [config.name]: input.value.trim() || null }, ...flow }),
  });
  input.focus();
  input.select?.();
}
