// Writes a record: a new one, or an existing one, which can be corrected and sent to any topic.

import { get, recordLine, send, topicPath } from "../../shared/api.js";
import { field, form } from "../../shared/dialogs.js";
import { choice, h, say } from "../../shared/dom.js";
import { size } from "../../shared/format.js";
import { prettyText } from "../../shared/json.js";
import { onTopic } from "../../shared/rights.js";
import { repetitionWarning, sendingForm } from "./account.js";
import { headerRemoval, partitionerChoice, topicInput } from "./destination.js";
import { headerLines } from "./header_lines.js";
import { begin, forget } from "./sendings.js";

export async function produce(topic) {
  const known = await get(topicPath(topic, "/schemas"));
  const inputs = recordInputs(known);
  inputs.partitioner.use(topic);
  form({
    title: `Produce to ${topic}`,
    fields: [inputs.content, inputs.placement],
    action: "Produce",
    needs: onTopic("write", topic),
    async act() {
      const query = { partitioner: await inputs.partitioner.value(topic) };
      await send("POST", topicPath(topic, "/records"), query, inputs.entered());
      say("Record stored");
      document.dispatchEvent(new Event("produced"));
    },
  });
}

/** Send a record back to where it came from, or, with `isCopy`, to its own topic as it is. */
export async function sendRecord(topic, record, isCopy) {
  // What the list shows is for reading. Only this line has the exact bytes.
  const inputs = recordInputs({}, record, JSON.parse(await recordLine(topic.name, record)));
  const { topics = [], indexes = [] } = record.failure ?? {};
  const step = [[record.partition, record.offset, record.offset]];
  const warning = h("p", { class: "verdict bad" });
  const destination = topicInput(inputs.partitioner, () => {
    warning.textContent = repetitionWarning(topic, destination.value(), step);
  });
  const remove = () => inputs.headers.setRemoved(indexes, removal.isOn());
  const removal = headerRemoval(!isCopy, remove);
  removal.list(indexes.map((index) => record.headers[index][0]));
  if (!isCopy) remove();
  destination.suggest(isCopy ? [topic.name] : topics);
  sendingForm({
    title: isCopy ? "Produce again" : "Send to a topic",
    fields: [destination.element, warning, removal.element, inputs.content, inputs.placement],
    action: isCopy ? "Produce" : "Send",
    async start() {
      const to = destination.value();
      const partitioner = await inputs.partitioner.value(to);
      const changes = { edited: inputs.entered(), copies: inputs.copies() };
      return begin(topic, [step], { to, partitioner, ...changes });
    },
    onSent(sending, dialog) {
      if (sending.query.to === topic.name) forget(sending);
      dialog.close();
      say(`Record stored in ${sending.query.to}`);
    },
  });
}

/** The inputs for the parts of a record and for its partition. `known` are the topic's schemas. */
function recordInputs(known, record, stored) {
  const parts = {
    key: part("Key", record?.key, stored?.key, known.key),
    value: part("Value", record?.value, stored?.value, known.value),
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
    /** The record as the server takes it, without the parts that are copied. */
    entered: () => ({
      key: unlessCopied("key", parts.key.fields),
      value: unlessCopied("value", parts.value.fields),
      headers: unlessCopied("headers", parts.headers.pairs),
      partition: number.value === "" ? null : Number(number.value),
    }),
  };
}

const FORMATS = [
  ["text", "Plain text"],
  ["escaped", "Text in quotes, with the escapes of JSON"],
  ["base64", "Bytes, as Base64"],
  ["null", "Null"],
];

/** The format and the text in which an input shows a stored key or value without changing it. */
function inputOf(old, stored, isKey) {
  if (stored === null) return ["null", ""];
  if (old.subject || old.has_format) return ["schema", isKey ? old.text : prettyText(old.text)];
  if (typeof stored !== "string") return ["base64", stored.base64];
  // A browser changes the line breaks in an input, and shows no control characters.
  const isPlain = old.kind !== "hex" && !(isKey ? /[\r\n]/ : /\r/).test(stored);
  return isPlain ? ["text", stored] : ["escaped", JSON.stringify(stored)];
}

/** An input for a key or value. One that was not changed is copied as it is. */
function part(label, old, stored, known) {
  const isKey = label === "Key";
  // With a schema the text is JSON, and the server writes it as a serializer does.
  const schema = old?.subject || old?.has_format ? old : known;
  let [format, text] = [schema ? "schema" : "text", ""];
  if (known?.example && !isKey) text = prettyText(known.example);
  if (old && !old.is_cut) [format, text] = inputOf(old, stored, isKey);
  const input = isKey
    ? h("input", { name: "key", autocomplete: "off", spellcheck: "false", value: text })
    : h("textarea", { name: "value", rows: 8, spellcheck: "false", autofocus: true, value: text });
  if (old?.is_cut) input.placeholder = `the same ${size(old.size)} as before`;
  const first = { format, text: input.value };
  const use = (chosen) => {
    format = chosen;
    input.disabled = format === "null";
  };
  use(format);
  const formats = schema
    ? [["schema", `JSON, serialized as ${schema.schema}`], ...FORMATS]
    : FORMATS;
  return {
    field: [
      field(label, input, isKey && !old && "empty for none"),
      choice(`Format of the ${label.toLowerCase()}`, formats, format, use),
    ],
    isOld: () => Boolean(old) && input.value === first.text && format === first.format,
    fields() {
      if (format === "base64") return { base64: input.value.trim() };
      if (format === "escaped") return { text: unquoted(label, input.value) };
      if (format === "null" || (isKey && input.value === "")) return {};
      if (format === "text") return { text: input.value };
      const { subject, version, has_format: hasFormat } = schema;
      return { text: input.value, ...(hasFormat ? { has_format: true } : { subject, version }) };
    },
  };
}

function unquoted(label, text) {
  try {
    if (text.trim().startsWith('"')) return JSON.parse(text);
  } catch {
    // The message below shows the expected form.
  }
  throw new Error(`The ${label.toLowerCase()} must be text in double quotes, such as "a\\r\\n".`);
}
