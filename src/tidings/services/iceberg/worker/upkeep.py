"""Merges a table's small files, drops old files, and lists the files that are still needed."""

from collections.abc import Iterable, Mapping
from itertools import groupby

from pyiceberg.conversions import from_bytes
from pyiceberg.manifest import DataFile
from pyiceberg.types import TimestamptzType

from tidings.services.iceberg.addresses import name_in
from tidings.services.iceberg.format import Change, Names
from tidings.services.iceberg.worker import manifests
from tidings.services.iceberg.worker.data_files import read_labelled, write_rows
from tidings.services.iceberg.worker.metadata import Metadata
from tidings.services.iceberg.worker.readings import Readings
from tidings.services.iceberg.worker.snapshots import SnapshotBuilder, change_of, data_files
from tidings.services.iceberg.worker.table_io import Store

MERGED_FILES_MIN = 16
"""The number of similarly sized files that triggers a merge."""

FILE_BYTES_MAX = 32 * 1024 * 1024
"""Files are merged up to this size, which every blob store accepts in one piece."""


class Merger:
    """Merges small data files into one larger file."""

    def __init__(self, base: bytes, names: Names, store: Store) -> None:
        """Merge one set of small files from the table whose metadata is `base`."""
        self._store = store
        metadata = Metadata.decode(base)
        io = store.open(metadata.location, names)
        self._old = {file.file_path: None for file in _to_merge(data_files(metadata, io))}
        schema = metadata.schema
        if self._old and schema is not None:
            files = (store.read(name_in(address)) for address in self._old)
            readings = Readings()
            rows = (batch for file in files for batch in read_labelled(file, schema, readings))
            self._new = write_rows(rows, schema, io, readings)
        self.files: Mapping[str, bytes] = io.written
        """The new file as {name: contents}, or empty if there were too few files to merge."""

    def onto(self, base: bytes, names: Names, now_ms: int) -> Change | None:
        """Return the change that swaps in the new file, or None if an old file is gone."""
        metadata = Metadata.decode(base)
        io = self._store.open(metadata.location, names)
        snapshot = SnapshotBuilder(metadata, io)
        if snapshot.remove(lambda file: file.file_path in self._old) < len(self._old):
            return None
        snapshot.add([self._new])
        # Readers that follow the table skip this operation, and so do not see the rows again.
        snapshot.finish("replace", now_ms)
        return change_of(metadata, io)


def without_old(
    base: bytes, names: Names, before_ms: int, now_ms: int, store: Store
) -> Change | None:
    """Return a change that drops the files whose records are all older than `before_ms`.

    Returns None if there are no such files.
    """
    metadata = Metadata.decode(base)
    schema = metadata.schema
    assert schema is not None, "a table has columns from its first commit on"
    time_id = schema.find_field("time").field_id

    def is_old(file: DataFile) -> bool:
        newest = (file.upper_bounds or {}).get(time_id)
        return newest is not None and int(from_bytes(TimestamptzType(), newest)) < 1000 * before_ms

    io = store.open(metadata.location, names)
    if not any(map(is_old, data_files(metadata, io))):
        return None
    snapshot = SnapshotBuilder(metadata, io)
    snapshot.remove(is_old)
    snapshot.finish("delete", now_ms)
    return change_of(metadata, io)


def files_of(base: bytes, store: Store) -> list[str]:
    """Return the names of all files that a table's snapshots reference."""
    metadata = Metadata.decode(base)
    addresses = manifests.files_of(metadata, store.open(metadata.location, Names("", 0)))
    return list(dict.fromkeys(map(name_in, addresses)))


def _to_merge(files: Iterable[DataFile]) -> list[DataFile]:
    """Return files of a similar size to merge, or an empty list if there are too few.

    This way, a row is rewritten only once each time its file grows `MERGED_FILES_MIN`-fold.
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
    """Return the base-16 logarithm of a file's size, rounded down."""
    return (file.file_size_in_bytes.bit_length() - 1) // 4
