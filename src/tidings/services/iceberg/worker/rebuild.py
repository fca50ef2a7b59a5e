"""Rewrites a table with the hinted types, using its rows and the original bytes in `raw`.

The topic is not read, because it may no longer have the records. Each row is turned back into its
record, which the converter then treats like a new one. If the new row cannot be turned back in the
same way, `raw` keeps the record, so that another rebuild can undo a wrong hint.
"""

from collections.abc import Iterator
from functools import partial
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
from pyiceberg.manifest import DataFile
from pyiceberg.schema import Schema

from tidings.data.columns.batches import HEADERS
from tidings.data.columns.cells import is_same, restored, with_bytes
from tidings.data.columns.coercion import to_json
from tidings.data.columns.column import Column, ColumnPurpose, Datum
from tidings.data.columns.converter import RAW_COLUMNS, Converter
from tidings.data.columns.registered.groups import schema_headers
from tidings.data.columns.registered.schemas import Schemas
from tidings.data.columns.types import BINARY, STRING, TEXT, List, Struct, Type, reopened
from tidings.data.schemas.lookup import origins_of
from tidings.inputs.record_formats import parse_formats
from tidings.services.iceberg.addresses import name_in
from tidings.services.iceberg.format import Change, Names, TopicInfo
from tidings.services.iceberg.worker.append import FileWriter, current_schema
from tidings.services.iceberg.worker.data_files import read_rows
from tidings.services.iceberg.worker.metadata import Metadata
from tidings.services.iceberg.worker.snapshots import SnapshotBuilder, change_of, data_files
from tidings.services.iceberg.worker.table_io import Store
from tidings.services.iceberg.worker.types import columns_of

SAMPLED_ROWS = 1000
"""The number of rows per batch sampled to infer types before the first file is written."""


class Rebuild:
    """A rewrite of all of a table's data files."""

    def __init__(self, topic: TopicInfo, base: bytes, schemas: Schemas, store: Store) -> None:
        """`base` is the table's current metadata."""
        self._topic = topic
        self._schemas = schemas
        self._store = store
        self._metadata = Metadata.decode(base)
        schema = current_schema(self._metadata, topic, schemas)
        assert schema is not None, "a table has columns from its first commit on"
        self._old_schema, self._old_types = schema, columns_of(schema)
        io = store.open(self._metadata.location, Names("", 0))
        self._old = [file.file_path for file in data_files(self._metadata, io)]
        self._new: list[DataFile] = []
        self._types = {name: reopened(type_) for name, type_ in self._old_types.items()}
        origins = origins_of(topic.name, parse_formats(topic.formats))
        self._histories = {name: schemas.history(origin) for name, origin in origins.items()}
        for name, origin in origins.items():
            # Such a column has the records' bytes, which were stored before they had a format.
            if origin.format is not None and self._types.get(name) in (STRING, BINARY):
                del self._types[name]
        # Iceberg cannot change the type of a field, so keys and values get new field ids.
        kept = [field for field in schema.fields if field.name not in ("key", "value")]
        self._writer = FileWriter(Schema(*kept), self._metadata.last_column_id)

    def _converter(self) -> Converter:
        return Converter(
            self._topic.name,
            self._schemas,
            ColumnPurpose.TABLE,
            self._topic.hints,
            self._types,
            formats=self._topic.formats,
            has_floats=self._topic.has_floats,
        )

    def next_file(self, names: Names) -> dict[str, bytes]:
        """Rewrite the next data file. Return {name: contents}, or an empty dict when done."""
        converter = self._converter() if self._new else self._first_converter()
        if len(self._new) == len(self._old):
            self._writer.evolve(converter)
            return {}
        data = self._store.read(name_in(self._old[len(self._new)]))
        file, written = self._writer.write(
            converter,
            partial(self._converted, converter, data),
            lambda: self._store.open(self._metadata.location, names),
        )
        self._new.append(file)
        self._types = columns_of(self._writer.schema)
        return written

    def _first_converter(self) -> Converter:
        """Apply the hints to the stored types, and the hints and scales that the records bring."""
        self._apply(self._converter())
        while True:
            converter = self._converter()
            self._learn(converter)
            if not self._apply(converter):
                return converter

    def _apply(self, converter: Converter) -> bool:
        """Change the types as a converter's columns require, and return whether any changed."""
        before = dict(self._types)
        for column in converter.columns:
            stored, hint = column.rebuilt_type, column.hint
            if type_ := stored if hint is None else _overridden(stored, hint):
                self._types[column.name] = type_
        return self._types != before

    def _learn(self, converter: Converter) -> None:
        """Infer the undetermined types from a sample of every file."""
        for address in self._old:
            for rows in read_rows(self._store.read(name_in(address)), self._old_schema):
                for column in converter.columns:
                    column.learn(self._restored(column, rows[:SAMPLED_ROWS]))
                    # The rows that did not fit are those that need a wider type.
                    if (raw_name := RAW_COLUMNS[column.name]) in rows.schema.names:
                        rest = rows[SAMPLED_ROWS:]
                        misfits = rest.filter(rest[raw_name].is_valid())
                        column.learn(self._restored(column, misfits[-SAMPLED_ROWS:]))

    def _converted(self, converter: Converter, file: bytes) -> Iterator[pa.RecordBatch]:
        for rows in read_rows(file, self._old_schema):
            arrays = dict(zip(rows.schema.names, rows.columns, strict=True))
            for column in converter.columns:
                raw_name = RAW_COLUMNS[column.name]
                records = self._restored(column, rows)
                column.learn(records)
                array, misfits, _ = column.fit(records)
                new_type = column.stored_type
                originals = [
                    original or _encoded(record)
                    if is_misfit or not _is_reversible(record, restored(cell, new_type))
                    else None
                    for original, record, cell, is_misfit in zip(
                        _cells(rows, raw_name),
                        records,
                        array.to_pylist(),
                        misfits.to_pylist(),
                        strict=True,
                    )
                ]
                raw = pa.array(originals, pa.binary())
                arrays[column.name] = array
                arrays[raw_name] = converter.originals(column.name, raw, raw.is_valid())
                converter.has_changed |= array.type != converter.schema.field(column.name).type
            if not converter.has_changed:
                yield pa.record_batch(arrays)

    def _restored(self, column: Column, rows: pa.RecordBatch) -> list[Datum | None]:
        """Reconstruct the original record keys or values from table rows."""
        old = self._old_types.get(column.name)
        values, raw = _cells(rows, column.name), _cells(rows, RAW_COLUMNS[column.name])
        headers = schema_headers(column.name, _original_headers(rows["headers"])).to_pylist()
        history = self._histories[column.name]
        records: list[Datum | None] = []
        record: Datum | None
        for row, (value, original) in enumerate(zip(values, raw, strict=True)):
            cell = restored(value, old)
            if original is not None:
                record = column.decode_one(original, headers[row])
            elif cell is None:
                record = None
            elif old in (STRING, BINARY):
                record = column.decode_one(cell.encode() if old == STRING else cell)
            elif column.type in (BINARY, TEXT) and isinstance(cell, dict):
                record = Datum(data=to_json(cell, []).encode())
            else:
                record = column.of_json(cell)
            if record is not None and record.declared is None and isinstance(record.value, dict):
                # It may have had a registered schema, of any version.
                fields = history.renames.value(with_bytes(record.value, cell))
                record = Datum(fields, logical=record.logical or history.logical)
            records.append(record)
        return records

    def onto(self, base: bytes, names: Names, now_ms: int) -> Change | None:
        """Return the change that swaps in the new files, or None if the table has changed."""
        metadata = Metadata.decode(base)
        if metadata.snapshot != self._metadata.snapshot:
            return None
        assert self._writer.schema is not None, "all files were rewritten"
        metadata.set_schema(self._writer.schema, self._writer.last_column_id)
        io = self._store.open(metadata.location, names)
        snapshot = SnapshotBuilder(metadata, io)
        snapshot.remove(lambda _: True)
        snapshot.add(self._new)
        snapshot.finish("overwrite", now_ms)
        return change_of(metadata, io)


def _overridden(stored: Type, hint: Type) -> Type:
    """Apply a hint to a stored type. For a bare `list` or `map` hint, the item type is inferred."""
    match stored, hint:
        case Struct(fields), Struct(hints):
            return Struct(
                {**fields, **{name: _overridden(fields.get(name), hints[name]) for name in hints}}
            )
        case List(item), List(item_hint):
            return List(_overridden(item, item_hint))
        case _:
            return hint


def _cells(rows: pa.RecordBatch, name: str) -> list[Any]:
    return list(rows[name].to_pylist()) if name in rows.schema.names else [None] * len(rows)


def _is_reversible(record: Datum | None, cell: object) -> bool:
    return record is None or record.data is not None or is_same(record.value, cell)


def _encoded(record: Datum | None) -> bytes | None:
    """Return the bytes to store in `raw`, encoding the value as JSON if there are no originals.

    The original bytes were not stored if the row fit its former type.
    """
    if record is None:
        return None
    return to_json(record.value, []).encode() if record.data is None else record.data


def _original_headers(headers: pa.ListArray) -> pa.ListArray:
    keys, texts, raw = headers.flatten().flatten()
    values = pc.coalesce(raw, texts.cast(pa.binary()))
    items = pa.StructArray.from_arrays([keys, values], fields=list(HEADERS.value_type))
    return pa.ListArray.from_arrays(pc.subtract(headers.offsets, headers.offsets[0]), items)
