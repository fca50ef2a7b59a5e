// Writes a record: a new one, or one that is there once more.

import { get, send, topicPath } from "./api.js";
import { field, form } from "./dialogs.js";
import { choice, h, say } from "./dom.js";
import { size } from "./format.js";
import { prettyText } from "./json.js";
import { onTopic } from "./rights.js";

export async function produce(topic, partitionCount, record) {
  const known = record ? {} : await get(topicPath(topic, "/schemas"));
  const parts = {
    key: part("Key", record?.key, 1, known.key),
    value: part("Value", record?.value, 8, known.value),
  };
  // Values of headers that are not text stay what they are only if no header is changed.
  const oldHeaders = record
    ? record.headers.map(([name, content]) => `${name}: ${content.text}`).join("\n")
    : "";
  const headers = h("textarea", {
    name: "headers",
    rows: 2,
    value: oldHeaders,
    placeholder: "name: value",
    spellcheck: "false",
  });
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
      field("Headers", headers, "one per line"),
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
      if (record && headers.value === oldHeaders) copies.push("headers");
      await send(
        "POST",
        topicPath(topic, "/records"),
        {},
        {
          key: parts.key.fields(),
          value: parts.value.fields(),
          headers: headers.value
            .split("\n")
            .filter((line) => line.trim())
            .map(header),
          partition: partition === "" ? null : Number(partition),
          copy_of: record && { partition: record.partition, offset: record.offset, copies },
        },
      );
      say("Record stored");
      document.dispatchEvent(new Event("produced"));
    },
  });
}

function header(line) {
  const colon = line.indexOf(":");
  if (colon < 1) throw new Error(`“${line}” is not a header. Use name: value.`);
  return [line.slice(0, colon).trim(), { text: line.slice(colon + 1).trim(), has_format: true }];
}

/** An input for a key or value. One that is not text, or was not changed, is copied as it is. */
function part(label, old, rows, known) {
  const isText = !old || (!old.is_cut && old.kind !== "hex" && old.kind !== "null");
  // With a schema the text is JSON, and the server writes it as a serializer does.
  const isDecoded = Boolean(old?.subject || old?.has_format);
  const usual = isDecoded ? old : known;
  let schema = usual;
  const text = isText && old ? old.text : "";
  const first = isDecoded && rows > 1 ? prettyText(text) : text;
  const input =
    rows > 1
      ? h("textarea", { rows, spellcheck: "false", autofocus: true, value: first })
      : h("input", { autocomplete: "off", spellcheck: "false", value: first });
  if (!isText)
    input.placeholder =
      old.kind === "null" ? "null, as before" : `the same ${size(old.size)} as before`;
  const shown = input.value;
  const format =
    schema &&
    choice(
      `Format of the ${label.toLowerCase()}`,
      [
        ["schema", `JSON, serialized as ${schema.schema}`],
        ["", "Plain text"],
      ],
      "schema",
      (value) => {
        schema = value ? usual : undefined;
      },
    );
  const hint = old || rows > 1 ? undefined : "empty for none";
  return {
    field: [field(label, input, hint), format],
    isOld: () => Boolean(old) && input.value === shown && schema === usual,
    fields: () => {
      if (input.value === "" && rows === 1) return {};
      const { subject, version, has_format: hasFormat } = schema ?? {};
      return { text: input.value, ...(hasFormat ? { has_format: true } : { subject, version }) };
    },
  };
}
