"""Adds records to a table."""

import logging
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

import msgspec
import pyarrow as pa
from msgspec.structs import replace
from pyiceberg.manifest import DataFile
from pyiceberg.schema import Schema

from tidings.data.columns import types
from tidings.data.columns.batches import RAW
from tidings.data.columns.column import Column, ColumnPurpose
from tidings.data.columns.converter import RAW_COLUMNS, Converter
from tidings.data.columns.registered.schemas import Schemas
from tidings.data.columns.type_order import Needs, with_scalars
from tidings.data.columns.types import BINARY, LONG, STRING, List, Struct, Type
from tidings.data.schemas.lookup import Origin
from tidings.data.schemas.record_types import RecordType
from tidings.data.schemas.renames import Renames
from tidings.inputs.record_formats import parse_formats
from tidings.services.iceberg.addresses import name_in
from tidings.services.iceberg.format import Change, Names, StoredBatch, TopicInfo
from tidings.services.iceberg.worker.data_files import (
    read_labelled,
    read_rows,
    without_placeholders,
    write_rows,
)
from tidings.services.iceberg.worker.metadata import Metadata
from tidings.services.iceberg.worker.narrow_fields import (
    add_causes,
    add_stored_numbers,
    announcements,
    in_raw,
    scalars_of,
    wider_types,
)
from tidings.services.iceberg.worker.readings import (
    LABELS,
    Readings,
    checksum_of,
    reading_of,
    with_labels,
)
from tidings.services.iceberg.worker.recovery import original_headers
from tidings.services.iceberg.worker.rows import rows_of
from tidings.services.iceberg.worker.snapshots import SnapshotBuilder, change_of, data_files
from tidings.services.iceberg.worker.table_io import Store, TableIO
from tidings.services.iceberg.worker.types import INT, columns_of, evolved, renamed

ROWS_MAX = 1_000_000
ROWS_BYTES_MAX = 64 * 1024 * 1024
"""The row and size limits per commit. The records are held in memory, uncompressed."""

RETYPED_BYTES_MAX = 32 * 1024 * 1024
"""The size limit for rewriting a table when a previously always-empty list or object gets values.

Larger tables store those values as JSON instead.
"""

OFFSETS_LISTED_MAX = 100
"""The maximum number of partition offsets listed in a snapshot summary (informational only)."""

RECORD_TYPES = "tidings.record-types"
"""The table property with the record types of earlier commits, which a new one may resemble."""

_RECORD_TYPES = msgspec.json.Decoder(dict[str, list[RecordType]])

_FIXED: Mapping[str, Type] = {
    "partition": INT,
    "offset": LONG,
    "time": types.TIMESTAMPTZ,
    "headers": List(Struct({"key": STRING, "value": STRING, "raw": BINARY})),
    "raw": BINARY,
    "raw_key": BINARY,
    "raw_time": LONG,
}

logger = logging.getLogger(__name__)


def current_schema(metadata: Metadata, topic: TopicInfo, schemas: Schemas) -> Schema | None:
    """Return a table's schema, with the field names of the topic's latest registered schemas."""
    if metadata.schema is None:
        return None
    columns = Renames(keeps_former=False)
    for name in ("key", "value"):
        columns.inner[name] = schemas.history(Origin(topic.name, name)).renames
    return renamed(metadata.schema, columns)


def recall_record_types(metadata: Metadata, columns: Iterable[Column]) -> None:
    """Tell columns the record types of a table's earlier commits."""
    known = _RECORD_TYPES.decode(metadata.properties.get(RECORD_TYPES, "{}"))
    for column in columns:
        column.record_types.seen |= dict.fromkeys(known.get(column.name, ()))


class FileWriter:
    """Writes data files, and evolves the table's schema for them."""

    def __init__(self, schema: Schema | None, last_column_id: int) -> None:
        self.schema = schema
        self.last_column_id = last_column_id

    def evolve(self, converter: Converter) -> Schema:
        """Add a converter's columns to the schema, and return the new schema."""
        self.schema, self.last_column_id = self._evolved(converter)
        return self.schema

    def _evolved(self, converter: Converter) -> tuple[Schema, int]:
        column_types = {
            **_FIXED,
            **{column.name: column.stored_type for column in converter.columns},
        }
        columns = {
            name: column_types[name] for name in converter.schema.names if column_types[name]
        }
        return evolved(columns, self.schema, self.last_column_id)

    def write(
        self,
        converter: Converter,
        rows: Callable[[Readings], Iterator[pa.RecordBatch]],
        new_io: Callable[[], TableIO],
    ) -> tuple[DataFile, dict[str, bytes]]:
        """Write rows to one file. Return its `DataFile` and {name: contents}."""

        def attempt() -> tuple[DataFile, dict[str, bytes]]:
            io, readings = new_io(), Readings()
            return write_rows(rows(readings), self._evolved(converter)[0], io, readings), io.written

        written = converter.until_stable(attempt)
        self.evolve(converter)
        return written


class Addition:
    """Records that will be added to a table in one commit."""

    def __init__(
        self, topic: TopicInfo, base: bytes | None, schemas: Schemas, store: Store
    ) -> None:
        """`base` is the table's current metadata, or None for a new table."""
        self._topic = topic
        self._schemas = schemas
        self._store = store
        self._metadata = self._decode(base, 0)
        self._schema = current_schema(self._metadata, topic, schemas)
        self._writer = FileWriter(self._schema, self._metadata.last_column_id)
        self._batches: list[pa.RecordBatch] = []
        self._row_count = self._size_bytes = 0
        self._files: list[DataFile] = []
        # The table's earlier rows, rewritten because a placeholder was given a type.
        self._retyped: DataFile | None = None
        self.narrow_fields: dict[str, Needs] = {}
        """After `close`, the stored fields that must widen before these records are added."""
        self._record_types: dict[str, list[RecordType]] = {}

    def _decode(self, base: bytes | None, now_ms: int) -> Metadata:
        if base:
            return Metadata.decode(base)
        location = self._store.addresses.of_new_table(self._topic.topic_id).location
        return Metadata.new(self._topic.name, self._topic.topic_id, location, now_ms)

    def add(self, batches: Sequence[StoredBatch]) -> int:
        """Add batches until the size limit for a commit is reached. Return the number accepted."""
        if self._is_full():
            return 0
        for batch_count, rows in rows_of(batches):
            # Copy the array, because the original is over-allocated for the worst case.
            self._batches.append(
                pa.record_batch([pa.concat_arrays([column]) for column in rows.columns], RAW)
            )
            self._row_count += len(rows)
            self._size_bytes += rows.nbytes
            if self._is_full():
                return batch_count
        return len(batches)

    def _is_full(self) -> bool:
        return self._row_count >= ROWS_MAX or self._size_bytes >= ROWS_BYTES_MAX

    def close(self, names: Names) -> dict[str, bytes]:
        """Return the new data files by name. Empty without rows, or with `narrow_fields`."""
        batches, self._batches = self._batches, []
        stored = columns_of(self._writer.schema)
        has_no_keys = all(rows["key"].null_count == len(rows) for rows in batches)
        if self._row_count and has_no_keys and parse_formats(self._topic.formats).key is None:
            # Readers expect the column, and most keys are strings.
            hint = types.hinted_type(types.hints_for("key", self._topic.hints))
            stored.setdefault("key", hint or STRING)
        converter = self._converter(stored)
        if not self._row_count:
            self._writer.evolve(converter)
            return {}
        old = {path for path, type_ in scalars_of(stored).items() if type_ != types.UNTYPED}
        written, needs = self._write(converter, batches, names)
        self.narrow_fields = {path: needs[path] for path in needs if path in old}
        if self.narrow_fields:
            return {}
        if needs:
            # No stored row has these fields, so they can have the wider type at once.
            types_now = {column.name: column.stored_type for column in converter.columns}
            wide = wider_types(types_now, needs)
            for line in announcements(self._topic, types_now, wide, needs):
                logger.info("%s", line)
            stored |= {n: with_scalars(type_, n, wide) for n, type_ in types_now.items() if type_}
            converter = self._converter(stored)
            written, _ = self._write(converter, batches, names)
        self._record_types = {
            column.name: [*column.record_types.seen]
            for column in converter.columns
            if column.record_types.seen
        }
        for warning in converter.warnings(self._topic.name):
            logger.info("%s", warning)
        return written | self._retype(Names(names.origin, names.first + len(written)))

    def _converter(self, stored: Mapping[str, Type]) -> Converter:
        return Converter(
            self._topic.name,
            self._schemas,
            ColumnPurpose.TABLE,
            self._topic.hints,
            stored,
            formats=self._topic.formats,
            can_retype=self._metadata.total("total-files-size") <= RETYPED_BYTES_MAX,
        )

    def _write(
        self, converter: Converter, batches: Sequence[pa.RecordBatch], names: Names
    ) -> tuple[dict[str, bytes], dict[str, Needs]]:
        """Return the data file by name, and the requirements of the fields that should widen."""
        recall_record_types(self._metadata, converter.columns)
        converter.learn(batches)
        self._writer = FileWriter(self._schema, self._metadata.last_column_id)
        file, written = self._writer.write(
            converter,
            lambda readings: self._rows(converter, batches, readings),
            lambda: self._store.open(self._metadata.location, names),
        )
        self._files = [file]
        return written, self._needs(converter, written[name_in(file.file_path)])

    def _needs(self, converter: Converter, file: bytes) -> dict[str, Needs]:
        """Return the requirements of all values of the narrow fields in a new data file."""
        assert self._writer.schema is not None, "the file has been written"
        needs: dict[str, Needs] = {}
        for column in converter.columns:
            narrow = column.narrow_fields()
            for rows in read_rows(file, self._writer.schema) if narrow else ():
                unfit = rows.filter(in_raw(rows, column))
                if len(unfit) and not all(field.cause for field in narrow.values()):
                    headers = original_headers(unfit["headers"])
                    records = column.decode(unfit[RAW_COLUMNS[column.name]], headers)
                    add_causes(narrow, column, unfit, records)
            needs |= narrow
        for rows in read_rows(file, self._writer.schema) if needs else ():
            add_stored_numbers(needs, rows)
        return needs

    def _rows(
        self, converter: Converter, batches: Sequence[pa.RecordBatch], readings: Readings
    ) -> Iterator[pa.RecordBatch]:
        """Yield the labelled rows. Each column has one reading, which is known after the last."""
        for column in converter.columns:
            column.conversions.clear()
        for rows in converter.convert_all(batches):
            labels = {
                LABELS[column.name]: pa.repeat(pa.scalar(number, pa.int32()), len(rows))
                for number, column in enumerate(converter.columns)
            }
            yield with_labels(rows, pa.record_batch(labels))
        for column in converter.columns:
            reading = replace(
                reading_of(self._schemas.decoder, column.origin, self._topic.hints),
                conversions=tuple(sorted(column.conversions)),
                has_ids=column.has_ids,
            )
            records = (
                data for rows in batches for data in rows[column.name].drop_null().to_pylist()
            )
            readings.add(reading, checksum_of(records) if reading.format else 0)

    def _retype(self, names: Names) -> dict[str, bytes]:
        """Rewrite the table's existing rows if the new schema has replaced one of their fields."""
        old, new = self._schema, self._writer.schema
        if old is None or new is None or old.field_ids <= new.field_ids:
            return {}
        io = self._store.open(self._metadata.location, names)
        files = (io.read(name_in(file.file_path)) for file in data_files(self._metadata, io))
        readings = Readings()
        rows = (
            without_placeholders(batch, old)
            for file in files
            for batch in read_labelled(file, old, readings)
        )
        self._retyped = write_rows(rows, new, io, readings)
        return io.written

    def onto(
        self, base: bytes | None, names: Names, offsets: Sequence[int], now_ms: int
    ) -> Change | None:
        """Return the change that appends these rows, or None if the table changed incompatibly."""
        metadata = self._decode(base, now_ms)
        if metadata.schema != self._metadata.schema:
            return None
        assert self._writer.schema is not None, "the addition was closed"
        metadata.set_schema(self._writer.schema, self._writer.last_column_id)
        if self._record_types:
            encoded = msgspec.json.encode(self._record_types, order="deterministic")
            metadata.properties[RECORD_TYPES] = encoded.decode()
        io = self._store.open(metadata.location, names)
        if self._retyped is not None:
            if metadata.snapshot != self._metadata.snapshot:
                return None
            snapshot = SnapshotBuilder(metadata, io)
            snapshot.remove(lambda _: True)
            snapshot.add([self._retyped])
            snapshot.finish("replace", now_ms)
        snapshot = SnapshotBuilder(metadata, io)
        snapshot.add(self._files)
        listed = {"tidings.offsets": ",".join(map(str, offsets))}
        snapshot.finish("append", now_ms, listed if len(offsets) <= OFFSETS_LISTED_MAX else {})
        return change_of(metadata, io)
