"""DuckDB: opens it, reads its answers, and understands its errors, in both major versions."""

import itertools
import re
from collections.abc import Mapping
from typing import Any

import duckdb
import pyarrow as pa

IS_FIRST = duckdb.__version__.startswith("1.")
"""Whether this is DuckDB 1, whose interface for Arrow differs from that of DuckDB 2."""

_CONFIG = {
    # Else a query reads the variables of this program.
    "python_enable_replacements": "false",
    # Else DuckDB downloads something if the name of a topic ends as that of a file.
    "autoinstall_known_extensions": "false",
}
if not IS_FIRST:
    # Else it starts four for each core, up to 256, to read remote files.
    _CONFIG["async_threads"] = "4"

_MACROS = """
    CREATE MACRO header(headers, name) AS
    list_filter(headers, lambda each: each.key = name)[1].value;

    CREATE MACRO number(data) AS CASE WHEN octet_length(data) IN (1, 2, 4, 8) THEN (
        ('0x' || hex(data))::UBIGINT::HUGEINT
        - CASE WHEN hex(data) >= '8' THEN power(2, 8 * octet_length(data))::HUGEINT ELSE 0 END
    )::BIGINT END;
"""
"""`header` is the value of a header, and `number` what Kafka's serializers for numbers wrote."""

# These are errors of a kind that a query cannot make of the texts of records.
_NO_TABLE = re.compile(r'Catalog Error: Table with name "?(.+?)"? does not exist')
_NO_FILE = re.compile(r'IO Error: No files found that match the pattern "(.+)"')
_NO_COLUMN = re.compile(r'Binder Error: Referenced column "(.+?)" not found')
_NO_KEY = re.compile(r'Could not find key "(.+?)" in struct')
_NO_FIELD = re.compile(rf"Binder Error: {_NO_KEY.pattern}")


def connect(settings: Mapping[str, Any]) -> duckdb.DuckDBPyConnection:
    """Open DuckDB in memory, with these settings besides our own."""
    connection = duckdb.connect(config={**_CONFIG, **settings})
    connection.execute(_MACROS)
    return connection


def read(
    connection: duckdb.DuckDBPyConnection, query: str, batch_rows: int
) -> pa.RecordBatchReader:
    """Run all statements, and return the rows of the last one while DuckDB finds them.

    Close what is returned: the connection can do nothing else before.
    """
    if IS_FIRST:
        # Its relations would run some statements twice.
        answer: Any = connection.execute(query)
        # DuckDB 1.4 has only the second.
        open_reader = getattr(answer, "to_arrow_reader", None) or answer.fetch_record_batch
        return open_reader(batch_rows)
    # What `execute` returns has no rows before the query has ended.
    return connection.sql(query).to_arrow_reader(batch_rows)


def with_unique_names(rows: pa.RecordBatchReader) -> pa.RecordBatchReader:
    """Number columns of the same name, as DuckDB does in tables: `id`, `id_1`."""
    names: dict[str, None] = {}
    for name in rows.schema.names:
        options = itertools.chain([name], (f"{name}_{number}" for number in itertools.count(1)))
        names[next(each for each in options if each not in names)] = None
    if len(names) == len(dict.fromkeys(rows.schema.names)):
        return rows
    schema = pa.schema(
        [field.with_name(name) for field, name in zip(rows.schema, names, strict=True)]
    )
    renamed = (pa.record_batch(batch.columns, schema=schema) for batch in rows)
    return pa.RecordBatchReader.from_batches(schema, renamed)


def missing_table(error: duckdb.Error) -> str | None:
    """Return the table that a query names and DuckDB does not know."""
    found = _NO_TABLE.match(str(error)) or _NO_FILE.match(str(error))
    return None if found is None else found[1]


def is_file(error: duckdb.Error) -> bool:
    """Whether such a table may be a file, as it stands in quotes."""
    return _NO_FILE.match(str(error)) is not None


def missing_field(error: duckdb.Error) -> str | None:
    """Return the field that a query names and an object lacks."""
    found = _NO_FIELD.match(str(error))
    return None if found is None else found[1]


def missing_column(error: duckdb.Error) -> str | None:
    """Return the column that a query names and no table has."""
    found = _NO_COLUMN.match(str(error))
    return None if found is None else found[1]


def plain(error: duckdb.Error) -> str:
    """Return the text of an error in one line, without its kind and a copy of the query."""
    text = str(error).partition(": ")[2] or str(error)
    text = _NO_KEY.sub(r"there is no field \1", text).replace("Candidate Entries:", "There is")
    if isinstance(error, duckdb.OutOfMemoryException):
        return f"the query needs too much memory: {text.splitlines()[0]}"
    lines = [line for line in text.splitlines() if line and line[0] not in " \t"]
    return ". ".join(line.rstrip(".!") for line in lines if not line.startswith("LINE "))
