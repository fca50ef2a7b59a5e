"""Rewrites a table with the current formats and hints, using only its own rows.

The topic is not read, because it may no longer have the records. Each row is turned back into its
record, which the converter then treats like a new one. If the new row cannot be turned back in the
same way, `raw` keeps the record, so that another rebuild can undo a mistake.
"""

from collections.abc import Iterator
from functools import partial

import pyarrow as pa
from pyiceberg.manifest import DataFile
from pyiceberg.schema import Schema

from tidings.data.columns.column import Column, ColumnPurpose
from tidings.data.columns.conversions import Conversion
from tidings.data.columns.converter import RAW_COLUMNS, Converter
from tidings.data.columns.registered.schemas import Schemas
from tidings.data.columns.type_order import Needs, add_needs, with_scalars
from tidings.data.columns.types import List, Struct, Type, reopened
from tidings.data.schemas.lookup import origins_of
from tidings.inputs.record_formats import parse_formats
from tidings.services.iceberg.addresses import name_in
from tidings.services.iceberg.format import Change, Names, TopicInfo
from tidings.services.iceberg.worker.append import FileWriter, current_schema, recall_record_types
from tidings.services.iceberg.worker.data_files import read_labelled
from tidings.services.iceberg.worker.metadata import Metadata
from tidings.services.iceberg.worker.narrow_fields import wider_types
from tidings.services.iceberg.worker.readings import LABELS, Readings, checksum_of
from tidings.services.iceberg.worker.recovery import Recovered, Recovery, original_headers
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
        # The requirements of the values that did not fit in any pass so far, by field.
        self._needs: dict[str, Needs] = {}
        self._types = {name: reopened(type_) for name, type_ in self._old_types.items()}
        origins = origins_of(topic.name, parse_formats(topic.formats))
        self._recoveries = {
            name: Recovery(origin, topic.hints, schema, schemas) for name, origin in origins.items()
        }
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
        )

    def next_file(self, names: Names) -> dict[str, bytes]:
        """Rewrite the next data file. Return {name: contents}, or an empty dict when done.

        Raises:
            RebuildRefused: The settings need bytes that cannot be recovered.
        """
        converter = self._converter() if self._new else self._first_converter()
        if len(self._new) == len(self._old):
            self._writer.evolve(converter)
            return {}
        address = self._old[len(self._new)]
        data = self._store.read(name_in(address))
        file, written = self._writer.write(
            converter,
            partial(self._converted, converter, address, data),
            lambda: self._store.open(self._metadata.location, names),
        )
        self._new.append(file)
        self._types = columns_of(self._writer.schema)
        return written

    def _first_converter(self) -> Converter:
        """Apply the settings to the stored types, and the types that the records bring."""
        before = dict(self._types)
        self._survey()
        reads_all = self._types != before
        self._apply(self._converter())
        while True:
            converter = self._converter()
            self._learn(converter, reads_all=reads_all)
            if not (self._apply(converter) or self._widen(converter)):
                return converter
            reads_all = True

    def _survey(self) -> None:
        """Find out how all rows were read, and drop the types that former settings gave."""
        for address in self._old:
            file = self._store.read(name_in(address))
            for recovery in self._recoveries.values():
                recovery.survey(address, file)
        for name, recovery in self._recoveries.items():
            if name in self._types:
                stored = None if recovery.needs_new_type else self._types[name]
                self._types[name] = recovery.hint_changes.reopened(stored)

    def _apply(self, converter: Converter) -> bool:
        """Change the types as a converter's columns require, and return whether any changed."""
        before = dict(self._types)
        for column in converter.columns:
            stored, hint = column.rebuilt_type, column.hint
            if type_ := stored if hint is None else _overridden(stored, hint):
                self._types[column.name] = type_
        return self._types != before

    def _widen(self, converter: Converter) -> bool:
        """Widen the fields for the values that did not fit, and return whether there were any."""
        before = dict(self._types)
        for column in converter.columns:
            narrow, inferred = column.narrow_fields(), column.stored_type
            for path, needs in narrow.items():
                add_needs(self._needs, path, needs)
            if wide := wider_types({column.name: inferred}, {p: self._needs[p] for p in narrow}):
                self._types[column.name] = reopened(with_scalars(inferred, column.name, wide))
        return self._types != before

    def _learn(self, converter: Converter, *, reads_all: bool) -> None:
        """Infer the undetermined types from every file. A sample suffices if none changes."""
        recall_record_types(self._metadata, converter.columns)
        for address in self._old:
            file, readings = self._store.read(name_in(address)), Readings()
            for rows in read_labelled(file, self._old_schema, readings):
                for column in converter.columns:
                    sample = rows if reads_all else _sample(rows, RAW_COLUMNS[column.name])
                    recovered = self._recoveries[column.name].records(
                        column, address, sample, readings
                    )
                    records = [record for record, _, _ in recovered]
                    column.learn(records)
                    column.fit(records)
                    column.conversions.clear()

    def _converted(
        self, converter: Converter, address: str, file: bytes, readings: Readings
    ) -> Iterator[pa.RecordBatch]:
        for rows in read_labelled(file, self._old_schema, former := Readings()):
            arrays = dict(zip(rows.schema.names, rows.columns, strict=True))
            arrays["headers"] = converter.convert_headers(original_headers(rows["headers"]))
            for column in converter.columns:
                recovery = self._recoveries[column.name]
                recovered = recovery.records(column, address, rows, former)
                array, raw, labels = fit_recovered(column, recovery, recovered, readings)
                arrays[column.name], arrays[LABELS[column.name]] = array, labels
                arrays[RAW_COLUMNS[column.name]] = converter.originals(
                    column.name, raw, raw.is_valid()
                )
                converter.has_changed |= array.type != converter.schema.field(column.name).type
            if not converter.has_changed:
                yield pa.record_batch(arrays)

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


def fit_recovered(
    column: Column, recovery: Recovery, recovered: list[Recovered], readings: Readings
) -> tuple[pa.Array, pa.Array, pa.Array]:
    """Return the cells, the originals and the labels of keys or values."""
    records = [record for record, _, _ in recovered]
    column.learn(records)
    conversions: list[list[Conversion]] = []
    array, misfits, _ = column.fit(records, conversions)
    stored = column.stored_type
    originals, labels = [], []
    for (record, former, data), own, cell, is_misfit in zip(
        recovered, conversions, array.to_pylist(), misfits.to_pylist(), strict=True
    ):
        reading = readings.covering(former, own)
        row = Recovered(record, reading, data)
        originals.append(recovery.raw_of(row, cell, stored, is_misfit=is_misfit))
        labels.append(readings.add(reading, checksum_of([data]) if data and reading.format else 0))
    return array, pa.array(originals, pa.binary()), pa.array(labels, pa.int32())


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


def _sample(rows: pa.RecordBatch, raw_name: str) -> pa.RecordBatch:
    """Return the first rows, and those that did not fit, which may need a wider type."""
    first, rest = rows[:SAMPLED_ROWS], rows[SAMPLED_ROWS:]
    if raw_name not in rows.schema.names:
        return first
    return pa.concat_batches([first, rest.filter(rest[raw_name].is_valid())])
