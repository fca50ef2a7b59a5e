// Uploads a CSV, JSON or Parquet file to a topic, after a preview of its records.

import { get, send, sendFile, topicPath } from "../../shared/api.js";
import { field, form } from "../../shared/dialogs.js";
import { checkbox, choice, h, say } from "../../shared/dom.js";
import { count, plural, size } from "../../shared/format.js";
import { sleep } from "../../shared/freshness.js";
import { produced, settled } from "../../shared/navigate.js";
import { onTopic } from "../../shared/rights.js";
import { headerRemoval, partitionerChoice, plainJsonChoice } from "./destination.js";

const BYTES_MAX = 32 * 1024 * 1024;

const PROGRESS_MS = 300;

const FORMATS = [
  ["", "Detected"],
  ["csv", "CSV or TSV"],
  ["json", "JSON"],
  ["jsonl", "JSON Lines"],
  ["parquet", "Parquet"],
  ["records", "Records, as downloaded here or printed by kcat or rpk"],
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
  ["resume_at", "Position after a failure (--resume-at)", "the start"],
];

export async function upload({ name: topic, id: topicId }) {
  const { value: schema } = await get(topicPath(topic, "/schemas"));
  const query = { id: topicId, subject: schema?.subject };
  const summary = h("p", { class: "verdict", role: "status" });
  const sample = h("pre", { class: "sample", hidden: true });
  const fieldNames = h("datalist", { id: "upload-fields" });
  const file = h("input", { type: "file", required: true, onchange: changeFile });
  const previewSoon = settled(preview);
  const partitioner = partitionerChoice();
  const removal = headerRemoval(false, () => {
    hasChosenRemoval = true;
  });
  const skips = checkbox("Go on without the records that the topic refuses (--skip-refused)");
  const timestamps = checkbox("Keep the timestamps of the records", false, () =>
    set("keeps_timestamps")(Number(timestamps.isOn())),
  );
  timestamps.element.hidden = true;
  const expired = checkbox("Also send what retention would delete at once (--ignore-retention)");
  const plainJson = plainJsonChoice();
  let hasChosenRemoval = false;
  let newest = 0;
  let previewed;
  let running;
  partitioner.use(topic);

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

  function post(more, signal) {
    const [chosen] = file.files;
    if (chosen.size > BYTES_MAX) {
      throw new Error(`The file is larger than ${size(BYTES_MAX)}. Use tidings produce --file.`);
    }
    return sendFile(
      topicPath(topic, "/upload"),
      { ...query, name: chosen.name, ...more },
      chosen,
      signal,
    );
  }

  function changeFile() {
    resumeAt("");
    preview();
  }

  function resumeAt(position) {
    query.resume_at = position;
    dialog.querySelector("[name=resume_at]").value = position;
  }

  /** Show the progress of an upload until it ends, and pass on the wish to stop it. */
  async function watch(load) {
    while (running === load) {
      const asked = load.isStopped
        ? send("DELETE", "upload", { id: load.id })
        : get("upload", { id: load.id });
      const progress = await asked.catch(() => null);
      if (running === load && progress?.total) {
        summary.textContent = `${count(progress.stored)} of ${plural(progress.total, "record")} stored…`;
      }
      await sleep(PROGRESS_MS);
    }
  }

  async function load({ id, closing }) {
    await previewed;
    const choices = {
      upload_id: id,
      ...(await partitioner.query(topic)),
      removes_headers: Number(removal.isOn()),
      ignores_retention: Number(expired.isOn()),
      skips_refused: Number(skips.isOn()),
      plain_json: Number(plainJson.isOn() || Boolean(schema?.subject && !query.subject)),
    };
    if (running.isStopped) throw new Error("Stopped before any record was sent.");
    summary.textContent = "Checking the file…";
    watch(running);
    try {
      return await post(choices, closing.signal);
    } catch (error) {
      summary.textContent = "";
      plainJson.offer(error);
      if (error.message.includes(" --")) dialog.querySelector("details").open = true;
      // Another click must not send the stored records again.
      if (error.body?.resume_at !== undefined) {
        resumeAt(error.body.resume_at);
        dialog.querySelector("details").open = true;
      }
      throw error;
    }
  }

  function preview() {
    previewed = showPreview();
  }

  async function showPreview() {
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
    // The error names the option that decides.
    if (result.error?.includes(" --")) dialog.querySelector("details").open = true;
    sample.replaceChildren(h("code", {}, result.rows.join("\n")));
    sample.hidden = !result.rows.length;
    timestamps.element.hidden = result.format !== "records";
    removal.list(result.failure_headers ?? []);
    if (!hasChosenRemoval) removal.set(Boolean(result.is_from_here));
    if (result.fields) {
      fieldNames.replaceChildren(...result.fields.map((value) => h("option", { value })));
    }
  }

  const encodings = schema && [
    [schema.subject, schema.schema],
    ["", "None: plain JSON"],
  ];
  const dialog = form({
    title: `Upload to ${topic}`,
    fields: [
      field("File", file, "Each row becomes a JSON record. A download is restored."),
      field("Format", choice("Format", FORMATS, "", set("format"))),
      field("Key field", input("key", { list: fieldNames.id }), "Leave empty for no key."),
      fieldNames,
      schema && field("Schema", choice("Schema", encodings, schema.subject, set("subject"))),
      plainJson.element,
      partitioner.element,
      removal.element,
      timestamps.element,
      h(
        "details",
        {},
        h("summary", {}, "More options"),
        OPTIONS.map(([name, label, placeholder]) => field(label, input(name, { placeholder }))),
        skips.element,
        expired.element,
      ),
      summary,
      sample,
    ],
    action: "Upload",
    needs: onTopic("write", topic),
    staysOpen: true,
    doubt: "Some of the records may have been stored.",
    onCancel() {
      // The first click waits for the number of stored records. The second does not.
      if (!running || running.isStopped) return false;
      running.isStopped = true;
      return true;
    },
    async act() {
      running = {
        id: crypto.getRandomValues(new Uint32Array(3)).join("-"),
        closing: new AbortController(),
      };
      const {
        records,
        skipped,
        warnings = [],
      } = await load(running).finally(() => {
        running = undefined;
        produced(topic);
      });
      say(`${plural(records, "record")} stored`);
      const remarks = [...skipped, ...warnings];
      if (remarks.length) summary.textContent = remarks.join("\n");
      else dialog.close();
    },
  });
  dialog.addEventListener("close", () =>
    running?.closing.abort(new Error("The upload was stopped.")),
  );
}
