"""Reads and writes the manifests and the manifest list of a snapshot."""

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from pyiceberg.manifest import (
    DataFile,
    ManifestEntry,
    ManifestEntryStatus,
    ManifestFile,
    read_manifest_list,
    write_manifest,
    write_manifest_list,
)
from pyiceberg.partitioning import UNPARTITIONED_PARTITION_SPEC
from pyiceberg.schema import Schema

from tidings.services.iceberg.worker.metadata import Metadata
from tidings.services.iceberg.worker.table_io import TableIO

_FORMAT: Final = 2
_COMPRESSION: Final = "deflate"


def manifests_of(metadata: Metadata, io: TableIO) -> list[ManifestFile]:
    """Return the manifests of the current snapshot."""
    snapshot = metadata.snapshot
    if snapshot is None:
        return []
    return list(read_manifest_list(io.new_input(snapshot["manifest-list"])))


def entries_of(manifest: ManifestFile, io: TableIO) -> list[ManifestEntry]:
    """Return a manifest's entries, excluding deleted files."""
    return manifest.fetch_manifest_entry(io)


def added(files: Sequence[DataFile], snapshot_id: int, schema: Schema, io: TableIO) -> ManifestFile:
    """Write a manifest of new files."""
    entries = [
        ManifestEntry.from_args(
            status=ManifestEntryStatus.ADDED,
            snapshot_id=snapshot_id,
            sequence_number=None,
            file_sequence_number=None,
            data_file=file,
        )
        for file in files
    ]
    return _write(entries, snapshot_id, schema, io)


def without(
    manifests: Sequence[ManifestFile],
    is_removed: Callable[[DataFile], bool],
    snapshot_id: int,
    schema: Schema,
    io: TableIO,
) -> tuple[list[ManifestFile], list[DataFile]]:
    """Mark the selected files as deleted. Return the new manifests and the removed files."""
    kept: list[ManifestFile] = []
    stay: list[ManifestEntry] = []
    deleted: list[ManifestEntry] = []
    for manifest in manifests:
        entries = entries_of(manifest, io)
        removed = [entry for entry in entries if is_removed(entry.data_file)]
        if not removed and len(entries) >= ENTRIES_MIN:
            kept.append(manifest)
            continue
        deleted += [_as(ManifestEntryStatus.DELETED, entry, snapshot_id) for entry in removed]
        stay += [
            _as(ManifestEntryStatus.EXISTING, entry, entry.snapshot_id)
            for entry in entries
            if not is_removed(entry.data_file)
        ]
    if stay or deleted:
        kept.append(_write([*stay, *deleted], snapshot_id, schema, io))
    return kept, [entry.data_file for entry in deleted]


ENTRIES_MIN = 100
"""Manifests with fewer entries than this are merged whenever files are removed."""


def _as(
    status: ManifestEntryStatus, entry: ManifestEntry, snapshot_id: int | None
) -> ManifestEntry:
    return ManifestEntry.from_args(
        status=status,
        snapshot_id=snapshot_id,
        sequence_number=entry.sequence_number,
        file_sequence_number=entry.file_sequence_number,
        data_file=entry.data_file,
    )


def _write(
    entries: Sequence[ManifestEntry], snapshot_id: int, schema: Schema, io: TableIO
) -> ManifestFile:
    spec = UNPARTITIONED_PARTITION_SPEC
    output = io.next_output()
    with write_manifest(_FORMAT, spec, schema, output, snapshot_id, _COMPRESSION) as writer:
        for entry in entries:
            writer.add_entry(entry)
    return writer.to_manifest_file()


def write_list(
    manifests: Sequence[ManifestFile], snapshot_id: int, metadata: Metadata, io: TableIO
) -> str:
    """Write a new snapshot's manifest list, and return its address."""
    before = metadata.snapshot
    parent_id = before["snapshot-id"] if before else None
    output = io.next_output()
    sequence = metadata.next_sequence
    with write_manifest_list(
        _FORMAT, output, snapshot_id, parent_id, sequence, _COMPRESSION
    ) as writer:
        writer.add_manifests(list(manifests))
    return output.location


def files_of(metadata: Metadata, io: TableIO) -> Iterator[str]:
    """Yield the addresses of all files that the table's snapshots reference."""
    seen: dict[str, None] = {}
    for address in metadata.manifest_lists:
        yield address
        for manifest in read_manifest_list(io.new_input(address)):
            if manifest.manifest_path in seen:
                continue
            seen[manifest.manifest_path] = None
            yield manifest.manifest_path
            for entry in entries_of(manifest, io):
                yield entry.data_file.file_path
