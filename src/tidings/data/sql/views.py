"""Presents topics to DuckDB as views, and tells each topic which records a statement needs.

DuckDB does not evaluate the conditions that it passes to an Arrow scan, and Arrow's rules differ
from SQL's. So the view ends in `OFFSET 0`, which no condition can pass. To learn the bounds of a
statement, DuckDB plans it on a *stand-in*: an empty table with the topic's columns.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import NamedTuple

import duckdb
import pyarrow as pa
import pyarrow.dataset as ds

from tidings.data.sql import duckdb_compat
from tidings.data.sql.bounds import covering, scans_in
from tidings.data.sql.names import identifier
from tidings.data.sql.table import Annotation, TopicTable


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
    connection: duckdb.DuckDBPyConnection, tables: Mapping[str, TopicTable]
) -> Iterator[dict[str, TopicTable]]:
    """Point views at their stand-ins, and yield their topics. Use it in a transaction."""
    # An earlier statement may have dropped a view.
    views = duckdb_compat.views_of(connection) if tables else []
    viewed = {name: table for name, table in tables.items() if name in views}
    for name in viewed:
        _define(connection, name, identifier(_stand_in(name)))
    yield viewed
    for name in viewed:
        _define(connection, name, f"{identifier(_records(name))} OFFSET 0")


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

    def __init__(self, table: TopicTable, annotation: Annotation | None = None) -> None:
        self._table = table
        self._annotation = annotation
        self._schema = table.schema.append(annotation.column) if annotation else table.schema

    @property
    def schema(self) -> pa.Schema:
        """The columns."""
        return self._schema

    def scanner(self, columns: Sequence[str] | None = None, **options: object) -> "_Scanner":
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
