// Uploads a CSV, JSON or Parquet file to a topic, after a preview of its records.

import { get, sendFile, topicPath } from "./api.js";
import { field, form } from "./dialogs.js";
import { choice, h, say } from "./dom.js";
import { plural, size } from "./format.js";
import { settled } from "./navigate.js";
import { onTopic } from "./rights.js";

const BYTES_MAX = 32 * 1024 * 1024;

const FORMATS = [
  ["", "Detected"],
  ["csv", "CSV or TSV"],
  ["json", "JSON"],
  ["jsonl", "JSON Lines"],
  ["parquet", "Parquet"],
  ["records", "Records, as downloaded here"],
  ["whole", "The whole file as one record"],
];

/** The parameter, label and placeholder of each option. Error messages use the flag in the label. */
const OPTIONS = [
  ["encoding", "Encoding (--encoding)", "utf-8"],
  ["delimiter", "Delimiter (--delimiter)", "detected"],
  ["decimal", "Decimal mark (--decimal)", "detected"],
  ["skip_lines", "Lines above the header (--skip-lines)", "detected"],
  ["skip_footer", "Rows to drop at the end (--skip-footer)", "0"],
  ["columns", "Column names, if there is no header (--columns)", "id,name,total"],
  ["types", "Column types (--type)", "zip=string,total=number"],
  ["message", "Protobuf message (--message)", ""],
];

export async function upload(topic) {
  const { value: schema } = await get(topicPath(topic, "/schemas"));
  const query = { subject: schema?.subject };
  const summary = h("p", { class: "verdict", role: "status" });
  const sample = h("pre", { class: "sample", hidden: true });
  const fieldNames = h("datalist", { id: "upload-fields" });
  const file = h("input", { type: "file", required: true, onchange: preview });
  const previewSoon = settled(preview);
  let newest = 0;

  const set = (name) => (value) => {
    query[name] = value;
    previewSoon();
  };
  const input = (name, properties) =>
    h("input", {
      name,
      autocomplete: "off",
      oninput: (event) => set(name)(event.target.value),
      ...properties,
    });

  function post(more) {
    const [chosen] = file.files;
    if (chosen.size > BYTES_MAX) {
      throw new Error(`The file is larger than ${size(BYTES_MAX)}. Use tidings produce --file.`);
    }
    return sendFile(topicPath(topic, "/upload"), { ...query, name: chosen.name, ...more }, chosen);
  }

  async function preview() {
    if (!file.files.length) return;
    newest += 1;
    const mine = newest;
    let result;
    try {
      result = await post({ preview: 1 });
    } catch (error) {
      result = { error: error.message, rows: [] };
    }
    if (mine !== newest) return;
    summary.className = `verdict ${result.error ? "bad" : "good"}`;
    summary.textContent =
      result.error ?? [`${plural(result.records, "record")}.`, ...result.notes].join(" ");
    sample.replaceChildren(h("code", {}, result.rows.join("\n")));
    sample.hidden = !result.rows.length;
    if (result.fields) {
      fieldNames.replaceChildren(...result.fields.map((value) => h("option", { value })));
    }
  }

  const encodings = schema && [
    [schema.subject, schema.schema],
    ["", "None: plain JSON"],
  ];
  form({
    title: `Upload to ${topic}`,
    fields: [
      field("File", file, "Each row becomes a JSON record. A download is restored."),
      field("Format", choice("Format", FORMATS, "", set("format"))),
      field("Key field", input("key", { list: fieldNames.id }), "Leave empty for no key."),
      fieldNames,
      schema && field("Schema", choice("Schema", encodings, schema.subject, set("subject"))),
      h(
        "details",
        {},
        h("summary", {}, "More options"),
        OPTIONS.map(([name, label, placeholder]) => field(label, input(name, { placeholder }))),
      ),
      summary,
      sample,
    ],
    action: "Upload",
    needs: onTopic("write", topic),
    async act() {
      const { records } = await post();
      say(`${plural(records, "record")} stored`);
      document.dispatchEvent(new Event("produced"));
    },
  });
}
