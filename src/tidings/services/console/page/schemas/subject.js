// One subject: its schema, the differences between any two versions, and its compatibility level.

import { get, send } from "../shared/api.js";
import { ask } from "../shared/changes.js";
import { changing, choice, copy, editable, h, menu, say } from "../shared/dom.js";
import { plural } from "../shared/format.js";
import { keepFresh } from "../shared/freshness.js";
import { pretty, prettyText } from "../shared/json.js";
import { pageOf, segment } from "../shared/names.js";
import { changed, go, remember } from "../shared/navigate.js";
import { whilePresent } from "../shared/presence.js";
import { link } from "../shared/table.js";
import { changed as changedLines, nearChanges } from "./difference.js";
import { FORMATS, IF_EXISTS, register, subjectPath } from "./register.js";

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
  const notice = h("p", { class: "notice", role: "status", hidden: true });
  const load = (version) => get(`${path}/versions/${version}`, {}, signal);
  let shown;
  let drawn;
  let newest = 0;

  /** Replace the wanted versions that no longer exist, and say so. */
  function replaceMissing() {
    const missing = [wanted.version, wanted.since].find((each) => each && !versions.includes(each));
    if (!missing) return;
    if (!versions.includes(wanted.version)) wanted.version = versions[0];
    if (!versions.includes(wanted.since)) wanted.since = 0;
    const fate = shown ? "has been deleted" : "has been deleted, or has never existed";
    notice.textContent = `Version ${missing} ${fate}. This is version ${wanted.version}.`;
    notice.hidden = false;
  }

  async function draw() {
    newest += 1;
    const mine = newest;
    const found = await Promise.all([
      get(`${path}/versions`, {}, signal),
      levelsOf(subject, signal),
    ]);
    if (mine !== newest) return;
    const followsLatest = wanted.version === (versions[0] ?? 0);
    [versions, levels] = [found[0].reverse(), found[1]];
    replaceMissing();
    if (followsLatest && wanted.version !== versions[0]) {
      wanted.version = versions[0];
      notice.hidden = true;
    }
    if (wanted.since === wanted.version) wanted.since = 0;
    // After a permanent deletion, another schema can get the same version number.
    const [after, before] = await Promise.all([
      load(wanted.version),
      wanted.since && load(wanted.since),
    ]);
    const state = JSON.stringify([versions, levels, after, before]);
    if (mine !== newest || state === drawn || signal.aborted) return;
    [shown, drawn] = [after, state];
    remember({
      version: wanted.version === versions[0] ? "" : wanted.version,
      since: wanted.since || "",
    });
    figures.replaceChildren(...factsOf(shown));
    place.replaceChildren(
      tools(),
      before ? differences(before, shown) : h("pre", { class: "schema" }, textOf(shown)),
    );
  }

  const refresh = whilePresent(main, "This subject", draw);

  function choose(changes) {
    Object.assign(wanted, changes);
    [notice.hidden, drawn] = [true, undefined];
    return refresh();
  }

  function tools() {
    const names = versions.map((each) => [each, `Version ${each}`]);
    const others = names.filter(([each]) => each !== wanted.version);
    const pick = (value) => choose({ version: Number(value) });
    const compare = (value) => choose({ since: Number(value) });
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

  await keepFresh(signal, REFRESH_S, refresh);
  const versionOnly = () => remove(subject, shown.version);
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
    notice,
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
  const lines = nearChanges(changedLines(plain(before), plain(after)));
  if (lines.every(([kind]) => kind === "cut"))
    return h("p", {}, "Both versions have the same text.");
  const line = ([kind, text]) => h("span", { class: kind }, `${SIGNS[kind] ?? "  "}${text}\n`);
  return h("pre", { class: "changes" }, lines.map(line));
}

const configPath = (subject) => `registry/config/${segment(subject)}`;

/** The level that applies without one of the subject's own, and its own or "". */
async function levelsOf(subject, signal) {
  const context = subject.match(/^:\.[^:]+:/)?.[0];
  const effective = (path) => get(path, { defaultToGlobal: true }, signal);
  const [usual, own] = await Promise.all([
    effective(context ? configPath(context) : "registry/config"),
    get(configPath(subject), IF_EXISTS, signal),
  ]);
  // A registry may fill in a level for a subject that has only other settings.
  const level =
    own?.compatibilityLevel && (await effective(configPath(subject))).compatibilityLevel;
  return [usual.compatibilityLevel, level ?? ""];
}

function levelChoice(subject, [ofAll, own]) {
  const config = configPath(subject);
  const levels = [["", `${ofAll} (default)`], ...LEVELS.map((each) => [each, each])];
  return editable(
    choice("Compatibility", levels, own, async (value) => {
      try {
        if (value) await send("PUT", config, {}, { compatibility: value });
        else await send("DELETE", config);
        say(`New versions are checked for ${value || ofAll}`);
        changed();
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
