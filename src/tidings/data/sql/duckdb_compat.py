"""Opens DuckDB, reads its results and parses its errors, for both DuckDB 1 and 2."""

import itertools
import json
import re
import warnings
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

import duckdb
import pyarrow as pa

from tidings.data.sql.names import literal, quoted
from tidings.data.sql.projection import is_lossy, projected
from tidings.errors import InvalidRequest

IS_VERSION_1 = duckdb.__version__.startswith("1.")
"""Whether DuckDB 1 is installed. Its Arrow interface differs from that of DuckDB 2."""

_DISABLED_OPTIMIZERS = "join_filter_pushdown,late_materialization,statistics_propagation"
"""The first would pass conditions to Arrow. The others would rewrite a plan in ways that hold only
for an empty stand-in; see `views`.
"""

_CONFIG = {
    "disabled_optimizers": _DISABLED_OPTIMIZERS,
    # Otherwise a query could read this program's Python variables.
    "python_enable_replacements": "false",
    # Otherwise DuckDB downloads an extension if a topic's name ends like a file name.
    "autoinstall_known_extensions": "false",
    # One thread converts the records of a scan, which takes most of a query's time. If that is not
    # the calling thread, the calling thread spins and takes the GIL, which can double the time.
    "threads": "1",
}
if not IS_VERSION_1:
    # The default, meant for remote files, is four threads per core, up to 256.
    _CONFIG["async_threads"] = "4"

_MACROS = """
    CREATE MACRO header(headers, name) AS
    list_filter(headers, lambda each: each.key = name)[1].value;

    CREATE MACRO number(data) AS CASE WHEN octet_length(data) IN (1, 2, 4, 8) THEN (
        ('0x' || hex(data))::UBIGINT::HUGEINT
        - CASE WHEN hex(data) >= '8' THEN power(2, 8 * octet_length(data))::HUGEINT ELSE 0 END
    )::BIGINT END;
"""
"""SQL macros: `header` returns a header's value, and `number` decodes the output of Kafka's integer
serializers.
"""

_QUERY = re.compile(r"[\s(]*(pivot|select|from)", re.IGNORECASE)

# Record contents cannot cause these kinds of errors.
_NO_TABLE = re.compile(r'Catalog Error: Table with name "?(.+?)"? does not exist')
_ONLY_CTE = re.compile(r'Binder Error: Circular reference to CTE "(.+?)"')
_NO_FILE = re.compile(r'IO Error: No files found that match the pattern "(.+)"')
_NO_COLUMN = re.compile(r'Binder Error: Referenced column "(.+?)" not found')
_NO_KEY = re.compile(r'Could not find key "(.+?)" in struct')
_NO_FIELD = re.compile(rf"Binder Error: {_NO_KEY.pattern}")


def connect(settings: Mapping[str, Any]) -> duckdb.DuckDBPyConnection:
    """Open an in-memory database with additional settings."""
    connection = duckdb.connect(config={**_CONFIG, **settings})
    connection.execute(_MACROS)
    return connection


def read(
    connection: duckdb.DuckDBPyConnection, statement: str, batch_rows: int, *, is_printed: bool
) -> pa.RecordBatchReader:
    """Run a statement, and stream its rows. For `is_printed`, see `projected`.

    Close the reader before using the connection again.

    Raises:
        InvalidRequest: Arrow cannot represent a column, and the statement cannot be `projected`.
    """
    *_, parsed = connection.extract_statements(statement)
    # In DuckDB 2, a PIVOT that has to find its columns is a compound statement.
    is_pivot = parsed.type.name == "MULTI" and _QUERY.match(statement)
    reads_pipe = _reads_pipe(statement)
    is_projected = (parsed.type.name == "SELECT" or is_pivot) and not reads_pipe
    if is_projected:
        text = parsed.query if statement.lstrip()[:6].lower() == "pragma" else statement
        names, types = _columns(connection, text, is_pivot=bool(is_pivot))
        statement = projected(text, names, types, is_printed=is_printed)
    # In DuckDB 1, the relational API would run some statements twice. In DuckDB 2, the first row
    # of `execute` arrives only after the query has ended.
    run = connection.execute if IS_VERSION_1 or reads_pipe else connection.sql
    result: Any = run(statement)
    if not is_projected:
        for name, type_, *_ in result.description:
            if is_lossy(type_):
                raise InvalidRequest(f"the column {name} cannot be returned: cast it with ::text")
    with warnings.catch_warnings():
        # DuckDB 2 advises against `execute`, which a pipe needs.
        warnings.filterwarnings("ignore", "Arrow output on a DB-API result")
        return result.to_arrow_reader(batch_rows)


def _reads_pipe(statement: str) -> bool:
    # Binding reads the start of a file, which a pipe such as /dev/stdin gives only once.
    return "'/dev/" in statement


def _columns(
    connection: duckdb.DuckDBPyConnection, query: str, *, is_pivot: bool
) -> tuple[list[str], list[Any]]:
    """Return the names and types of a query's columns, without running it."""
    # DuckDB 2 starts to run a relation when it is created, which would advance a sequence.
    if IS_VERSION_1 or is_pivot:
        relation = connection.sql(query)
        return relation.columns, relation.types
    rows = connection.execute(f"DESCRIBE {query}").fetchall()
    return [row[0] for row in rows], [connection.dtype(row[1]) for row in rows]


def bind(connection: duckdb.DuckDBPyConnection, statement: str) -> None:
    """Raise the errors about unknown tables and fields, without running the statement."""
    with suppress(duckdb.ParserException):  # Some statements cannot be explained.
        if all(
            parsed.type.name != "EXPLAIN" for parsed in connection.extract_statements(statement)
        ):
            connection.execute(f"EXPLAIN {statement}").fetchall()


def has_table(connection: duckdb.DuckDBPyConnection, name: str) -> bool:
    """Return whether a table or view of this name exists."""
    query = (
        "SELECT count(*) FROM information_schema.tables WHERE table_catalog IN ('temp', "  # noqa: S608
        f"current_database()) AND lower(table_name) = lower({literal(name)})"
    )
    return connection.execute(query).fetchall() != [(0,)]


def views_of(connection: duckdb.DuckDBPyConnection) -> list[str]:
    """Return the names of the temporary views."""
    query = "SELECT view_name FROM duckdb_views WHERE temporary"
    return [name for (name,) in connection.execute(query).fetchall()]


def has_views(connection: duckdb.DuckDBPyConnection) -> bool:
    """Return whether a query has created a permanent view."""
    query = "SELECT count(*) FROM duckdb_views WHERE NOT temporary"
    return connection.execute(query).fetchall() != [(0,)]


def plans(connection: duckdb.DuckDBPyConnection, statement: str) -> list[Mapping[str, Any]]:
    """Return the optimized plans of a statement, or none if DuckDB cannot serialize them."""
    query = "SELECT contains(current_setting('disabled_optimizers'), 'statistics_propagation')"
    if connection.execute(query).fetchall() != [(True,)]:
        return []
    return [*serialized_plans(connection, statement, optimizes=True).get("plans", [])]


def serialized_plans(
    connection: duckdb.DuckDBPyConnection, statement: str, *, optimizes: bool
) -> dict[str, Any]:
    """Return a statement's `plans`, or the `error_type` that prevented them."""
    if _reads_pipe(statement):
        return {"error_type": "pipe"}
    query = f"SELECT json_serialize_plan({literal(statement)}, optimize := {optimizes})"
    ((text,),) = connection.execute(query).fetchall()
    try:
        # Unlike msgspec, `json` accepts the constants NaN and Infinity. DuckDB 2 writes NAN.
        return dict(json.loads(text.replace('"value":NAN', '"value":NaN')))
    except RecursionError, ValueError:
        return {"error_type": "serialization"}


def expressions_in(
    root: Mapping[str, Any],
) -> Iterator[tuple[Mapping[str, Any], Mapping[str, Any]]]:
    """Yield each expression of a plan, with the expression or operator that it belongs to."""
    waiting: list[tuple[object, Mapping[str, Any]]] = [(root, {})]
    while waiting:
        node, parent = waiting.pop()
        if isinstance(node, list):
            waiting += ((item, parent) for item in node)
        elif isinstance(node, dict):
            if "expression_class" in node:
                yield node, parent
            waiting += ((item, node if "type" in node else parent) for item in node.values())


def name_of(node: Mapping[str, Any]) -> str:
    """Return the name of a serialized function, or the type of any other node."""
    if node.get("type") != "BOUND_FUNCTION":
        return str(node.get("type"))
    return str(node.get("name") or node["qname"]["path"][-1])


def operands_of(node: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return the operands of a serialized function or cast."""
    return [node["child"]] if "child" in node else node.get("children", [])


def with_names_of(connection: duckdb.DuckDBPyConnection, changed: str, original: str) -> str:
    """Give the columns of a changed query their original names. Other statements are unchanged."""
    if connection.extract_statements(original)[-1].type.name != "SELECT":
        return changed
    names = _columns(connection, original, is_pivot=False)[0]
    columns = ", ".join(f"#{number} AS {quoted(name)}" for number, name in enumerate(names, 1))
    return f"SELECT {columns} FROM ({changed}\n)"  # noqa: S608 -- the user's query


def filtered_column(scan: Mapping[str, Any], key: int) -> int:
    """Return the table column that a filter of a serialized scan applies to."""
    return key if IS_VERSION_1 else int(scan["column_indexes"][key]["index"])


def with_unique_names(rows: pa.RecordBatchReader) -> pa.RecordBatchReader:
    """Add numeric suffixes to duplicate column names, as DuckDB does in tables: `id`, `id_1`."""
    names: dict[str, None] = {}
    for name in rows.schema.names:
        options = itertools.chain([name], (f"{name}_{number}" for number in itertools.count(1)))
        names[next(option for option in options if option not in names)] = None
    if len(names) == len(dict.fromkeys(rows.schema.names)):
        return rows
    schema = pa.schema(
        [field.with_name(name) for field, name in zip(rows.schema, names, strict=True)]
    )
    renamed = (pa.record_batch(batch.columns, schema=schema) for batch in rows)
    return pa.RecordBatchReader.from_batches(schema, renamed)


def missing_table(error: duckdb.Error) -> str | None:
    """Return the table name from an unknown-table error, or None."""
    text = str(error)
    match = _NO_TABLE.match(text) or _ONLY_CTE.match(text) or _NO_FILE.match(text)
    return None if match is None else match[1]


def expects_table(error: duckdb.Error) -> bool:
    """Return False if DuckDB took the unknown table for a file, or for a CTE that names itself."""
    return _NO_TABLE.match(str(error)) is not None


def missing_field(error: duckdb.Error) -> str | None:
    """Return the field name from an unknown-struct-field error, or None."""
    match = _NO_FIELD.match(str(error))
    return None if match is None else match[1]


def missing_column(error: duckdb.Error) -> str | None:
    """Return the column name from an unknown-column error, or None."""
    match = _NO_COLUMN.match(str(error))
    return None if match is None else match[1]


def mentions(error: duckdb.Error, name: str) -> bool:
    """Return whether the first line of an error quotes a name."""
    return f'"{name}"' in str(error).partition("\n")[0].lower()


def plain(error: duckdb.Error) -> str:
    """Return an error message on one line, without the error category or the query excerpt."""
    text = str(error).partition(": ")[2] or str(error)
    text = _NO_KEY.sub(r"there is no field \1", text).replace("Candidate Entries:", "There is")
    if isinstance(error, duckdb.OutOfMemoryException):
        return f"the query needs too much memory: {text.splitlines()[0]}"
    lines = [line for line in text.splitlines() if line and line[0] not in " \t"]
    return ". ".join(line.rstrip(".!") for line in lines if not line.startswith("LINE "))
