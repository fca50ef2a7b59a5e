"""Checks change data capture against PostgreSQL, with the real Debezium.

    make queries OPTIONS="--seed 1 --changes 1000"

Debezium captures random inserts, updates, deletes, truncates and alterations in each format. The
query of docs/guides/sql.md and the view of docs/guides/tables.md must then equal the source table,
value by value, except where the query's warnings say otherwise.

Tables whose columns never lose or gain a
value without an event must be equal, and those that are never altered must give no warning. The
exit status is 1 if any of that fails.
"""

import argparse
import asyncio
import json
import re
import shutil
import subprocess
import sys
import tempfile
import urllib.request
from collections.abc import Iterable, Iterator, Sequence
from itertools import product, zip_longest
from pathlib import Path
from random import Random

import asyncpg
import pyarrow.parquet as pq

from tests import ROOT
from tests.programs.cdc.comparison import Row, differences, unreported
from tests.programs.cdc.connect import FORMATS, debezium
from tests.programs.cdc.workload import COLUMNS, TABLES, Workload
from tests.programs.chaos.command import print_line
from tests.support.iceberg.table_broker import (
    TableBroker,
    duckdb_reader,
    running_broker,
)
from tests.support.servers.databases import postgres, postgres_url

TOPIC = "shop.public.users"
"""The topic in the docs."""

CAPTURE_TIMEOUT_S = 600.0

_PORTABLE_HINTS = {"price": "decimal(14,4)", "seen": "timestamp(us)"}


def captures(forms: Sequence[str]) -> list[tuple[str, str]]:
    """Return the formats and tables to compare."""
    # Without a schema, nothing says that the scale or the unit of a column has changed.
    return [pair for pair in product(forms, TABLES) if pair != ("plain", "widened")]


def documented(page: str, pattern: str) -> str:
    """Return the SQL block of a page that has a pattern."""
    blocks = re.findall(
        r"```sql\n(.*?)```", (ROOT / "docs" / "guides" / page).read_text(), re.DOTALL
    )
    (block,) = [block for block in blocks if pattern in block]
    return block


def hints_of(form: str) -> str:
    if form in ("embedded", "avro"):
        return "key:connect,value:connect"
    hints = {name: column.hint for name, column in COLUMNS.items() if column.hint}
    hints |= _PORTABLE_HINTS if form == "portable" else {}
    return ",".join(
        f"value.{row}.{name}:{hint}" for row in ("before", "after") for name, hint in hints.items()
    )


def execute(database: str, statements: Iterable[str]) -> list[Row]:
    """Run statements, and return the rows of the last."""

    async def run() -> list[Row]:
        connection = await asyncpg.connect(postgres_url(database))
        try:
            results = [await connection.fetch(statement) for statement in statements]
        finally:
            await connection.close()
        return [dict(row) for row in results[-1]]

    return asyncio.run(run())


def record_count(broker: TableBroker, topic: str) -> int:
    return json.loads(broker.run("sql", f'select count(*) as n from "{topic}"', "--json"))["n"]


def create_topics(broker: TableBroker, forms: Sequence[str]) -> None:
    body, headers = b'{"compatibility": "NONE"}', {"Content-Type": "application/json"}
    request = urllib.request.Request(f"{broker.registry}/config", body, headers, method="PUT")
    urllib.request.urlopen(request).close()
    for form in forms:
        broker.run("topics", "create", f"{form}.public.done")
        for table in TABLES:
            topic = f"{form}.public.{table}"
            broker.run("topics", "create", topic, "--partitions=2")
            if (form, table) in captures(forms):
                broker.alter(
                    topic, f"table.types={hints_of(form)}", "table.enable=true", "table.interval=5s"
                )


def wait_for_debezium(
    broker: TableBroker, database: str, forms: Sequence[str], number: int
) -> None:
    """Wait until all connectors have sent the changes so far, which they send in order."""
    execute(database, [f"insert into done values ({number})"])
    for form in forms:
        consume = ["consume", f"{form}.public.done", "--follow", f"--count={number}"]
        command = [sys.executable, "-m", "tidings", *consume, f"--broker={broker.address}"]
        subprocess.run(command, check=True, capture_output=True, timeout=CAPTURE_TIMEOUT_S)


def query_rows(broker: TableBroker, form: str, table: str, folder: Path) -> tuple[list[Row], str]:
    """Return the rows of the documented query, and its warnings."""
    topic = f"{form}.public.{table}"
    hint = "" if table == "steady" else f"/*+ allow_incomplete('{topic}') */"
    query = hint + documented("sql.md", "latest(").replace(TOPIC, topic)
    query = query.replace("value.", "value.payload.") if form == "embedded" else query
    file = folder / f"{form}-{table}.parquet"
    warnings = broker.run("sql", query, "--to", str(file))
    return pq.read_table(file).to_pylist(), warnings


def view_rows(broker: TableBroker, form: str, table: str) -> tuple[list[Row], int]:
    """Return the rows of the documented view, and the number of table rows that have `raw`."""
    topic = f"{form}.public.{table}"
    broker.wait_for_rows(topic, record_count(broker, topic))
    view = documented("tables.md", TOPIC).replace(TOPIC, topic)
    if form == "embedded" and table != "keyless":
        view = view.replace("key AS", "key.payload AS")
    view = view.replace("value.", "value.payload.") if form == "embedded" else view
    with duckdb_reader(broker.catalog) as reader:
        reader.execute(view)
        ((raw_count,),) = reader.execute(
            f'select count(raw) from tidings.topics."{topic}"'
        ).fetchall()
        return reader.execute("from current_users").to_arrow_table().to_pylist(), raw_count


def problems_of(
    broker: TableBroker, form: str, table: str, source: list[Row], folder: Path
) -> Iterator[str]:
    rows, warnings = query_rows(broker, form, table, folder)
    in_query = differences(source, rows)
    rows, raw_count = view_rows(broker, form, table)
    if raw_count:
        # A table keeps its first types, so the docs prescribe a rebuild after a wider scale.
        broker.run("tables", "rebuild", f"{form}.public.{table}")
        rows, _ = view_rows(broker, form, table)
    in_view = differences(source, rows)
    print_line(
        f"{form:9}{table:8}{len(source):5} rows, {raw_count:4} with raw in the table; differences "
        f"in the query: {dict(in_query) or 'none'}, in the view: {dict(in_view) or 'none'}"
    )
    yield from (f"query: {problem}" for problem in unreported(in_query, warnings))
    yield from (f"view: {problem}" for problem in unreported(in_view, warnings))
    if table in ("steady", "widened") and (in_query or in_view):
        yield "the events have every value, but the rows differ"
    if "did not fit" in warnings or (table == "steady" and (warnings or raw_count)):
        yield f"needless raw values or warnings: {warnings}"


def run(seed: int, count: int, forms: Sequence[str], folder: Path) -> list[str]:
    """Capture `count` changes of each table, and return the problems."""
    workloads = [Workload(table, Random(f"{seed} {table}")) for table in TABLES]
    with (
        postgres("wal_level=logical", "fsync=off") as server,
        running_broker(folder, "--log-level=error") as broker,
    ):
        database = server.address
        create_topics(broker, forms)
        setup = [
            "create type mood as enum ('sad', 'happy')",
            "create table done (n int primary key)",
        ]
        setup += [statement for workload in workloads for statement in workload.creation()]
        execute(database, [*setup, "create publication dbz_publication for all tables"])
        with debezium(folder, broker, database, forms):
            wait_for_debezium(broker, database, forms, 1)
            # The tables must have their types before the alterations.
            for form, table in captures(forms):
                broker.wait_for_rows(f"{form}.public.{table}", 1)
            changes = [statement for step in zip_changes(workloads, count) for statement in step]
            execute(database, changes[: len(changes) // 2])
            wait_for_debezium(broker, database, forms, 2)
            execute(database, changes[len(changes) // 2 :])
            wait_for_debezium(broker, database, forms, 3)
        sources = {table: execute(database, [f"select * from {table}"]) for table in TABLES}
        return [
            f"{form} {table}: {problem}"
            for form, table in captures(forms)
            for problem in problems_of(broker, form, table, sources[table], folder)
        ]


def zip_changes(workloads: Iterable[Workload], count: int) -> Iterator[Iterable[str]]:
    """Interleave the changes of the tables."""
    steps = zip_longest(*(workload.changes(count) for workload in workloads))
    return (filter(None, step) for step in steps)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--changes", type=int, default=300, help="changes of each table")
    parser.add_argument("--format", choices=FORMATS, action="append", help="default: all")
    options = parser.parse_args()
    folder = Path(tempfile.mkdtemp(prefix="tidings-cdc-"))
    print_line(f"the data and the log of Connect are in {folder}, which a failed run keeps")
    problems = run(options.seed, options.changes, options.format or FORMATS, folder)
    for line in [*problems, "INVALID" if problems else "VALID"]:
        print_line(line)
    if not problems:
        shutil.rmtree(folder)
    return int(bool(problems))


if __name__ == "__main__":
    sys.exit(main())
