// The topic as an Iceberg table: how far it is, and how to read it.

import { about, get, send, topicPath } from "../shared/api.js";
import { changing, copy, h, say } from "../shared/dom.js";
import { plural, since, size } from "../shared/format.js";
import { changed } from "../shared/navigate.js";

export async function showTable(place, signal, topic) {
  const path = topicPath(topic.name);
  const state = h("p", {});
  const more = h("div", {});
  const { user } = await about();
  place.append(state, more);

  async function load() {
    const table = await get(`${path}/table`, {}, signal);
    state.textContent = textOf(table);
    more.replaceChildren(...(table ? partsOf(table) : []));
  }

  function partsOf(table) {
    if (table.is_there) return howToRead(topic.name, table.catalog, user).flatMap(example);
    return table.is_enabled ? [] : [changing(h("button", { onclick: enable }, "Make it a table"))];
  }

  async function enable() {
    await send("PATCH", path, {}, { configs: { "table.enable": "true" } });
    say("Table enabled");
    changed();
  }

  await load();
  return load;
}

function textOf(table) {
  if (!table) return "This console has no Iceberg catalog.";
  if (!table.is_there) {
    return table.is_enabled
      ? "The table is being written."
      : "DuckDB, Polars, Spark and others can read a topic that is also an Iceberg table, in which each record is a row.";
  }
  return [
    plural(table.records, "row"),
    size(table.size_bytes),
    table.behind ? `${plural(table.behind, "record")} behind` : "up to date",
    `last written ${since(table.committed_ms)} ago`,
    table.missed && `${plural(table.missed, "record")} deleted before being added`,
    table.raw_rows && `${plural(table.raw_rows, "row")} with values that did not fit, kept in raw`,
    table.is_held && table.is_enabled && "a field is being widened",
    !table.is_enabled && "no longer updated",
  ]
    .filter(Boolean)
    .join(" · ");
}

const example = ([program, text]) => [
  h("h2", {}, program, h("button", { class: "quiet", onclick: () => copy(text) }, "Copy")),
  h("pre", {}, text),
];

/** Programs that read the table; where users log in, they send the password of this one. */
function howToRead(name, catalog, user) {
  const inSql = (text) => `'${text.replaceAll("'", "''")}'`;
  const secret = user
    ? `CREATE SECRET (TYPE iceberg, CLIENT_ID ${inSql(user)}, CLIENT_SECRET 'PASSWORD',
  OAUTH2_SERVER_URI '${catalog}/v1/oauth/tokens');
`
    : "";
  const options = `TYPE iceberg, ENDPOINT '${catalog}'${user ? "" : ", AUTHORIZATION_TYPE 'none'"}`;
  const credential = user ? `, credential=${JSON.stringify(`${user}:PASSWORD`)}` : "";
  return [
    [
      "Read it in DuckDB",
      `INSTALL iceberg; LOAD iceberg;
${secret}ATTACH '' AS tidings (${options});
SELECT * FROM tidings.topics."${name.replaceAll('"', '""')}" LIMIT 10;`,
    ],
    [
      "In Python",
      `from pyiceberg.catalog import load_catalog

catalog = load_catalog("tidings", uri="${catalog}"${credential})
catalog.load_table(("topics", ${JSON.stringify(name)})).scan(limit=10).to_arrow()`,
    ],
  ];
}
