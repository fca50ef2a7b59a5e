// Queries on topics: the editor, the fields of each topic, and the result as a table and a chart.

import { get, lines, topicPath } from "../shared/api.js";
import { h, save, say } from "../shared/dom.js";
import { count, moment, plural } from "../shared/format.js";
import { remember } from "../shared/navigate.js";
import { limitedNote } from "../shared/rights.js";
import { fixedTable } from "../shared/table.js";
import { picture } from "./picture.js";
import { TIME_TYPES, timeOrder, timestampText } from "./times.js";

const EXAMPLE = "select * from TOPIC limit 100";

const TOPICS_SHOWN_MAX = 100;

const DOWNLOADS = {
  csv: { label: "Download CSV", type: "text/csv" },
  jsonl: { label: "Download JSON Lines", type: "application/x-ndjson" },
};

export async function showSql(main, signal) {
  const all = (await get("sql/topics", {}, signal)).topics;
  const ordinary = all.filter((topic) => !isInternal(topic));
  const topics = [...ordinary, ...all.filter(isInternal)];
  const given = new URLSearchParams(location.search).get("q");
  let running = null;
  signal.addEventListener("abort", () => running?.abort());

  const text = h("textarea", {
    class: "query",
    rows: 5,
    spellcheck: "false",
    autocapitalize: "off",
    "aria-label": "Query",
    value: given ?? EXAMPLE.replace("TOPIC", quoted(ordinary[0] ?? "topic")),
    onkeydown(event) {
      if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) {
        event.preventDefault();
        run();
      }
    },
  });
  const go = h(
    "button",
    { class: "primary", title: "Ctrl-Enter", onclick: () => (running ? running.abort() : run()) },
    "Run",
  );
  const progress = h("p", { class: "progress", role: "status" });
  const answer = h("div");

  async function run() {
    running?.abort();
    const mine = new AbortController();
    running = mine;
    remember({ q: text.value });
    go.textContent = "Stop";
    progress.textContent = "Reading…";
    answer.replaceChildren();
    const begun = performance.now();
    const asked = { q: text.value, time_zone: Intl.DateTimeFormat().resolvedOptions().timeZone };
    try {
      for await (const steps of lines("sql", asked, mine.signal)) {
        const step = steps.at(-1);
        if (step.columns) show(step, (performance.now() - begun) / 1000, asked);
        else if (step.count)
          progress.textContent = `Read ${count(step.read)} of ${plural(step.count, "record")}…`;
      }
    } catch (error) {
      const reason = mine.signal.aborted ? "Stopped." : error.message;
      const isBad = !mine.signal.aborted;
      if (running === mine) progress.replaceChildren(h("span", { class: isBad && "bad" }, reason));
    }
    // Another query may have begun.
    if (running !== mine) return;
    running = null;
    go.textContent = "Run";
  }

  function show({ columns, rows, is_cut: isCut, read, warnings }, seconds, asked) {
    const looked = Object.entries(read).map(
      ([topic, records]) => `${plural(records, "record")} of ${topic}`,
    );
    progress.textContent = `${isCut ? "The first " : ""}${plural(rows.length, "row")}. Read ${looked.join(" and ") || "no topic"} in ${seconds.toFixed(1)} s, at ${moment(Date.now(), false)}. ${warnings.join(" ")}`;
    const shown = columns.map(({ name, type }, place) => ({
      head: name,
      kind: type === "number" ? "number" : "text",
      cell: (row) => formatCell(row[place], type),
      by: (row) => comparable(row[place], type),
    }));
    answer.append(
      h(
        "div",
        { class: "downloads" },
        Object.entries(DOWNLOADS).map(([format, { label }]) =>
          h("button", { onclick: (event) => download(asked, format, event.target) }, label),
        ),
      ),
      ...picture(columns, rows),
      fixedTable(shown, rows, { className: "answer" }),
    );
  }

  /** Run a query again, and save all its rows. */
  async function download(asked, format, button) {
    button.disabled = true;
    try {
      for await (const steps of lines("sql", { ...asked, download: format }, signal)) {
        const { file } = steps.at(-1);
        if (file !== undefined) save(`result.${format}`, DOWNLOADS[format].type, [file]);
      }
    } catch (error) {
      if (!signal.aborted) say(error.message, true);
    }
    button.disabled = false;
  }

  /** Put a name where the cursor is. */
  function insert(name) {
    text.setRangeText(name, text.selectionStart, text.selectionEnd, "end");
    text.focus();
  }

  main.append(
    h("div", { class: "title" }, h("h1", {}, "SQL")),
    limitedNote(["topic"], signal),
    h(
      "div",
      { class: "asking" },
      h(
        "div",
        {},
        text,
        h(
          "div",
          { class: "tools" },
          go,
          h(
            "small",
            {},
            "Each topic is a table. Ctrl-Enter runs the query; its address can be shared.",
          ),
        ),
      ),
      topicList(topics, insert),
    ),
    progress,
    answer,
  );
  text.focus();
  if (given) await run();
}

const isInternal = (topic) => topic.startsWith("_");

/** The topics whose names contain all words of a search. */
function topicList(topics, insert) {
  const list = h("div");
  function show(search) {
    const words = search.toLowerCase().split(/\s+/);
    const matches = topics.filter((topic) => words.every((w) => topic.toLowerCase().includes(w)));
    const hidden = matches.length - TOPICS_SHOWN_MAX;
    const note = hidden > 0 ? `${count(hidden)} more: narrow the search.` : "No topic matches.";
    list.replaceChildren(
      ...matches.slice(0, TOPICS_SHOWN_MAX).map((topic) => names(topic, insert)),
      h("small", { class: "dim", hidden: matches.length > 0 && hidden <= 0 }, note),
    );
  }
  show("");
  const input = h("input", {
    type: "search",
    placeholder: "Find a topic",
    "aria-label": "Find a topic",
    oninput: () => show(input.value),
  });
  return h("aside", { "aria-label": "Topics" }, input, list);
}

/** A topic with its fields, which are looked up when it is opened. */
function names(topic, insert) {
  const fields = h("ul");
  async function open(event) {
    if (!event.target.open || fields.childElementCount) return;
    fields.append(h("li", {}, "…"));
    try {
      const found = await get(`sql/${topicPath(topic)}`);
      fields.replaceChildren(
        ...Object.entries(found).map(([name, type]) =>
          h(
            "li",
            {},
            h("button", { class: "quiet", onclick: () => insert(name) }, name),
            h("small", {}, type),
          ),
        ),
      );
    } catch (error) {
      fields.replaceChildren();
      event.target.open = false;
      say(error.message, true);
    }
  }
  return h(
    "details",
    { ontoggle: open },
    h(
      "summary",
      {},
      topic,
      h(
        "button",
        {
          class: "quiet",
          title: "Insert",
          "aria-label": `Insert ${topic}`,
          onclick(event) {
            event.preventDefault();
            insert(quoted(topic));
          },
        },
        "+",
      ),
    ),
    fields,
  );
}

/** A topic's name as SQL takes it everywhere. */
const quoted = (name) => (/^[a-z_]\w*$/i.test(name) ? name : `"${name.replaceAll('"', '""')}"`);

/** What rows are sorted by. Numbers that JavaScript would round come as text. */
function comparable(value, type) {
  if (value === null) return null;
  if (type === "number") return Number(value);
  if (TIME_TYPES.includes(type)) return timeOrder(value);
  return typeof value === "object" ? JSON.stringify(value) : value;
}

function formatCell(value, type) {
  if (value === null) return "–";
  if (type === "time") return h("time", { datetime: value }, timestampText(value));
  return typeof value === "object" ? JSON.stringify(value) : String(value);
}
