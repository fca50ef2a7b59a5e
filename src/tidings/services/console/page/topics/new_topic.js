// The form for a new topic, which the broker checks while it is filled in.

import { get, send } from "../shared/api.js";
import { configInput } from "../shared/configs.js";
import { field, form, numberInput, verdict } from "../shared/dialogs.js";
import { choice, h } from "../shared/dom.js";
import { pageOf } from "../shared/names.js";
import { go } from "../shared/navigate.js";

/** Configs that have a place in the form; the others can be added. */
const USUAL = ["retention.ms", "cleanup.policy"];

export async function createTopic() {
  const known = await get("topic-configs");
  const inputs = new Map();
  const name = h("input", {
    name: "name",
    autofocus: true,
    autocomplete: "off",
    spellcheck: "false",
  });
  const partitions = numberInput({ name: "partitions", placeholder: "the broker’s default" });
  const rows = h("div", { class: "configs" });

  const wanted = (isTry) => ({
    name: name.value.trim(),
    partitions: partitions.value.trim() || null,
    configs: Object.fromEntries(
      [...inputs].map(([key, input]) => [key, input.value]).filter(([, value]) => value !== ""),
    ),
    is_try: isTry,
  });

  const check = verdict(async () => {
    if (!name.value) return [true, ""];
    const { refusal, words } = await send("POST", "topics", {}, wanted(true));
    return [!refusal, refusal ?? ["This topic can be created.", ...words].join(" ")];
  });

  function add(key) {
    const config = known.find((each) => each.name === key);
    const input = configInput(config);
    inputs.set(key, input);
    rows.append(field(key, input, config.is_obeyed && config.meaning));
    more.replaceChildren(...options());
    return input;
  }

  const options = () => [
    h("option", { value: "" }, "Add a config…"),
    ...known.filter((each) => !inputs.has(each.name)).map((each) => h("option", {}, each.name)),
  ];
  const more = choice("Add a config", [], "", (key) => key && add(key).focus());
  for (const key of USUAL) add(key);

  const dialog = form({
    title: "New topic",
    fields: [field("Name", name), field("Partitions", partitions), rows, more, check.element],
    action: "Create topic",
    async act() {
      await send("POST", "topics", {}, wanted(false));
      go(pageOf("topics", name.value.trim()));
    },
  });
  dialog.addEventListener("edited", check.update);
}
