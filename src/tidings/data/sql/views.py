"""Presents topics to DuckDB as views, and tells each topic which records a statement needs.

DuckDB does not evaluate the conditions that it passes to an Arrow scan, and Arrow's rules differ
from SQL's. So the view ends in `OFFSET 0`, which no condition can pass. To learn the bounds of a
statement, DuckDB plans it on a *stand-in*: an empty table with the topic's columns.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple

import duckdb
import pyarrow as pa
import pyarrow.dataset as ds

from tidings.data.sql import duckdb_compat
from tidings.data.sql.bounds import covering, scans_in
from tidings.data.sql.names import identifier
from tidings.data.sql.table import Annotation, TopicTable

NARROWED_WIDTH_MIN = 50
"""From this many fields on, DuckDB gets only those of `value` that a statement uses.

It spends time on every field inside a null struct, which a wide `oneof` has in each row.
"""


def _records(name: str) -> str:
    return f"{name} (records)"


def _stand_in(name: str) -> str:
    return f"{name} (stand-in)"


def create(connection: duckdb.DuckDBPyConnection, name: str, table: TopicTable) -> None:
    """Create or replace a topic's view, with the table's current columns."""
    records = identifier(_records(name))
    connection.register(_records(name), Dataset(table))
    connection.execute(
        f"CREATE OR REPLACE TEMP TABLE {identifier(_stand_in(name))} AS FROM {records} LIMIT 0"
    )
    _define(connection, name, f"{records} OFFSET 0")


def drop(connection: duckdb.DuckDBPyConnection, name: str) -> None:
    """Drop a topic's view. A table of the same name that a query created is kept."""
    with suppress(duckdb.CatalogException):
        connection.execute(f"DROP VIEW IF EXISTS temp.main.{identifier(name)}")
    connection.execute(f"DROP TABLE IF EXISTS temp.main.{identifier(_stand_in(name))}")
    connection.execute(f"DROP VIEW IF EXISTS temp.main.{identifier(_records(name))}")


@contextmanager
def stand_ins(
    connection: duckdb.DuckDBPyConnection, tables: Mapping[str, TopicTable], statement: str
) -> Iterator[dict[str, TopicTable]]:
    """Point views at their stand-ins, and yield their topics. Use it in a transaction.

    Afterwards the views have the fields that `statement` needs.
    """
    # An earlier statement may have dropped a view.
    views = duckdb_compat.views_of(connection) if tables else []
    viewed = {name: table for name, table in tables.items() if name in views}
    for name in viewed:
        _define(connection, name, identifier(_stand_in(name)))
    yield viewed
    wide = [n for n, t in viewed.items() if t.converter.columns[1].width >= NARROWED_WIDTH_MIN]
    plans = duckdb_compat.serialized_plans(connection, statement, optimizes=False) if wide else {}
    for name, table in viewed.items():
        source = identifier(_records(name))
        if name in wide:
            fields = _used_fields(plans, table.schema.field("value").type)
            connection.register(_records(name), Dataset(table, fields=fields))
            # The cast supplies the other fields as constant nulls.
            value = f"cast_to_type(value, (FROM {identifier(_stand_in(name))} SELECT value))"
            source += f" SELECT * REPLACE ({value} AS value)" if fields else ""
        _define(connection, name, f"{source} OFFSET 0")


def _used_fields(plans: Mapping[str, Any], struct: pa.DataType) -> list[str]:
    """Return the fields that plans extract from a struct, or none if they use it in another way."""
    names = struct.names if pa.types.is_struct(struct) else []
    used = set()
    for node, parent in duckdb_compat.expressions_in(plans):
        members = (node.get("return_type", {}).get("type_info") or {}).get("child_types", ())
        if names and [member["first"] for member in members] == names:
            if [child["type"] for child in parent.get("children", ())] == ["LOGICAL_GET"]:
                continue  # The view itself passes all columns on.
            is_extracted = duckdb_compat.name_of(parent) in ("struct_extract", "array_extract")
            if not is_extracted or parent["children"][1]["type"] != "VALUE_CONSTANT":
                return []
            used.add(str(parent["children"][1]["value"].get("value")).lower())
    return [name for name in names if name.lower() in used]


def set_bounds(
    connection: duckdb.DuckDBPyConnection, tables: Mapping[str, TopicTable], statement: str
) -> None:
    """Limit each of the `stand_ins` to the records that a statement can match.

    Run the statement in the same transaction, so that `now()` does not change.
    """
    if not tables:
        return
    scans = [scan for plan in duckdb_compat.plans(connection, statement) for scan in scans_in(plan)]
    for name, table in tables.items():
        table.bounds = covering(bounds for scanned, bounds in scans if scanned == _stand_in(name))


def _define(connection: duckdb.DuckDBPyConnection, name: str, source: str) -> None:
    connection.execute(f"CREATE OR REPLACE TEMP VIEW {identifier(name)} AS FROM {source}")


class Dataset(ds.Dataset):  # type: ignore[misc] # pyarrow declares no types
    """Exposes a topic as an Arrow dataset, which DuckDB scans with a list of columns.

    DuckDB relies on the types not changing after the dataset is registered.
    """

    def __init__(
        self, table: TopicTable, annotation: Annotation | None = None, fields: Sequence[str] = ()
    ) -> None:
        """With `fields`, the column `value` has only those."""
        self._table = table
        self._annotation = annotation
        self._schema = table.schema.append(annotation.column) if annotation else table.schema
        if fields:
            index = self._schema.get_field_index("value")
            struct = pa.struct(map(self._schema.types[index].field, fields))
            self._schema = self._schema.set(index, pa.field("value", struct))

    @property
    def schema(self) -> pa.Schema:
        """The columns."""
        return self._schema

    def scanner(self, columns: Sequence[str] | None = None, **options: object) -> _Scanner:
        """Return a scan of some columns."""
        assert options.get("filter") is None, "DuckDB evaluates every condition"
        selected = self._schema.names if columns is None else columns
        schema = pa.schema([self._schema.field(name) for name in selected])
        return _Scanner(schema, self._table.scan(schema, self._annotation))


class _Scanner(NamedTuple):
    schema: pa.Schema
    batches: Iterator[pa.RecordBatch]

    def to_reader(self) -> pa.RecordBatchReader:
        return pa.RecordBatchReader.from_batches(self.schema, self.batches)
