// The input for a key or a value, with the choice of its format.

import { field } from "../../shared/dialogs.js";
import { choice, h } from "../../shared/dom.js";
import { size } from "../../shared/format.js";
import { prettyText } from "../../shared/json.js";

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
export function contentInput(label, old, stored, known) {
  const isKey = label === "Key";
  // With a schema the text is JSON, and the server writes it as a serializer does.
  const schema = old?.subject || old?.has_format ? old : known;
  let [format, text] = [schema ? "schema" : "text", ""];
  if (known?.example && !isKey) text = prettyText(known.example);
  if (old && !old.is_cut) [format, text] = inputOf(old, stored, isKey);
  const input = isKey
    ? h("input", { name: "key", autocomplete: "off", spellcheck: "false", value: text })
    : h("textarea", {
        name: "value",
        rows: 8,
        autocomplete: "off",
        spellcheck: "false",
        autofocus: true,
        value: text,
      });
  if (old?.is_cut) input.placeholder = `the same ${size(old.size)} as before`;
  const first = { format, text: input.value };
  let destination;
  const offered = h("option", { value: "destination" });
  const warning = h("small", { class: "bad", hidden: true });
  const use = (chosen) => {
    format = chosen;
    input.disabled = format === "null";
    warning.hidden = !(destination && ["text", "escaped"].includes(format));
  };
  use(format);
  const formats = schema
    ? [["schema", `JSON, serialized as ${schema.schema}`], ...FORMATS]
    : FORMATS;
  const select = choice(`Format of the ${label.toLowerCase()}`, formats, format, use);
  return {
    field: [field(label, input, isKey && !old && "empty for none"), select, warning],
    /** Offer the schema of the destination `to`, or null, in place of the previous offer. */
    offer(to, latest) {
      const isChosen = format === "destination";
      destination = latest && { ...latest, topic: to };
      if (destination && (isChosen || latest.has_format || latest.schema !== schema?.schema)) {
        offered.textContent = `JSON, serialized for ${to} as ${latest.schema}`;
        select.insertBefore(offered, select.querySelector("[value=text]"));
      } else offered.remove();
      warning.textContent = `${to} uses ${latest?.schema}. Choose that, or its consumers may fail.`;
      use(isChosen && !destination ? first.format : format);
      select.value = format;
    },
    isOld: () => Boolean(old) && input.value === first.text && format === first.format,
    /** Whether the user has replaced the schema of a record by plain text. */
    dropsSchema: () => first.format === "schema" && ["text", "escaped"].includes(format),
    fields() {
      if (format === "base64") return { base64: input.value.trim() };
      if (format === "escaped") return { text: unquoted(label, input.value) };
      if (format === "null" || (isKey && input.value === "")) return {};
      if (format === "text") return { text: input.value };
      const {
        subject,
        version,
        has_format: hasFormat,
        topic,
      } = format === "schema" ? schema : destination;
      const writer = hasFormat ? { has_format: true, format_topic: topic } : { subject, version };
      return { text: input.value, ...writer };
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
