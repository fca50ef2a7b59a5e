"""Recognizes Debezium's change events, and tracks which columns their source table had.

A row cannot tell a null from a field that its record lacks. The difference matters here: Debezium
sends no events for the rows that an `ALTER TABLE` changes, so a row whose last event lacks a column
may have any value in it.
"""

from collections.abc import Collection
from typing import NamedTuple

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from tidings.data.columns.column import Column
from tidings.data.columns.registered.groups import schema_headers
from tidings.data.sql.names import Path
from tidings.data.sql.table import Annotation

COLUMN_SET = pa.field("(column set)", pa.int32())
"""The index of an event's columns in `ColumnSets.sets`; null if the event has no row."""

SETS_MAX = 10_000
"""The maximum number of distinct column sets. Further ones count as unknown."""


class Shape(NamedTuple):
    """The paths to the parts of a topic's records."""

    key: Path
    """The key without its embedded schema."""
    payload: Path
    """The value without its embedded schema."""
    is_change_event: bool

    @property
    def row(self) -> Path:
        """The row of the source table: `after`, or the payload of a flattened event."""
        return (*self.payload, "after") if self.is_change_event else self.payload


def shape_of(schema: pa.Schema) -> Shape:
    """Return the shape of a topic with these columns."""
    key, payload = (
        (name, "payload") if _may_be_envelope(schema, name) else (name,)
        for name in ("key", "value")
    )
    fields = fields_at(schema, payload)
    is_change_event = {"after", "source"} <= fields.keys() and fields.get("op") == pa.string()
    return Shape(key, payload, is_change_event)


def _may_be_envelope(schema: pa.Schema, column: str) -> bool:
    """Return whether a column can hold envelopes. Their `schema` is null, or has a `type`."""
    fields = fields_at(schema, (column,))
    if fields.keys() != {"schema", "payload"}:
        return False
    # A field that has only been null has one of these types.
    is_untyped = fields["schema"] in (pa.string(), pa.null())
    return is_untyped or "type" in fields_at(schema, (column, "schema"))


def fields_at(schema: pa.Schema, path: Path) -> dict[str, pa.DataType]:
    """Return the fields of a nested struct, or none if there is no such struct."""
    fields = {field.name: field.type for field in schema}
    for name in path:
        kind = fields.get(name)
        fields = (
            {field.name: field.type for field in kind} if isinstance(kind, pa.StructType) else {}
        )
    return fields


class _Event(msgspec.Struct):
    after: dict[str, msgspec.Raw] | None = None
    payload: _Event | None = None


_decode_event = msgspec.json.Decoder(_Event).decode


class ColumnSets:
    """Numbers the distinct sets of columns in the events of a scan."""

    def __init__(self, column: Column, shape: Shape) -> None:
        """`column` is the topic's `value` column."""
        self.sets: dict[tuple[str, ...], int] = {}
        self.current: tuple[str, ...] = ()
        """The columns of the newest event."""
        self.annotation = Annotation(COLUMN_SET, self._numbers)
        self._column = column
        self._shape = shape
        self._newest: tuple[int, ...] = ()

    def _numbers(self, records: pa.RecordBatch, rows: pa.RecordBatch) -> pa.Array:
        has_row = _child(rows, self._shape.row).is_valid()
        values = pc.if_else(has_row, records["value"], pa.scalar(None, pa.binary())).to_pylist()
        headers = schema_headers("value", records["headers"]).to_pylist()
        names = [
            tuple(self._names(value, header)) if value else ()
            for value, header in zip(values, headers, strict=True)
        ]
        for columns in dict.fromkeys(filter(None, names)):
            if len(self.sets) < SETS_MAX:
                self.sets.setdefault(columns, len(self.sets))
        order = [records["time"].cast(pa.int64()), self._log_positions(rows), records["offset"]]
        events = zip(*(part.to_pylist() for part in order), names, strict=True)
        *newest, columns = max((event for event in events if event[-1]), default=((),))
        if tuple(newest) > self._newest:
            self._newest, self.current = tuple(newest), columns
        return pa.array(map(self.sets.get, names), COLUMN_SET.type)

    def _log_positions(self, rows: pa.RecordBatch) -> pa.Array:
        """Return PostgreSQL's log sequence numbers, which order the events of a millisecond."""
        source = (*self._shape.payload, "source")
        if fields_at(rows.schema, source).get("lsn") != pa.int64():
            return pa.repeat(0, len(rows))
        return _child(rows, (*source, "lsn")).fill_null(0)

    def _names(self, value: bytes, header: bytes | None) -> Collection[str]:
        if registered := self._column.layout_of(value, header):
            layout, value = registered
            if not layout.is_json:
                after = layout.declared.fields.get("after")
                return after.fields.keys() if after else ()
        try:
            event = _decode_event(value)
        except ValueError, RecursionError:
            return ()
        return ((event.payload or event).after or {}).keys()


def _child(rows: pa.RecordBatch, path: Path) -> pa.Array:
    return pc.struct_field(rows[path[0]], list(path[1:]))
