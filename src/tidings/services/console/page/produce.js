// Writes a record: a new one, or one that is there once more.

import { get, recordLine, send, topicPath } from "./api.js";
import { field, form } from "./dialogs.js";
import { choice, h, say } from "./dom.js";
import { size } from "./format.js";
import { headerLines } from "./header_lines.js";
import { prettyText } from "./json.js";
import { onTopic } from "./rights.js";

export async function produce(topic, partitionCount, record) {
  const known = record ? {} : await get(topicPath(topic, "/schemas"));
  // What the list shows is for reading. Only this line has the exact bytes.
  const stored = record && JSON.parse(await recordLine(topic, record));
  const parts = {
    key: part("Key", record?.key, stored?.key, known.key),
    value: part("Value", record?.value, stored?.value, known.value),
  };
  const headers = headerLines(record?.headers ?? [], stored?.headers ?? []);
  let partition = "";
  const numbers = Array.from({ length: partitionCount }, (_, number) => [
    number,
    `Partition ${number}`,
  ]);
  form({
    title: record ? "Produce again" : `Produce to ${topic}`,
    fields: [
      parts.key.field,
      parts.value.field,
      headers.field,
      partitionCount > 1 &&
        field(
          "Partition",
          choice("Partition", [["", "by key"], ...numbers], "", (value) => {
            partition = value;
          }),
        ),
    ],
    action: "Produce",
    needs: onTopic("write", topic),
    async act() {
      const copies = Object.keys(parts).filter((name) => parts[name].isOld());
      if (record && headers.isOld()) copies.push("headers");
      await send(
        "POST",
        topicPath(topic, "/records"),
        {},
        {
          key: copies.includes("key") ? {} : parts.key.fields(),
          value: copies.includes("value") ? {} : parts.value.fields(),
          headers: copies.includes("headers") ? [] : headers.pairs(),
          partition: partition === "" ? null : Number(partition),
          copy_of: record && { partition: record.partition, offset: record.offset, copies },
        },
      );
      say("Record stored");
      document.dispatchEvent(new Event("produced"));
    },
  });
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
