// Registers a schema: a new one, or the next version of one. It is checked while it is typed.

import { get, send } from "../shared/api.js";
import { field, form, verdict } from "../shared/dialogs.js";
import { choice, h, say } from "../shared/dom.js";
import { pageOf, segment } from "../shared/names.js";
import { go } from "../shared/navigate.js";

export const FORMATS = { AVRO: "Avro", JSON: "JSON Schema", PROTOBUF: "Protobuf" };

const NAME_HINT = "by default, the topic name followed by -value or -key";

export const subjectPath = (subject) => `registry/subjects/${segment(subject)}`;

/** The query with which the registry's 404 becomes `null`. */
export const IF_EXISTS = { if_exists: 1 };

export function register(old) {
  let schemaType = old?.schemaType ?? "AVRO";
  const check = verdict(async () => {
    if (!subject() || !text.value) return [true, ""];
    const path = `registry/compatibility/subjects/${segment(subject())}/versions`;
    const found = await send("POST", path, { verbose: true }, body());
    if (!found.is_compatible) return [false, (found.messages ?? []).join("\n")];
    const version = await versionOf();
    if (version) return [true, `This is already version ${version} of ${subject()}.`];
    const isTaken = !old && (await get(`${subjectPath(subject())}/versions`, IF_EXISTS));
    return [
      true,
      isTaken
        ? `${subject()} exists, so this will be its next version.`
        : "This can be registered.",
    ];
  });
  const name = h("input", {
    required: true,
    autofocus: true,
    autocomplete: "off",
    spellcheck: "false",
    placeholder: "orders-value",
    oninput: check.update,
  });
  const text = h("textarea", {
    required: true,
    rows: 16,
    spellcheck: "false",
    autofocus: Boolean(old),
    value: old?.text ?? "",
    oninput: check.update,
  });
  const subject = () => old?.subject ?? name.value.trim();
  const body = () => ({ schema: text.value, schemaType, references: old?.references });

  const versionOf = async () =>
    (await send("POST", subjectPath(subject()), IF_EXISTS, body()))?.version;

  const changeFormat = (value) => {
    schemaType = value;
    check.update();
  };
  const format = choice("Format", Object.entries(FORMATS), schemaType, changeFormat);
  const dialog = form({
    title: old ? `New version of ${old.subject}` : "New schema",
    fields: [
      !old && field("Subject", name, NAME_HINT),
      !old && field("Format", format),
      field("Schema", text),
      check.element,
    ],
    action: "Register",
    async act() {
      const known = await versionOf();
      if (!known) await send("POST", `${subjectPath(subject())}/versions`, {}, body());
      const place = `version ${known ?? (await versionOf())} of ${subject()}`;
      say(known ? `Nothing was registered: this is already ${place}.` : `Registered ${place}.`);
      go(pageOf("schemas", subject()));
    },
  });
  dialog.classList.add("broad");
}
