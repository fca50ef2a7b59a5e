"""Builds the next snapshot of a table."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from random import SystemRandom

from pyiceberg.manifest import DataFile
from pyiceberg.schema import Schema

from tidings.data.columns.converter import RAW_COLUMNS
from tidings.services.iceberg.format import Change
from tidings.services.iceberg.worker import manifests
from tidings.services.iceberg.worker.metadata import TOTALS, Metadata
from tidings.services.iceberg.worker.table_io import TableIO

RAW_ROWS = "tidings.total-raw-rows"
"""The entry of a snapshot's summary that has its `raw_rows`. Version 0.6.0 writes none."""


def data_files(metadata: Metadata, io: TableIO) -> Iterator[DataFile]:
    """Yield the data files of the current snapshot."""
    for manifest in manifests.manifests_of(metadata, io):
        for entry in manifests.entries_of(manifest, io):
            yield entry.data_file


def raw_rows(metadata: Metadata, io: TableIO) -> int:
    """Return the `raw_rows_in` the current snapshot."""
    snapshot, schema = metadata.snapshot, metadata.schema
    if snapshot is None or schema is None:
        return 0
    known = snapshot["summary"].get(RAW_ROWS)
    return raw_rows_in(data_files(metadata, io), schema) if known is None else int(known)


def raw_rows_in(files: Iterable[DataFile], schema: Schema) -> int:
    """Count the rows that did not convert exactly, once for each raw column that they use."""
    ids = [field.field_id for field in schema.fields if field.name in RAW_COLUMNS.values()]
    return sum(
        file.record_count - (file.null_value_counts or {}).get(field_id, file.record_count)
        for file in files
        for field_id in ids
    )


class SnapshotBuilder:
    """A new snapshot, which begins with the files of the current one."""

    def __init__(self, metadata: Metadata, io: TableIO) -> None:
        schema = metadata.schema
        assert schema is not None, "a table has columns from its first commit on"
        self._metadata = metadata
        self._schema = schema
        self._io = io
        self._id = SystemRandom().getrandbits(63)
        self._manifests = manifests.manifests_of(metadata, self._io)
        self._added: Sequence[DataFile] = []
        self._removed: Sequence[DataFile] = []

    def add(self, files: Sequence[DataFile]) -> None:
        """Add data files. Call this once, after `remove`."""
        self._added = files
        if files:
            self._manifests.append(manifests.added(files, self._id, self._schema, self._io))

    def remove(self, is_removed: Callable[[DataFile], bool]) -> int:
        """Remove data files, and return how many were removed. Call this once."""
        self._manifests, self._removed = manifests.without(
            self._manifests, is_removed, self._id, self._schema, self._io
        )
        return len(self._removed)

    def finish(self, operation: str, now_ms: int, more: Mapping[str, str] | None = None) -> None:
        """Make this the current snapshot. `more` is added to its summary."""
        summary = {"operation": operation, **(more or {})}
        for name, verb, added, removed in zip(
            ("records", "files-size", "data-files"),
            ("deleted", "removed", "deleted"),
            _measures(self._added),
            _measures(self._removed),
            strict=True,
        ):
            total = self._metadata.total(f"total-{name}") + added - removed
            summary |= {f"added-{name}": str(added), f"total-{name}": str(total)}
            if self._removed:
                summary[f"{verb}-{name}"] = str(removed)
        added, removed = (
            raw_rows_in(files, self._schema) for files in (self._added, self._removed)
        )
        summary[RAW_ROWS] = str(raw_rows(self._metadata, self._io) + added - removed)
        for name in ("delete-files", "position-deletes", "equality-deletes"):
            summary[f"total-{name}"] = "0"
        address = manifests.write_list(self._manifests, self._id, self._metadata, self._io)
        self._metadata.add_snapshot(self._id, address, summary, now_ms)


def change_of(metadata: Metadata, io: TableIO) -> Change:
    """Write the metadata file, and return a `Change` that holds all new files."""
    name = io.write(metadata.encode())
    records, size_bytes, file_count = map(metadata.total, TOTALS)
    return Change(io.written, name, records, size_bytes, file_count, raw_rows(metadata, io))


def _measures(files: Sequence[DataFile]) -> tuple[int, int, int]:
    """Return the total record count, size in bytes and file count."""
    records = sum(file.record_count for file in files)
    return records, sum(file.file_size_in_bytes for file in files), len(files)
