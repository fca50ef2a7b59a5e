"""The port for a table's file formats: data files, manifests and metadata."""

from collections.abc import Mapping, Sequence
from typing import Protocol

import msgspec

from tidings.data.columns.type_order import Needs


class RebuildRefused(Exception):
    """A table lacks the bytes that its settings would need. The message says what to do."""


class TopicInfo(msgspec.Struct, frozen=True, array_like=True):
    """Describes the topic that a table is built from."""

    name: str
    topic_id: bytes
    hints: str = ""
    """The topic's `table.types` config."""
    formats: str = ""
    """The topic's `record.formats` config."""


class StoredBatch(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A record batch as the log stores it."""

    partition: int
    first_offset: int
    """Records before this offset are skipped."""
    base_offset: int
    last_offset: int
    data: bytes


class Names(msgspec.Struct, frozen=True, array_like=True):
    """Names for new files: the origin followed by `first`, `first + 1` and so on."""

    origin: str
    first: int


class Change(msgspec.Struct, frozen=True, array_like=True):
    """A new table state, which takes effect once the table document references it."""

    files: dict[str, bytes]
    """The new files by name, including the metadata file."""
    metadata: str
    records: int
    size_bytes: int
    file_count: int
    """The number of data files in the new snapshot."""
    raw_rows: int = 0
    """See `TableFormat.raw_rows`."""


class Addition(Protocol):
    """A pending append: the rows to be added to a table in one commit."""

    async def add(self, batches: Sequence[StoredBatch]) -> int:
        """Add records, and return the number of batches accepted.

        If fewer batches are accepted than were given, the pending append is full.
        """

    async def close(self, names: Names) -> Mapping[str, bytes]:
        """Write all rows to data files, and return the files by name."""

    async def narrow_fields(self) -> Mapping[str, Needs]:
        """Return the stored fields that should widen before these rows are added, after `close`."""

    async def onto(self, base: bytes | None, names: Names, offsets: Sequence[int]) -> Change | None:
        """Return the change that appends these rows to the table metadata `base`.

        `base` is None for a new table. Returns None if the table was rebuilt in the meantime. The
        offsets are recorded in the snapshot for information only.
        """


class Merger(Protocol):
    """A merge of a table's small data files into larger ones."""

    files: Mapping[str, bytes]
    """The new data files, by name."""

    async def onto(self, base: bytes, names: Names) -> Change | None:
        """Return the change that swaps in the new files, or None if an old file is gone."""


class Rebuild(Protocol):
    """A rewrite of all of a table's data files."""

    async def next_file(self, names: Names) -> Mapping[str, bytes]:
        """Rewrite the next data file. Return {name: contents}, or an empty mapping when done.

        Raises:
            RebuildRefused: Another attempt with the same settings would fail too.
        """

    async def onto(self, base: bytes, names: Names) -> Change | None:
        """Return the change that swaps in the new files, or None if the table has changed."""


class Widening(Protocol):
    """A rewrite of a table with wider fields. Other work can be done between its steps."""

    async def step(self, names: Names) -> Mapping[str, bytes] | None:
        """Examine or rewrite one file. Return the new files by name, or None when done.

        Raises:
            RebuildRefused: It would change a stored value.
        """

    async def onto(self, base: bytes, names: Names) -> Change | None:
        """Return the change that swaps in the new files, or None if the table has changed."""


class TableFormat(Protocol):
    """Creates table files. It uses the given names in order, without gaps."""

    async def addition(self, topic: TopicInfo, base: bytes | None) -> Addition:
        """Start adding rows to a table. `base` is its metadata, or None for a new table."""

    async def rebuild(self, topic: TopicInfo, base: bytes) -> Rebuild:
        """Start rewriting a table with the topic's type hints."""

    async def widening(self, topic: TopicInfo, base: bytes, needs: Mapping[str, Needs]) -> Widening:
        """Start widening a table for `Addition.narrow_fields`, and for the values in `raw`."""

    async def raw_rows(self, base: bytes) -> int:
        """Count the rows that did not convert exactly, once for each raw column that they use."""

    async def merge(self, base: bytes, names: Names) -> Merger | None:
        """Merge small files, or return None if there are too few."""

    async def drop(self, base: bytes, names: Names, before_ms: int) -> Change | None:
        """Return a change that drops the files whose records are all older than `before_ms`.

        Returns None if there are no such files.
        """

    async def files_of(self, base: bytes) -> Sequence[str]:
        """Return the names of all files that a table's snapshots reference."""
