"""The port to the file formats of a table: data files, manifests and metadata."""

from collections.abc import Mapping, Sequence
from typing import Protocol

import msgspec


class TopicInfo(msgspec.Struct, frozen=True, array_like=True):
    """The topic of a table."""

    name: str
    topic_id: bytes
    hints: str = ""
    """Its config `table.types`."""


class StoredBatch(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A record batch as the log stores it."""

    partition: int
    first_offset: int
    """Records before this offset are skipped."""
    base_offset: int
    last_offset: int
    data: bytes


class Names(msgspec.Struct, frozen=True, array_like=True):
    """Names for new files: `first`, `first + 1` and so on, after the origin."""

    origin: str
    first: int


class Change(msgspec.Struct, frozen=True, array_like=True):
    """A new state of a table, which takes effect when the table's document names it."""

    files: dict[str, bytes]
    """The new files by name, including the metadata file."""
    metadata: str
    records: int
    size_bytes: int
    file_count: int
    """The number of data files in the new snapshot."""


class Addition(Protocol):
    """Rows to be added to a table."""

    async def add(self, batches: Sequence[StoredBatch]) -> int:
        """Add records; return how many of the batches were taken.

        If these are not all, there is no room for more.
        """

    async def close(self, names: Names) -> Mapping[str, bytes]:
        """Return the data files with all rows, by name."""

    async def onto(self, base: bytes | None, names: Names, offsets: Sequence[int]) -> Change | None:
        """Return a table with these rows and offsets; `base` is its metadata, None for a new one.

        Return None if the table was rebuilt meanwhile. The offsets are only for people who look at
        a snapshot.
        """


class Merger(Protocol):
    """Larger files that replace small ones of a table."""

    files: Mapping[str, bytes]
    """The new data files, by name."""

    async def onto(self, base: bytes, names: Names) -> Change | None:
        """Return a table with the new files; None if it lacks one of the old files."""


class Rebuild(Protocol):
    """New data files for all rows of a table."""

    async def next_file(self, names: Names) -> Mapping[str, bytes]:
        """Rewrite one more data file, and return it by its name. Return nothing at the end."""

    async def onto(self, base: bytes, names: Names) -> Change | None:
        """Return the table with the new files, or None if it has changed meanwhile."""


class TableFormat(Protocol):
    """Creates table files. It uses the given names in order, without gaps."""

    async def addition(self, topic: TopicInfo, base: bytes | None) -> Addition:
        """Begin to add rows to a table with this metadata; None for a new one."""

    async def rebuild(self, topic: TopicInfo, base: bytes) -> Rebuild:
        """Begin to rewrite a table with the topic's type hints."""

    async def merge(self, base: bytes, names: Names) -> Merger | None:
        """Merge small files; None if there are too few."""

    async def drop(self, base: bytes, names: Names, before_ms: int) -> Change | None:
        """Return a table without the files whose records are all older; None if it has none."""

    async def files_of(self, base: bytes) -> Sequence[str]:
        """Return the names of all files that the snapshots of a table need."""
