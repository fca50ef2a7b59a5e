// The inputs that say where records go: the topic, the partitioner, and which headers stay behind.

import { get, topicPath } from "../../shared/api.js";
import { field } from "../../shared/dialogs.js";
import { checkbox, choice, h } from "../../shared/dom.js";
import { settled } from "../../shared/navigate.js";

const PARTITIONERS = [
  ["", "Not chosen"],
  ["murmur2_random", "murmur2_random (Java, kafka-python, franz-go, KafkaJS)"],
  ["consistent_random", "consistent_random (librdkafka, confluent-kafka)"],
  ["fnv1a_random", "fnv1a_random (Sarama)"],
  ...["murmur2", "consistent", "fnv1a", "random"].map((name) => [name, name]),
];

const CHOOSE = "Choose the partitioner of the topic's producers.";

/**
 * A choice of partitioner. `use(topic)` preselects the one that fits the topic's recent keys, and
 * `query(topic)` waits for that, and returns the query parameters of a request that sends records.
 * `onPartitions(count)` learns how many partitions the topic has.
 */
export function partitionerChoice(onPartitions) {
  let [topic, asked, advice, isChosen] = [undefined, undefined, undefined, false];
  const warning = h("small", { class: "bad" });
  const select = choice("Partitioner", PARTITIONERS, "", () => {
    isChosen = true;
    warn();
  });
  const element = field("Partitioner", [select, warning]);
  element.hidden = true;

  function warn() {
    const unread = advice?.failure && `The topic's keys could not be read: ${advice.failure}.`;
    const reason = advice?.objections[select.value || advice.best] ?? unread ?? "";
    warning.textContent = reason && !select.value ? `${reason} ${CHOOSE}` : reason;
  }

  async function ask(name) {
    try {
      const found = await get(topicPath(name, "/partitioning"));
      if (name !== topic) return;
      advice = found;
      const isGuess = !found.best || Boolean(found.objections[found.best]);
      if (!isChosen || !select.value) select.value = isGuess ? "" : found.best;
      select.options[0].hidden = !isGuess;
      element.hidden = found.partitions < 2;
      warn();
      onPartitions?.(found.partitions);
    } catch (error) {
      if (name === topic) topic = undefined;
      throw error;
    }
  }

  function use(name) {
    if (name !== topic) {
      topic = name;
      asked = ask(name);
      asked.catch(() => {}); // The user is still typing. `query` reports the error.
    }
  }

  return {
    element,
    use,
    async query(name) {
      use(name);
      await asked;
      return { partitioner: select.value || advice.best, is_guess: Number(!select.value) };
    },
  };
}

/**
 * An input for a topic. `suggest(names)` offers topics, and enters the only one.
 *
 * `onSettled(name)` is called when the user has stopped typing, and `onchange()` at once.
 */
export function topicInput(onSettled, onchange) {
  const value = () => input.value.trim();
  const fit = () => value() && onSettled(value());
  const fitSoon = settled(fit);
  const input = h("input", {
    name: "to",
    required: true,
    autocomplete: "off",
    oninput() {
      onchange();
      fitSoon();
    },
  });
  const offers = h("p", { class: "boxes", hidden: true });
  const enter = (name) => {
    input.value = name;
    onchange();
    fit();
  };
  return {
    element: [field("Topic", input), offers],
    value,
    suggest(names) {
      const offer = (name) => h("button", { type: "button", onclick: () => enter(name) }, name);
      offers.replaceChildren(...names.map(offer));
      offers.hidden = names.length < 2;
      if (names.length === 1 && !input.value) enter(names[0]);
    },
  };
}

/** A checkbox that removes the headers of failures and retries. `list(names)` shows them. */
export function headerRemoval(isOn, onchange) {
  const box = checkbox("Remove the headers of failures and retries", isOn, onchange);
  const listed = h("small", { class: "dim" });
  const element = h("div", { class: "field", hidden: true }, box.element, listed);
  return {
    ...box,
    element,
    list(names) {
      element.hidden = !names.length;
      listed.textContent = [...new Set(names)].join(", ");
    },
  };
}

/** A checkbox that lets plain JSON into a topic with a schema. `offer(error)` shows it if needed. */
export function plainJsonChoice() {
  const box = checkbox("Store plain JSON, although the topic has a schema (--plain-json)");
  box.element.hidden = true;
  return {
    ...box,
    offer(error) {
      if (error.message.includes("--plain-json")) box.element.hidden = false;
    },
  };
}
