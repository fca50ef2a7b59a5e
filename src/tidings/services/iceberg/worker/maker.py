"""Makes the files of tables, without any I/O: see `tidings.services.iceberg.format`."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from random import SystemRandom

import pyarrow as pa
from msgspec.structs import replace
from pyiceberg.conversions import from_bytes
from pyiceberg.manifest import DataFile, ManifestFile
from pyiceberg.types import TimestamptzType

from tidings.data.columns.batches import known_times
from tidings.services.iceberg.addresses import Addresses, name_in
from tidings.services.iceberg.format import LISTED_FILES_MAX, Change, Names, StoredBatch
from tidings.services.iceberg.worker import manifests
from tidings.services.iceberg.worker.columns import Column, Converted
from tidings.services.iceberg.worker.data_files import merge_files, packed, write_rows
from tidings.services.iceberg.worker.metadata import Metadata
from tidings.services.iceberg.worker.rows import headers_column, rows_of
from tidings.services.iceberg.worker.schemas import Schemas
from tidings.services.iceberg.worker.shapes import (
    BINARY,
    Leaf,
    List,
    Shape,
    Struct,
    storable,
    width_of,
)
from tidings.services.iceberg.worker.table_io import TableIO
from tidings.services.iceberg.worker.types import Column as TypedColumn
from tidings.services.iceberg.worker.types import evolved, shape_of

ROWS_MAX = 1_000_000
ROWS_BYTES_MAX = 128 * 1024 * 1024
"""The most that one commit adds. Memory holds it, keys and values uncompressed."""

ROWS_AT_ONCE = 32 * 1024
CELLS_AT_ONCE = 4 * 1024 * 1024
"""So many records get their types at once, and so many values with the empty ones."""

MERGED_FILES_MIN = 16
"""So many files of a similar size become one."""

FILE_BYTES_MAX = 32 * 1024 * 1024
"""Files are merged up to this size, which every blob store takes in one piece."""

OFFSETS_TOLD = 100
"""A snapshot names its offsets for people, if there are no more partitions."""

DROPPED = "tidings.dropped"
"""A property of tables that lack records, because `table.retention` dropped them."""

_STRING, _LONG = Leaf("string"), Leaf("long")

_HEADERS = List(Struct({"key": _STRING, "value": _STRING, "raw": BINARY}))

_ORDER = ("partition", "offset", "time", "key", "headers", "value", "raw", "raw_key")

_FIXED: Mapping[str, Shape] = {
    "partition": Leaf("int"),
    "offset": _LONG,
    "time": Leaf("timestamptz"),
    "headers": _HEADERS,
    "raw": BINARY,
}

ReadFile = Callable[[str], bytes]


class Addition:
    """Rows that are to be added to a table."""

    def __init__(
        self,
        topic: str,
        topic_id: bytes,
        base: bytes | None,
        schemas: Schemas,
        *,
        places: Addresses,
        read: ReadFile,
    ) -> None:
        """Begin; `base` is the newest metadata, or None."""
        self._topic = topic
        self._topic_id = topic_id
        self._read = read
        metadata = Metadata.decode(base) if base else None
        self._places = places.at(metadata.location) if metadata else places.of_new_table(topic_id)
        schema = self._schema = metadata.schema if metadata else None
        self._last_column_id = metadata.last_column_id if metadata else 0
        known = (
            {field.name: shape_of(field.field_type) for field in schema.fields} if schema else {}
        )
        self._key, self._value = (
            Column(part, known.get(part), schemas) for part in ("key", "value")
        )
        self._has_raw_key = "raw_key" in known
        self._parts: list[pa.Table | pa.Buffer] = []
        self._row_count = self._size_bytes = 0
        self._file: DataFile | None = None

    def add(self, batches: Sequence[StoredBatch]) -> int:
        """Add records; return how many of the batches were taken."""
        if self._is_full():
            return 0
        for taken, rows in rows_of(batches):
            self._parts += map(packed, self._typed(rows))
            self._row_count += len(rows)
            self._size_bytes += rows.nbytes
            if self._is_full():
                return taken
        return len(batches)

    def _is_full(self) -> bool:
        return self._row_count >= ROWS_MAX or self._size_bytes >= ROWS_BYTES_MAX

    def _typed(self, rows: pa.RecordBatch) -> Iterator[pa.Table]:
        """Yield records with types, fewer at a time the more fields there are."""
        headers = rows.column("headers")
        columns = {
            "partition": rows.column("partition"),
            "offset": rows.column("offset"),
            "time": known_times(rows.column("time")).cast(pa.timestamp("us", "UTC")),
            "headers": headers_column(headers),
        }
        place = 0
        while place < len(rows):
            width = 1 + width_of(self._key.shape) + width_of(self._value.shape)
            some = slice(place, place + min(ROWS_AT_ONCE, CELLS_AT_ONCE // width))
            key = self._key.convert(rows.column("key")[some], headers[some])
            value = self._value.convert(rows.column("value")[some], headers[some])
            found = {
                **{name: column[some] for name, column in columns.items()},
                **_named("key", "raw_key", key),
                **_named("value", "raw", value),
            }
            self._has_raw_key |= "raw_key" in found
            yield pa.table(found)
            place = some.stop

    def _columns(self) -> list[TypedColumn]:
        shapes: dict[str, Shape | None] = dict(_FIXED)
        shapes["key"], shapes["value"] = storable(self._key.shape), storable(self._value.shape)
        shapes["raw_key"] = BINARY if self._has_raw_key else None
        return [TypedColumn(name, each) for name in _ORDER if (each := shapes.get(name))]

    def close(self, names: Names) -> dict[str, bytes]:
        """Return the data file with all rows, by name; nothing if there are none."""
        if not self._parts:
            return {}
        if self._key.shape is None:
            # Readers expect the column, and most keys are text.
            self._key.shape = _STRING
        io = TableIO(self._places, self._read, names)
        # Nobody else adds fields meanwhile, or these rows would not be added.
        schema, _ = evolved(self._columns(), self._schema, self._last_column_id)
        self._file = write_rows(self._parts, schema, io)
        self._parts = []
        return io.written

    def onto(self, base: bytes | None, names: Names, offsets: Sequence[int], now_ms: int) -> Change:
        """Return a table with these rows."""
        location = self._places.location
        metadata = (
            Metadata.decode(base)
            if base
            else Metadata.new(self._topic, self._topic_id, location, now_ms)
        )
        io = TableIO(self._places, self._read, names)
        schema, last_column_id = evolved(self._columns(), metadata.schema, metadata.last_column_id)
        metadata.set_schema(schema, last_column_id)
        snapshot_id = _new_snapshot_id()
        listed = manifests.manifests_of(metadata, io)
        files = [self._file] if self._file else []
        if files:
            listed.append(manifests.added(files, snapshot_id, schema, io))
        told = {"tidings.offsets": ",".join(map(str, offsets))}
        return _change(
            metadata,
            listed,
            snapshot_id,
            io,
            added=files,
            removed=[],
            operation="append",
            told=told if len(offsets) <= OFFSETS_TOLD else {},
            now_ms=now_ms,
        )


class Merger:
    """A larger file that replaces small ones."""

    def __init__(self, base: bytes, names: Names, places: Addresses, read: ReadFile) -> None:
        """Merge some files of a table with this metadata."""
        self._read = read
        metadata = Metadata.decode(base)
        places = self._places = places.at(metadata.location)
        io = TableIO(places, read, names)
        chosen = _to_merge(
            entry.data_file
            for manifest in manifests.manifests_of(metadata, io)
            for entry in manifests.entries_of(manifest, io)
        )
        self._old = {file.file_path: None for file in chosen}
        schema = metadata.schema
        if chosen and schema is not None:
            contents = (io.read(name_in(file.file_path)) for file in chosen)
            self._new = merge_files(contents, schema, io)
        self.files: Mapping[str, bytes] = io.written
        """The new file by name; nothing if there was nothing to merge."""

    def onto(self, base: bytes, names: Names, now_ms: int) -> Change | None:
        """Return a table with the new file; None if it lacks one of the old files."""
        metadata = Metadata.decode(base)
        schema = metadata.schema
        assert schema is not None, "the table has files"
        io = TableIO(self._places, self._read, names)
        snapshot_id = _new_snapshot_id()
        left: dict[str, None] = {}

        def is_old(file: DataFile) -> bool:
            if file.file_path in self._old:
                return True
            left[file.file_path] = None
            return False

        listed = manifests.manifests_of(metadata, io)
        kept, removed = manifests.without(listed, is_old, snapshot_id, schema, io)
        if len(removed) < len(self._old):
            return None
        kept.append(manifests.added([self._new], snapshot_id, schema, io))
        change = _change(
            metadata,
            kept,
            snapshot_id,
            io,
            added=[self._new],
            removed=removed,
            # Readers that follow the table must not see these rows again.
            operation="replace",
            told={},
            now_ms=now_ms,
        )
        if DROPPED in metadata.properties or change.file_count > LISTED_FILES_MAX:
            return change
        left[self._new.file_path] = None
        return replace(change, data_files=[name_in(each) for each in left])


def without_old(
    base: bytes, names: Names, before_ms: int, now_ms: int, source: tuple[Addresses, ReadFile]
) -> Change | None:
    """Return a table without the files whose records are all older than a time; None for none.

    `source` says where the table's files are, and reads them.
    """
    metadata = Metadata.decode(base)
    schema = metadata.schema
    assert schema is not None, "a table has columns from its first commit on"
    io = TableIO(source[0].at(metadata.location), source[1], names)
    time_id = schema.find_field("time").field_id

    def is_old(file: DataFile) -> bool:
        newest = (file.upper_bounds or {}).get(time_id)
        return newest is not None and int(from_bytes(TimestamptzType(), newest)) < 1000 * before_ms

    snapshot_id = _new_snapshot_id()
    listed = manifests.manifests_of(metadata, io)
    if not any(is_old(each.data_file) for one in listed for each in manifests.entries_of(one, io)):
        return None
    kept, removed = manifests.without(listed, is_old, snapshot_id, schema, io)
    metadata.properties[DROPPED] = "true"
    return _change(
        metadata,
        kept,
        snapshot_id,
        io,
        added=[],
        removed=removed,
        operation="delete",
        told={},
        now_ms=now_ms,
    )


def files_of(base: bytes, places: Addresses, read: ReadFile) -> list[str]:
    """Return the names of all files that the snapshots of a table need."""
    io = TableIO(places, read, Names("", 0))
    found = manifests.files_of(Metadata.decode(base), io)
    return list(dict.fromkeys(name_in(address) for address in found))


def _named(name: str, raw_name: str, found: Converted) -> dict[str, pa.Array]:
    columns = {name: found.typed, raw_name: found.misfits}
    return {name: column for name, column in columns.items() if column is not None}


def _new_snapshot_id() -> int:
    return SystemRandom().getrandbits(63)


def _to_merge(files: Iterable[DataFile]) -> list[DataFile]:
    """Return files of a similar size that together make a larger one; none if they are few.

    So each row is written again only as often as its file can grow by `MERGED_FILES_MIN`.
    """
    small = [file for file in files if file.file_size_in_bytes < FILE_BYTES_MAX // 2]
    small.sort(key=_size_class)
    for _, group in groupby(small, key=_size_class):
        chosen: list[DataFile] = []
        size_bytes = 0
        for file in sorted(group, key=lambda file: file.file_path):
            size_bytes += file.file_size_in_bytes
            if chosen and size_bytes > FILE_BYTES_MAX:
                break
            chosen.append(file)
        if len(chosen) >= MERGED_FILES_MIN or (len(chosen) > 1 and size_bytes > FILE_BYTES_MAX):
            return chosen
    return []


def _size_class(file: DataFile) -> int:
    """Return how often a file has grown by a factor of 16."""
    return (file.file_size_in_bytes.bit_length() - 1) // 4


def _change(
    metadata: Metadata,
    listed: Sequence[ManifestFile],
    snapshot_id: int,
    io: TableIO,
    *,
    added: Sequence[DataFile],
    removed: Sequence[DataFile],
    operation: str,
    told: Mapping[str, str],
    now_ms: int,
) -> Change:
    records = _records(added) - _records(removed)
    size_bytes = _bytes(added) - _bytes(removed)
    totals = {
        "total-records": metadata.total("total-records") + records,
        "total-files-size": metadata.total("total-files-size") + size_bytes,
        "total-data-files": metadata.total("total-data-files") + len(added) - len(removed),
    }
    summary = {
        "operation": operation,
        "added-data-files": len(added),
        "added-records": _records(added),
        "added-files-size": _bytes(added),
        **(
            {
                "deleted-data-files": len(removed),
                "deleted-records": _records(removed),
                "removed-files-size": _bytes(removed),
            }
            if removed
            else {}
        ),
        **totals,
        "total-delete-files": 0,
        "total-position-deletes": 0,
        "total-equality-deletes": 0,
        **told,
    }
    address = manifests.write_list(listed, snapshot_id, metadata, io)
    told_summary = {name: str(value) for name, value in summary.items()}
    metadata.add_snapshot(snapshot_id, address, told_summary, now_ms)
    name = io.write(metadata.encode())
    return Change(
        io.written,
        name,
        totals["total-records"],
        totals["total-files-size"],
        totals["total-data-files"],
        [io.name_of(file) for file in added],
        [io.name_of(file) for file in removed],
    )


def _records(files: Sequence[DataFile]) -> int:
    return sum(file.record_count for file in files)


def _bytes(files: Sequence[DataFile]) -> int:
    return sum(file.file_size_in_bytes for file in files)
