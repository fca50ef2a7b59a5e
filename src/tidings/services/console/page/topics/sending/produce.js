// Writes a record: a new one, or an existing one, which can be corrected and sent to any topic.

import { get, recordLine, send, topicPath } from "../../shared/api.js";
import { field, form } from "../../shared/dialogs.js";
import { choice, h, say } from "../../shared/dom.js";
import { produced } from "../../shared/navigate.js";
import { onTopic } from "../../shared/rights.js";
import { contentInput } from "./content_input.js";
import { headerRemoval, partitionerChoice, topicInput } from "./destination.js";
import { headerLines } from "./header_lines.js";
import { accountOf } from "./notices.js";
import { NOTHING_LEFT, repetitionChoice } from "./repetition.js";
import { sendingForm } from "./sending_form.js";
import { begin, DISCARDED, IN_DOUBT, SENT } from "./sendings.js";

export async function produce({ name: topic, id }) {
  const known = await get(topicPath(topic, "/schemas"));
  const inputs = recordInputs(known);
  inputs.partitioner.use(topic);
  form({
    title: `Produce to ${topic}`,
    fields: [inputs.content, inputs.placement],
    action: "Produce",
    needs: onTopic("write", topic),
    doubt: "The record may have been stored. Look for it first, or it may be stored twice.",
    async act() {
      const query = await inputs.partitioner.query(topic);
      await send("POST", topicPath(topic, "/records"), { ...query, id }, inputs.entered());
      say("Record stored");
      produced(topic);
    },
  });
}

/** Send a record back to where it came from, or, with `isCopy`, to its own topic as it is. */
export async function sendRecord({ name, id }, record, isCopy) {
  const topic = { name, id };
  // What the list shows is for reading. Only this line has the exact bytes.
  const inputs = recordInputs({}, record, JSON.parse(await recordLine(topic.name, record)));
  const { topics = [], indexes = [] } = record.failure ?? {};
  const step = { partition: record.partition, spans: [[record.offset, record.offset]] };
  const { marks, problem } = await accountOf(topic, [record]);
  const repetition = repetitionChoice();
  // Producing a record to its own topic again is meant to repeat it.
  const isOwnCopy = () => isCopy && destination.value() === topic.name;
  const destination = topicInput(
    (to) => {
      inputs.partitioner.use(to);
      offerSchemas(to).catch(() => {}); // The user is still typing. `start` reports the error.
    },
    () => repetition.use(destination.value(), states(), isOwnCopy() ? undefined : problem),
  );
  function states() {
    const holds = ([, to]) => !isOwnCopy() && ["", destination.value()].includes(to);
    const marked = marks[0].filter(holds).map(([state]) => state);
    const job = record.missing ? "missing" : record.doubt ? "doubtful" : "open";
    return { [[SENT, DISCARDED, IN_DOUBT].find((state) => marked.includes(state)) ?? job]: 1 };
  }
  async function offerSchemas(to) {
    const schemas = await get(topicPath(to, "/schemas"));
    if (to === destination.value()) inputs.offer(to, schemas);
  }
  /** A record without a correction needs no content, so anybody can complete its sending. */
  function changes() {
    const [edited, copies] = [inputs.entered(), inputs.copies()];
    const isSame =
      !(edited.key || edited.value || record.transaction) &&
      edited.partition === null &&
      inputs.headers.isOld(removal.isOn() ? indexes : []);
    return isSame ? { removes_headers: removal.isOn() } : { edited, copies };
  }
  const remove = () => inputs.headers.setRemoved(indexes, removal.isOn());
  const removal = headerRemoval(!isCopy, remove);
  removal.list(indexes.map((index) => record.headers[index][0]));
  if (!isCopy) remove();
  destination.suggest(isCopy ? [topic.name] : topics);
  const dialog = sendingForm({
    title: isCopy ? "Produce again" : "Send to a topic",
    fields: [
      destination.element,
      repetition.element,
      removal.element,
      inputs.content,
      inputs.placement,
    ],
    action: isCopy ? "Produce" : "Send",
    async start(given) {
      const to = destination.value();
      const choices = { ...given, ...(await inputs.partitioner.query(to)) };
      if (inputs.dropsSchema()) choices.plain_json = 1;
      await offerSchemas(to);
      if (!repetition.needs(states())) throw new Error(NOTHING_LEFT);
      const options = { ...repetition.options(), is_single: true, is_copy: isOwnCopy() };
      return begin(topic, [step], { total: 1, to, choices, ...options, ...changes() });
    },
    onDone(sending) {
      dialog.close();
      say(`Record stored in ${sending.query.to}`);
    },
  });
}

/** The inputs for the parts of a record and for its partition. `known` are the topic's schemas. */
function recordInputs(known, record, stored) {
  const parts = {
    key: contentInput("Key", record?.key, stored?.key, known.key),
    value: contentInput("Value", record?.value, stored?.value, known.value),
    headers: headerLines(record?.headers ?? [], stored?.headers ?? []),
  };
  const automatic = record?.failure ? "as its headers say, or else by key" : "by key";
  const number = choice("Partition", [["", automatic]], "", () => {});
  const partition = field("Partition", number);
  partition.hidden = true;
  const partitioner = partitionerChoice((count) => {
    // The chosen partition stays on offer, so that the server can refuse it.
    const length = Math.max(count, number.selectedIndex);
    number.length = Math.min(number.length, length + 1);
    for (let next = number.length - 1; next < length; next += 1) {
      number.append(h("option", { value: next }, `Partition ${next}`));
    }
    partition.hidden = length < 2;
  });
  const copies = () => Object.keys(parts).filter((name) => record && parts[name].isOld());
  const unlessCopied = (name, read) => (copies().includes(name) ? undefined : read());
  return {
    content: Object.values(parts).map((each) => each.field),
    placement: [partition, partitioner.element],
    headers: parts.headers,
    partitioner,
    copies,
    dropsSchema: () => parts.key.dropsSchema() || parts.value.dropsSchema(),
    offer(to, schemas) {
      for (const name of ["key", "value"]) parts[name].offer(to, schemas[name]);
    },
    /** The record as the server takes it, without the parts that are copied. */
    entered: () => ({
      key: unlessCopied("key", parts.key.fields),
      value: unlessCopied("value", parts.value.fields),
      headers: unlessCopied("headers", parts.headers.pairs),
      partition: number.value === "" ? null : Number(number.value),
    }),
  };
}
