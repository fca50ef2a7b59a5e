// One subject: its schema, the differences between any two versions, and its compatibility level.

import { get, send } from "../shared/api.js";
import { ask } from "../shared/changes.js";
import { changing, choice, copy, editable, h, menu, say } from "../shared/dom.js";
import { plural } from "../shared/format.js";
import { keepFresh } from "../shared/freshness.js";
import { pretty, prettyText } from "../shared/json.js";
import { pageOf, segment } from "../shared/names.js";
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
const REFRESH_S = 5;
const SIGNS = { added: "+ ", removed: "− " };

export async function showSubject(main, signal, subject) {
  const path = subjectPath(subject);
  let [versions, levels] = [[], []];
  const query = new URLSearchParams(location.search);
  const wanted = {
    version: Number(query.get("version")) || 0,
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
      h("label", { class: "beside" }, "Compatibility", levelChoice(subject, levels)),
    );
  }

  await keepFresh(signal, REFRESH_S, async () => {
    const found = [
      (await get(`${path}/versions`, {}, signal)).reverse(),
      await levelsOf(subject, signal),
    ];
    if (JSON.stringify(found) === JSON.stringify([versions, levels])) return;
    const showsLatest = wanted.version === (versions[0] ?? 0);
    [versions, levels] = found;
    await draw(showsLatest ? { version: versions[0] } : {});
  });
  const versionOnly = () => remove(subject, wanted.version);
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
            h("button", { class: "bad", onclick: () => remove(subject) }, "Delete subject…"),
          ]),
        ),
      ),
    ),
    figures,
    place,
  );
}

function factsOf({ subject, id, schemaType = "AVRO", references = [] }) {
  const topic = subject.match(/^(?!\.\.?-\w+$)([\w.-]+)-(?:key|value)$/)?.[1];
  const reference = ({ name, subject: other, version }) =>
    h("a", { href: `${pageOf("schemas", other)}?version=${version}` }, name);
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

const configPath = (subject) => `registry/config/${segment(subject)}`;

/** The default compatibility level, and that of a subject. */
async function levelsOf(subject, signal) {
  const found = await Promise.all([
    get("registry/config", {}, signal),
    get(configPath(subject), { defaultToGlobal: true }, signal),
  ]);
  return found.map((each) => each.compatibilityLevel);
}

function levelChoice(subject, [ofAll, own]) {
  const config = configPath(subject);
  const levels = [["", `${ofAll} (default)`], ...LEVELS.map((each) => [each, each])];
  return editable(
    choice("Compatibility", levels, own === ofAll ? "" : own, async (value) => {
      try {
        if (value) await send("PUT", config, {}, { compatibility: value });
        else await send("DELETE", config);
        say(`New versions are checked for ${value || ofAll}`);
      } catch (error) {
        say(error.message, true);
        // The choice must show the level that applies.
        go(location.href);
      }
    }),
  );
}

/** Throw if the registry would refuse to delete these versions, because others refer to them. */
async function refuseIfReferenced(subject, versions) {
  for (const version of versions) {
    for (const id of await get(`${subjectPath(subject)}/versions/${version}/referencedby`)) {
      const user = (await get(`registry/schemas/ids/${id}/versions`, { subject })).find(
        (each) => each.subject !== subject || !versions.includes(each.version),
      );
      if (!user) continue;
      const other = `version ${user.version} of ${user.subject}`;
      throw new Error(`Version ${version} cannot be deleted, because ${other} refers to it.`);
    }
  }
}

/** The registry's API has no questions, so the page itself compares the versions. */
function remove(subject, version) {
  const path = subjectPath(subject);
  let isLast;
  async function request({ confirmed }) {
    const versions = await get(`${path}/versions`);
    const lost = versions.filter((each) => each === (version ?? each));
    if (!lost.length) throw new Error("This version has already been deleted.");
    await refuseIfReferenced(subject, lost);
    const words = [
      `${lost.length > 1 ? "Versions" : "Version"} ${lost.join(", ")} will be hidden from all lists.`,
      "Existing records can still be decoded, because the ids are kept.",
    ];
    const question = { words, destroys: true, terms: lost.join() };
    if (!confirmed) return { question };
    if (confirmed !== question.terms) {
      const error = new Error("Nothing was deleted, because the subject has other versions now.");
      throw Object.assign(error, { body: { question } });
    }
    isLast = lost.length === versions.length;
    await send("DELETE", version ? `${path}/versions/${version}` : path);
    return { done: `Deleted ${plural(lost.length, "version")} of ${subject}.` };
  }
  ask({
    title: version ? `Delete version ${version} of ${subject}?` : `Delete the subject ${subject}?`,
    action: "Delete",
    request,
    onDone: () => go(isLast ? "/schemas" : pageOf("schemas", subject)),
  });
}
