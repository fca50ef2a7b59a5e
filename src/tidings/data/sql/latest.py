"""The table function `latest`, which returns the last record of each key.

The macro refers to a table `TOPIC (latest)`. When DuckDB misses that table, the session creates it
with `LatestRecords`, which knows the topic's columns and can warn about what the records do not
say. For Debezium's change events, it reconstructs the source table:

- Keys are compared without their embedded schema, which changes with the type of a key column.
- A truncate event, which has no key, removes all earlier rows.
- An update that leaves a large value unchanged has a placeholder for it. The value is taken from
  the key's earlier events, in a second scan.
"""

# ruff: noqa: S608 -- every name is quoted

import hashlib
from base64 import b64encode
from collections.abc import Collection, Sequence
from typing import Any, NamedTuple
from uuid import UUID

import duckdb
import pyarrow as pa

from tidings.data.sql.bounds import Bounds
from tidings.data.sql.change_events import COLUMN_SET, ColumnSets, fields_at, shape_of
from tidings.data.sql.names import Path, literal, quoted
from tidings.data.sql.table import TopicTable
from tidings.data.sql.views import Dataset

SUFFIX = " (latest)"

_LAST_OF_KEY = """
    FROM (
        FROM {source} WHERE {condition}
        QUALIFY row_number() OVER (PARTITION BY {key}, partition ORDER BY "offset" DESC) = 1
    ) QUALIFY row_number() OVER (PARTITION BY {key} ORDER BY time DESC, partition DESC) = 1
"""

_HAS_KEY = "(key IS NOT NULL OR raw_key IS NOT NULL)"

_UNAVAILABLE = "__debezium_unavailable_value"
_UNAVAILABLE_UUID = UUID(
    bytes=hashlib.md5(_UNAVAILABLE.encode(), usedforsecurity=False).digest(), version=3
)
_PLACEHOLDERS = (
    _UNAVAILABLE,
    b64encode(_UNAVAILABLE.encode()).decode(),
    f"[{_UNAVAILABLE}]",
    f"[{_UNAVAILABLE_UUID}]",
    str(list(_UNAVAILABLE.encode())),
    f"{{{_UNAVAILABLE}={_UNAVAILABLE}}}",
    f'{{"{_UNAVAILABLE}":"{_UNAVAILABLE}"}}',
)
"""Debezium's placeholder in strings, bytes, arrays and hstores, when cast to a string."""

_LARGE_TYPES = (pa.types.is_string, pa.types.is_binary, pa.types.is_list, pa.types.is_map)


def define_macro(connection: duckdb.DuckDBPyConnection, other_tables: Collection[str] = ()) -> None:
    """Define `latest`. `other_tables` are the arguments that name a table or CTE, not a topic."""
    cases = "".join(
        f"WHEN {literal(name)} THEN {literal(_of_table(name))} " for name in other_tables
    )
    connection.execute(
        f"CREATE OR REPLACE MACRO latest(topic) AS TABLE FROM query(CASE topic {cases}"
        f"""WHEN NULL THEN NULL ELSE 'FROM "' || replace(topic, '"', '""') || '{SUFFIX}"' END)"""
    )


def _of_table(name: str) -> str:
    last = _LAST_OF_KEY.format(source=quoted(name), condition=_HAS_KEY, key="key, raw_key")
    return f"FROM ({last}) WHERE value IS NOT NULL OR raw IS NOT NULL"


def drop(connection: duckdb.DuckDBPyConnection, name: str) -> None:
    """Drop the table and the view that `LatestRecords` created."""
    connection.execute(f"DROP TABLE IF EXISTS temp.main.{quoted(name + SUFFIX)}")
    connection.execute(f"DROP VIEW IF EXISTS temp.main.{quoted(f'{name} (events)')}")


class Doubt(NamedTuple):
    """A way in which the rows may differ from those of the captured table."""

    text: str
    field: Path = ()
    """The field that it affects; empty if it affects which rows exist."""


class LatestRecords:
    """The table that `latest` returns for a topic, during one attempt of a query."""

    def __init__(self, connection: duckdb.DuckDBPyConnection, name: str, table: TopicTable) -> None:
        """Create the table without rows. `name` is the topic's name in the query."""
        self.warnings: list[str] = []
        self.doubts: list[Doubt] = []
        self._connection = connection
        self._name = name
        self._table = table
        self._schema = table.schema
        self._shape = shape = shape_of(self._schema)
        self._result, self._events = quoted(name + SUFFIX), quoted(f"{name} (events)")
        self._columns = ColumnSets(table.converter.columns[1], shape)
        self._has_rows = shape.is_change_event and bool(fields_at(self._schema, shape.row))
        self._key = self._key_in(())
        self._op = _sql((*shape.payload, "op")) if shape.is_change_event else "''"
        annotation = self._columns.annotation if self._has_rows else None
        connection.register(f"{name} (events)", Dataset(table, annotation))
        self._replace(
            f"SELECT {', '.join(map(quoted, self._schema.names))} FROM {self._events} LIMIT 0"
        )

    def _key_in(self, alias: Path) -> str:
        """Return an expression for the key without its embedded schema."""
        key = _sql((*alias, *self._shape.key))
        if len(self._shape.key) == 1:
            return key
        return f"struct_pack(payload := {key}, data := {self._schema_as_data((*alias, 'key'))})"

    def _schema_as_data(self, column: Path) -> str:
        """Return an expression for the field `schema` that is null in real envelopes."""
        schema = _sql((*column, "schema"))
        if not fields_at(self._schema, (column[-1], "schema")):
            return schema
        return f'CASE WHEN {schema}."type" IS NULL THEN {schema} END'

    def fill(self) -> None:
        """Scan the topic. The table is incomplete if that changes the topic's columns."""
        self._table.bounds = Bounds()
        contents = [_sql(self._shape.payload), "raw"]
        if len(self._shape.payload) > 1:
            contents.append(self._schema_as_data(("value",)))
        has_value = f"({' OR '.join(f'{content} IS NOT NULL' for content in contents)})"
        is_truncate = f"coalesce({self._op} = 't', false)"
        self._replace(
            _LAST_OF_KEY.format(
                source=f"(FROM {self._events} OFFSET 0)",
                condition=f"{_HAS_KEY} OR {has_value}",
                key=f"{self._key}, raw_key, {is_truncate}",
            )
        )
        if self._table.converter.has_changed:
            return
        if self._count(f"NOT {_HAS_KEY} AND NOT {is_truncate}"):
            if self._shape.is_change_event:
                self._doubt("omits the events without a key, as of a table without a primary key.")
            else:
                self.warnings.append(f"latest('{self._name}') omits the records without a key.")
        if self._count(is_truncate):
            self._apply_truncate(is_truncate)
        self._run(f"DELETE FROM {self._result} WHERE NOT ({_HAS_KEY} AND {has_value})")
        self._restore_unchanged_values()
        if self._table.converter.lost:
            # A record that a later one has replaced is not part of the answer.
            raws = (f"{raw} IS NOT NULL" for raw in self._table.converter.raw_columns)
            query = f'SELECT partition, "offset" FROM {self._result} WHERE {" OR ".join(raws)}'
            self._table.keep_lost_values_at({(number, at) for number, at in self._run(query)})
        self._table.lacked_raw.clear()
        if self._has_rows:
            self._check_keys()
            self._check_columns()
            self._replace(f"SELECT * EXCLUDE ({quoted(COLUMN_SET.name)}) FROM {self._result}")

    def _apply_truncate(self, is_truncate: str) -> None:
        """Delete the rows before the last truncate event, which is in only one partition."""
        payload = self._shape.payload
        positions = [
            path
            for path in ((*payload, "source", "lsn"), (*payload, "ts_ns"))
            if fields_at(self._schema, path[:-1]).get(path[-1]) == pa.int64()
        ]
        earlier = [f"{_sql(('r', *path))} < {_sql(('t', *path))}" for path in positions]
        self._run(
            f"DELETE FROM {self._result} r USING (FROM {self._result} WHERE {is_truncate}) t "
            'WHERE CASE WHEN r.partition = t.partition THEN r."offset" < t."offset" '
            f"ELSE coalesce({', '.join([*earlier, 'r.time < t.time'])}) END"
        )

    def _restore_unchanged_values(self) -> None:
        fields = fields_at(self._schema, self._shape.row).items()
        large = [name for name, kind in fields if any(is_kind(kind) for is_kind in _LARGE_TYPES)]
        names = list(self._placeholders(large))
        if not names:
            return
        row = self._shape.row
        has_placeholder = " OR ".join(_is_placeholder(_sql((*row, name))) for name in names)
        known = (
            f'arg_max([{_sql((*row, name))}], (partition_time, partition, "offset")) '
            f"FILTER ({self._has_value(name)}) AS {quoted(name)}"
            for name in names
        )
        restored = ", ".join(
            f"{quoted(name)} := CASE WHEN {_is_placeholder(cell)} AND known.{quoted(name)} IS NOT "
            f"NULL THEN known.{quoted(name)}[1] ELSE {cell} END"
            for name in names
            for cell in [_sql(("r", *row, name))]
        )
        # The second scan must not count the records and their mismatches again.
        self._table.restart()
        value = _updated(("r", *row), restored)
        self._replace(f"""
            SELECT r.* REPLACE (if(known."(key)" IS NULL, r.value, {value}) AS value)
            FROM {self._result} r LEFT JOIN (
                SELECT {self._key} AS "(key)", {", ".join(known)} FROM (
                    SELECT *, max(time) OVER (PARTITION BY {self._key}, partition) AS partition_time
                    FROM (FROM {self._events} OFFSET 0)
                    WHERE {_sql(row)} IS NOT NULL AND raw_key IS NULL AND {self._key} IN (
                        SELECT {self._key} FROM {self._result} WHERE {has_placeholder}
                    )
                ) GROUP BY 1
            ) known ON known."(key)" = {self._key_in(("r",))} AND r.raw_key IS NULL
        """)
        for name, count in self._placeholders(names).items():
            self._doubt(
                f"has Debezium's placeholder in {name} in {_rows(count)}, because no earlier event "
                "of the key has the value. Set REPLICA IDENTITY FULL on the source table.",
                name,
            )

    def _has_value(self, name: str) -> str:
        """Return a condition for the events that say what a column's value is."""
        cell = _sql((*self._shape.row, name))
        # A placeholder in a new row means that its key changed. Earlier events were another row's.
        condition = f"(NOT coalesce({_is_placeholder(cell)}, false) OR {self._op} IN ('c', 'r'))"
        lacking = [number for names, number in self._columns.sets.items() if name not in names]
        return f"{condition} AND NOT {_has_column_set(lacking)}" if lacking else condition

    def _placeholders(self, names: Sequence[str]) -> dict[str, int]:
        """Return the number of rows with a placeholder, for each of the columns that has any."""
        cells = (_sql((*self._shape.row, name)) for name in names)
        counts = ", ".join(f"count(*) FILTER ({_is_placeholder(cell)})" for cell in cells)
        (row,) = self._run(f"SELECT {counts} FROM {self._result}") if names else [()]
        return {name: count for name, count in zip(names, row, strict=True) if count}

    def _check_keys(self) -> None:
        fields = fields_at(self._schema, self._shape.key)
        nulls = [f"{_sql((*self._shape.key, name))} IS NULL" for name in fields]
        if self._table.converter.misfits["key"] or (nulls and self._count(" OR ".join(nulls))):
            self._doubt(
                "may have deleted rows, or a row twice, because the columns or types of the "
                "primary key changed."
            )

    def _check_columns(self) -> None:
        sets, current = self._columns.sets, self._columns.current
        for name in dict.fromkeys(name for names in sets for name in names):
            lacking = [number for names, number in sets.items() if name not in names]
            if name not in current:
                self.warnings.append(
                    f"latest('{self._name}') has the column {name}, which was dropped from the "
                    "source table or renamed."
                )
            elif lacking and (count := self._count(_has_column_set(lacking))):
                self._doubt(
                    f"has null in {name} in {_rows(count)} that last "
                    "changed before the column was added or renamed. Request a new snapshot.",
                    name,
                )

    def _doubt(self, problem: str, column: str | None = None) -> None:
        field = () if column is None else (*self._shape.row, column)
        self.doubts.append(Doubt(f"latest('{self._name}') {problem}", field))

    def _count(self, condition: str) -> int:
        return int(self._run(f"SELECT count(*) FROM {self._result} WHERE {condition}")[0][0])

    def _replace(self, query: str) -> None:
        self._run(f"CREATE OR REPLACE TEMP TABLE {self._result} AS {query}")

    def _run(self, statement: str) -> list[tuple[Any, ...]]:
        return self._connection.execute(statement).fetchall()


def _sql(path: Path) -> str:
    return ".".join(map(quoted, path))


def _is_placeholder(cell: str) -> str:
    return f"{cell}::VARCHAR IN ({', '.join(map(literal, _PLACEHOLDERS))})"


def _has_column_set(numbers: Sequence[int]) -> str:
    return f"list_contains({list(numbers)}, {quoted(COLUMN_SET.name)})"


def _updated(path: Path, assignments: str) -> str:
    """Return the `value` of an alias with fields assigned in the struct at `path`."""
    update = f"struct_update({_sql(path)}, {assignments})"
    return update if len(path) == 2 else _updated(path[:-1], f"{quoted(path[-1])} := {update}")


def _rows(count: int) -> str:
    return f"{count:,} row{'' if count == 1 else 's'}"
