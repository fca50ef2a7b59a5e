// One subject: its schema, the differences between any two versions, and its compatibility level.

import { get, send } from "../shared/api.js";
import { ask } from "../shared/dialogs.js";
import { changing, choice, copy, editable, h, menu, say } from "../shared/dom.js";
import { plural } from "../shared/format.js";
import { pretty, prettyText } from "../shared/json.js";
import { go, remember } from "../shared/navigate.js";
import { link } from "../shared/table.js";
import { changed, nearChanges } from "./difference.js";
import { FORMATS, register, subjectPath } from "./register.js";

const LEVELS = [
  "BACKWARD",
  "BACKWARD_TRANSITIVE",
  "FORWARD",
  "FORWARD_TRANSITIVE",
  "FULL",
  "FULL_TRANSITIVE",
  "NONE",
];
const SIGNS = { added: "+ ", removed: "− " };

export async function showSubject(main, signal, subject) {
  const path = subjectPath(subject);
  const versions = (await get(`${path}/versions`, {}, signal)).reverse();
  const level = await levelOf(subject, signal);
  const query = new URLSearchParams(location.search);
  const wanted = {
    version: Number(query.get("version")) || versions[0],
    // The version to compare with, if any.
    since: Number(query.get("since")) || 0,
  };
  const figures = h("p", { class: "figures" });
  const place = h("section");
  const load = (version) => get(`${path}/versions/${version}`, {}, signal);
  let shown;

  async function draw(changes = {}) {
    Object.assign(wanted, changes);
    if (wanted.since === wanted.version) wanted.since = 0;
    remember({
      version: wanted.version === versions[0] ? "" : wanted.version,
      since: wanted.since || "",
    });
    shown = await load(wanted.version);
    const before = wanted.since ? await load(wanted.since) : null;
    figures.replaceChildren(...factsOf(shown));
    place.replaceChildren(
      tools(),
      before ? differences(before, shown) : h("pre", { class: "schema" }, textOf(shown)),
    );
  }

  function tools() {
    const names = versions.map((each) => [each, `Version ${each}`]);
    const others = names.filter(([each]) => each !== wanted.version);
    const pick = (value) => draw({ version: Number(value) });
    const compare = (value) => draw({ since: Number(value) });
    return h(
      "div",
      { class: "tools" },
      names.length > 1 && choice("Version", names, wanted.version, pick),
      names.length > 1 &&
        choice(
          "Compared with",
          [
            [0, "Compare with…"],
            ...others.map(([each]) => [each, `Changes since version ${each}`]),
          ],
          wanted.since,
          compare,
        ),
      h("button", { class: "quiet", onclick: () => copy(plain(shown)) }, "Copy"),
      h("label", { class: "beside" }, "Compatibility", level),
    );
  }

  await draw();
  const versionOnly = () => remove(subject, versions, wanted.version);
  main.append(
    h(
      "div",
      { class: "title" },
      h("h1", {}, subject),
      changing(
        h(
          "div",
          { class: "actions" },
          h(
            "button",
            { class: "primary", onclick: () => register({ ...shown, text: plain(shown) }) },
            "New version",
          ),
          menu("More actions", "⋯", [
            h("button", { class: "bad", onclick: versionOnly }, "Delete this version…"),
            h(
              "button",
              { class: "bad", onclick: () => remove(subject, versions) },
              "Delete subject…",
            ),
          ]),
        ),
      ),
    ),
    figures,
    place,
  );
}

function factsOf({ subject, id, schemaType = "AVRO", references = [] }) {
  const topic = subject.match(/^(.+)-(?:key|value)$/)?.[1];
  const reference = ({ name, subject: other, version }) =>
    h("a", { href: `/schemas/${encodeURIComponent(other)}?version=${version}` }, name);
  return [
    `${FORMATS[schemaType] ?? schemaType} · id ${id}`,
    ...(topic ? [" · ", link("topics", topic, `records of ${topic}`)] : []),
    ...references.flatMap((each) => [" · refers to ", reference(each)]),
  ];
}

/** A schema with line breaks: as nodes with colours, or as plain text. */
const textOf = ({ schema, schemaType }) => (schemaType === "PROTOBUF" ? schema : pretty(schema));
const plain = ({ schema, schemaType }) => (schemaType === "PROTOBUF" ? schema : prettyText(schema));

function differences(before, after) {
  const lines = nearChanges(changed(plain(before), plain(after)));
  if (lines.every(([kind]) => kind === "cut"))
    return h("p", {}, "Both versions have the same text.");
  const line = ([kind, text]) => h("span", { class: kind }, `${SIGNS[kind] ?? "  "}${text}\n`);
  return h("pre", { class: "changes" }, lines.map(line));
}

/** The choice of a compatibility level for a subject. */
async function levelOf(subject, signal) {
  const config = `registry/config/${encodeURIComponent(subject)}`;
  const [{ compatibilityLevel: ofAll }, { compatibilityLevel: own }] = await Promise.all([
    get("registry/config", {}, signal),
    get(config, { defaultToGlobal: true }, signal),
  ]);
  const levels = [["", `${ofAll} (default)`], ...LEVELS.map((each) => [each, each])];
  return editable(
    choice("Compatibility", levels, own === ofAll ? "" : own, async (value) => {
      try {
        if (value) await send("PUT", config, {}, { compatibility: value });
        else await send("DELETE", config);
        say(`New versions are checked for ${value || ofAll}`);
      } catch (error) {
        say(error.message, true);
      }
    }),
  );
}

function remove(subject, versions, version) {
  const isLast = version === undefined || versions.length === 1;
  const what = isLast ? `the subject ${subject}` : `version ${version} of ${subject}`;
  const lost = isLast ? plural(versions.length, "version") : "It";
  const text = `${lost} will be hidden from all lists. Existing records can still be decoded, because the id is kept.`;
  ask(`Delete ${what}?`, text, "Delete", async () => {
    const path = subjectPath(subject);
    await send("DELETE", isLast ? path : `${path}/versions/${version}`);
    say(`Deleted ${what}`);
    go(isLast ? "/schemas" : `/schemas/${encodeURIComponent(subject)}`);
  });
}
