"""Reads the bytes of record batches, from memory or from the stores.

Batches that are adjacent in a blob are read in a single call.
"""

import asyncio
from collections.abc import Sequence
from itertools import accumulate

from tidings.core.entry import Append, EndTransaction, Entry, InBlob, Inline
from tidings.core.pages import IndexEntry, InEntry
from tidings.engine.journal import Journal, Missing
from tidings.engine.read.cache import LoadingCache
from tidings.engine.read.footprint import bytes_footprint
from tidings.engine.read.fresh_blobs import FreshBlobs
from tidings.engine.settings import Settings
from tidings.errors import Corrupt, TidingsError
from tidings.ports import BlobStore

Piece = tuple[InEntry | InBlob, list[int]]
"""A byte range that is read in one call, and the sizes of its batches."""


class RecordBytes:
    """Reads and caches the bytes of batches."""

    def __init__(
        self,
        journal: Journal,
        blobs: BlobStore,
        fresh: FreshBlobs,
        *,
        settings: Settings,
        reads: asyncio.Semaphore,
    ) -> None:
        self._journal = journal
        self._blobs = blobs
        self._fresh = fresh
        self._reads = reads
        # Cached byte ranges of blobs, keyed by the range that was read.
        self._parts = LoadingCache(self._load_part, settings.blob_cache_bytes)

    @property
    def size_bytes(self) -> int:
        """The current size of the cache."""
        return self._parts.size

    async def load(self, index: Sequence[IndexEntry]) -> list[bytes]:
        """Return the bytes of batches, in order.

        Raises:
            Missing: A batch is not at its indexed location.
            Unavailable: A store did not respond.
            Corrupt: Stored data is damaged.
        """
        batches = self.held(index)
        if batches is None:
            pieces = _pieces(index)
            batches = _cut(pieces, await self._load_all(pieces))
        return batches

    def held(self, index: Sequence[IndexEntry]) -> list[bytes] | None:
        """Like `load`, but return None unless all batches are in memory."""
        if len(index) == 1:
            data = self._held(index[0].where)
            return None if data is None else [data]
        pieces = _pieces(index)
        held: list[bytes] = []
        for where, _ in pieces:
            data = self._held(where)
            if data is None:
                return None
            held.append(data)
        return _cut(pieces, held)

    def _held(self, where: InEntry | InBlob) -> bytes | None:
        """Return the bytes of a `Piece` if they are in memory."""
        if isinstance(where, InBlob):
            return self._fresh.part(where) or self._parts.get(where)
        cached = self._journal.entries.get(where.slot)
        return inline_data(cached[1], where) if cached else None

    async def _load_all(self, pieces: list[Piece]) -> list[bytes]:
        """Return the bytes of each `Piece`, loading uncached pieces concurrently."""
        loaded = [b""] * len(pieces)
        failures: list[TidingsError] = []

        async def load(position: int) -> None:
            try:
                async with self._reads:
                    loaded[position] = await self._fetch(pieces[position][0])
            except TidingsError as error:
                failures.append(error)

        if len(pieces) == 1:
            await load(0)
        else:
            async with asyncio.TaskGroup() as tasks:
                for position in range(len(pieces)):
                    tasks.create_task(load(position))
        if failures:
            raise failures[0]
        return loaded

    async def _fetch(self, where: InEntry | InBlob) -> bytes:
        if isinstance(where, InBlob):
            return await self._parts.fetch(where)
        _, entry = await self._journal.entries.fetch(where.slot)
        return inline_data(entry, where)

    async def _load_part(self, part: InBlob) -> tuple[bytes, int]:
        data = await self._blobs.get_range(part.name, part.position, part.size_bytes)
        if data is None:
            raise Missing(
                f"the journal refers to blob {part.name}, which is missing from the blob store"
            )
        if len(data) != part.size_bytes:
            raise Corrupt(f"blob {part.name} is too short for {part}")
        return data, bytes_footprint(data)


def _cut(pieces: Sequence[Piece], read: Sequence[bytes]) -> list[bytes]:
    """Split the loaded pieces into batches."""
    batches: list[bytes] = []
    for (_, sizes), data in zip(pieces, read, strict=True):
        if len(sizes) == 1:
            batches.append(data)
        else:
            ends = accumulate(sizes)
            batches += [data[end - size : end] for end, size in zip(ends, sizes, strict=True)]
    return batches


def _pieces(index: Sequence[IndexEntry]) -> list[Piece]:
    """Merge batches that are adjacent in a blob into a single byte range."""
    pieces: list[Piece] = []
    for where in (entry.where for entry in index):
        last = pieces[-1][0] if pieces else None
        if (
            isinstance(where, InBlob)
            and isinstance(last, InBlob)
            and where.name == last.name
            and where.position == last.position + last.size_bytes
        ):
            joined = InBlob(last.name, last.position, last.size_bytes + where.size_bytes)
            pieces[-1][1].append(where.size_bytes)
            pieces[-1] = (joined, pieces[-1][1])
        else:
            pieces.append((where, [where.size_bytes]))
    return pieces


def inline_data(entry: Entry, location: InEntry) -> bytes:
    """Return the record bytes stored inline at `location`; raise `Corrupt` if there are none."""
    operation = entry.submissions[location.submission].operations[location.operation]
    # This runs for every batch, and a `match` statement is several times slower.
    if isinstance(operation, Append) and isinstance(operation.payload, Inline):
        return operation.payload.data
    if isinstance(operation, EndTransaction):
        return operation.marker.data
    raise Corrupt(
        f"the index locates inline records at {location}, but that operation is {operation}"
    )
