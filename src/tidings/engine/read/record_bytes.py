"""Reads the bytes of record batches, from memory or from the stores.

Batches that are adjacent in a blob are read in a single call. Each is verified before it is cached
or returned, because a store may check only whole blobs, or hold other bytes under the same name.
"""

import asyncio
from collections.abc import Callable, Sequence

from tidings.core.entry import NO_CHECKSUM, Append, EndTransaction, Entry, InBlob, Inline
from tidings.core.pages import IndexEntry, InEntry
from tidings.crc import crc32c
from tidings.engine.journal import Journal, Missing
from tidings.engine.read.cache import LoadingCache
from tidings.engine.read.footprint import bytes_footprint
from tidings.engine.read.fresh_blobs import FreshBlobs
from tidings.engine.settings import Settings
from tidings.errors import Corrupt, TidingsError
from tidings.pacing import pause_after
from tidings.ports import BlobStore

Piece = tuple[InEntry | InBlob, Sequence[InBlob]]
"""A byte range that is read in one call, and its batches if it is in a blob."""

IsIntact = Callable[[bytes | memoryview], bool]
"""Verifies a batch by the checksum inside it."""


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
        is_intact: IsIntact | None = None,
    ) -> None:
        self._journal = journal
        self._blobs = blobs
        self._fresh = fresh
        self._reads = reads
        # Separate, so that a blob store that hangs does not stop reads from the order store.
        self._entry_reads = asyncio.Semaphore(settings.concurrent_reads_max)
        self._is_intact = is_intact
        # Cached byte ranges of blobs, keyed by the range that was read.
        self._parts: LoadingCache[InBlob, bytes] = LoadingCache(
            self._load_part,
            int((1 - settings.read_ahead_share) * settings.blob_cache_bytes)
            - settings.surplus_bytes,
        )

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
        pieces = _pieces(index)
        read = self._all_held(pieces) or await self._load_all(pieces)
        await pause_after(len(index))
        return _cut(pieces, read)

    def held(self, index: Sequence[IndexEntry]) -> list[bytes] | None:
        """Like `load`, but return None unless all batches are in memory."""
        if len(index) == 1:
            data = self._held(index[0].where)
            return None if data is None else [data]
        pieces = _pieces(index)
        held = self._all_held(pieces)
        return None if held is None else _cut(pieces, held)

    def _all_held(self, pieces: Sequence[Piece]) -> list[bytes] | None:
        held: list[bytes] = []
        for where, _ in pieces:
            data = self._held(where)
            if data is None:
                return None
            held.append(data)
        return held

    def uncached_runs(self, index: Sequence[IndexEntry]) -> list[Sequence[InBlob]]:
        """Return the groups of adjacent batches in blobs that are not in memory."""
        return [run for where, run in _pieces(index) if run and self._held(where) is None]

    async def read_run(self, batches: Sequence[InBlob]) -> list[bytes]:
        """Read adjacent batches in one call, without caching them. For errors, see `load`."""
        part = _joined(batches)
        data, _ = await self._load_part(part, batches)
        return _cut([(part, batches)], [data])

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
            where, batches = pieces[position]
            try:
                async with self._reads if isinstance(where, InBlob) else self._entry_reads:
                    loaded[position] = await self._fetch(where, batches)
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

    async def _fetch(self, where: InEntry | InBlob, batches: Sequence[InBlob]) -> bytes:
        if isinstance(where, InBlob):
            return await self._parts.fetch(where, batches)
        _, entry = await self._journal.entries.fetch(where.slot)
        return inline_data(entry, where)

    async def _load_part(self, part: InBlob, batches: Sequence[InBlob]) -> tuple[bytes, int]:
        if (blob := await self._fresh.load(part.name)) is not None:
            data: bytes | None = blob[part.position : part.position + part.size_bytes]
        else:
            data = await self._blobs.get_range(part.name, part.position, part.size_bytes)
        if data is None:
            raise Missing(
                f"the journal refers to blob {part.name}, which is missing from the blob store"
            )
        verify_batches(data, batches, self._is_intact)
        return data, bytes_footprint(data)


def verify_batches(data: bytes, batches: Sequence[InBlob], is_intact: IsIntact | None) -> None:
    """Verify the bytes that were read for consecutive batches of a blob.

    Raises:
        Corrupt: They differ from the bytes that were stored.
    """
    view, start = memoryview(data), 0
    for batch in batches:
        end = start + batch.size_bytes
        if end > len(data):
            raise Corrupt(f"blob {batch.name} is too short")
        if batch.checksum != NO_CHECKSUM:
            is_valid = crc32c(view[start:end]) == batch.checksum
        else:
            is_valid = is_intact is None or is_intact(view[start:end])
        if not is_valid:
            raise Corrupt(
                f"blob {batch.name} is damaged: bytes {batch.position} to "
                f"{batch.position + batch.size_bytes} fail their checksum"
            )
        start = end


def _cut(pieces: Sequence[Piece], read: Sequence[bytes]) -> list[bytes]:
    """Split the loaded pieces into batches."""
    cut: list[bytes] = []
    for (_, batches), data in zip(pieces, read, strict=True):
        if len(batches) <= 1:
            cut.append(data)
        else:
            base = batches[0].position
            cut += [
                data[(start := batch.position - base) : start + batch.size_bytes]
                for batch in batches
            ]
    return cut


def _pieces(index: Sequence[IndexEntry]) -> list[Piece]:
    """Merge batches that are adjacent in a blob into a single byte range."""
    runs: list[InEntry | list[InBlob]] = []
    run: list[InBlob] = []
    end = 0
    for entry in index:
        where = entry.where
        if isinstance(where, InEntry):
            runs.append(where)
            run = []
            continue
        if run and where.position == end and where.name == run[0].name:
            run.append(where)
        else:
            run = [where]
            runs.append(run)
        end = where.position + where.size_bytes
    return [(run, ()) if isinstance(run, InEntry) else (_joined(run), run) for run in runs]


def _joined(batches: Sequence[InBlob]) -> InBlob:
    first, last = batches[0], batches[-1]
    if first is last:
        return first
    return InBlob(first.name, first.position, last.position + last.size_bytes - first.position)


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
