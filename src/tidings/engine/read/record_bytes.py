"""Reads the bytes of record batches, from memory or from the stores.

Batches that are adjacent in a blob form a *piece*, which is read in a single call. Each batch is
verified before it is returned, because a store may check only whole blobs, or may hold other bytes
under the same name.

Partitions can share a block only if they all need the block while it is in the cache. So no
partition may read beyond its *window*. The windows keep the partitions of a replay close together,
because a partition that falls behind finds its batches in memory and catches up.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import groupby
from typing import Final

from tidings.core.entry import NO_CHECKSUM, Append, EndTransaction, Entry, InBlob, Inline
from tidings.core.pages import IndexEntry, InEntry
from tidings.crc import crc32c
from tidings.engine.journal import Journal
from tidings.engine.read.blob_cache import BlobCache, BlobRange
from tidings.engine.settings import MIB, Settings
from tidings.errors import Corrupt, TidingsError
from tidings.pacing import slices
from tidings.types import TopicPartition

ACTIVE_S: Final = 2.0
"""How long a partition counts as being read after a fetch of old records."""

MANY_PARTITIONS: Final = 16
USED_SHARE_MIN: Final = 0.25
"""With fewer than `MANY_PARTITIONS`, a block is shared only if this fraction of it is needed."""

SCATTERED_PIECES: Final = 4
"""A partition with about this many pieces in a block reads the whole block at once."""

BLOCK_WINDOWS: Final = 3
"""The read-ahead memory holds this many windows of blocks: behind, at and ahead of the readers."""

WINDOW_BLOCKS_MAX: Final = 32
WINDOW_PIECES_MAX: Final = 128
"""The maximum numbers of blocks and of pieces in a window, if the store is remote."""

PIECE_BYTES_MAX: Final = 8 * MIB
LOCAL_PIECE_BYTES_MAX: Final = MIB
"""The maximum size of a piece with several batches, in a remote and in a local store."""

READS_PER_TURN: Final = 8
"""The number of reads of old records that may begin in one iteration of the event loop."""

IsIntact = Callable[[bytes | memoryview], bool]
"""Verifies a batch by the checksum inside it."""

_Source = bytes | BlobRange
"""A batch, or a range that contains it."""


class RecordBytes:
    """Reads the bytes of batches."""

    def __init__(
        self,
        journal: Journal,
        cache: BlobCache,
        *,
        settings: Settings,
        is_intact: IsIntact | None = None,
    ) -> None:
        self._journal = journal
        self._cache = cache
        self._settings = settings
        self._entry_reads = asyncio.Semaphore(settings.concurrent_reads_max)
        self._turns = asyncio.Semaphore(READS_PER_TURN)
        self._is_intact = is_intact
        # The loop time of each partition's latest fetch of old records, oldest first.
        self._active: OrderedDict[TopicPartition, float] = OrderedDict()
        # Those of them whose latest fetch reached the log end.
        self._finished: set[TopicPartition] = set()

    # Windows ------------------------------------------------------------------------------------

    def note_reader(self, name: TopicPartition) -> None:
        """Count a partition as active. Active partitions divide the memory, and share blocks."""
        active, now_s = self._active, asyncio.get_running_loop().time()
        while active and next(iter(active.values())) < now_s - ACTIVE_S:
            self._finished.discard(active.popitem(last=False)[0])
        if not active:
            self._cache.recent_block_bytes = None
        active[name] = now_s
        active.move_to_end(name)
        self._finished.discard(name)

    def note_end(self, name: TopicPartition) -> None:
        """Give a caught-up partition's share of memory to the partitions that still lag."""
        if name in self._active:
            self._finished.add(name)

    async def take_turn(self) -> None:
        """Let other tasks run.

        If many reads begin at the same time, one of them continues in each event loop iteration.
        """
        async with self._turns:
            await asyncio.sleep(0)

    @property
    def share_bytes(self) -> int:
        """The read-ahead memory of each partition."""
        return self._settings.read_ahead_bytes // max(1, len(self._active) - len(self._finished))

    @property
    def _block_bytes(self) -> int:
        """The part of the read-ahead memory that a block in a window stands for."""
        return max(
            BLOCK_WINDOWS * self._cache.expected_block_bytes,
            self._settings.read_ahead_bytes // WINDOW_BLOCKS_MAX,
        )

    @property
    def window_blocks(self) -> int:
        """The number of blocks in a window."""
        return max(1, self._settings.read_ahead_bytes // max(1, self._block_bytes))

    def window(
        self, index: list[IndexEntry], horizon_ms: float, *, is_ahead: bool = False
    ) -> list[IndexEntry]:
        """Return the leading index entries whose batches fit into the memory for reads.

        The result is empty only if the read `is_ahead` of any fetch, or would have to load a block
        beyond the horizon.
        """
        cache, memory_bytes = self._cache, self._settings.read_ahead_bytes
        block_bytes = self._block_bytes
        if is_ahead:
            index = self._affordable(index)
        room_bytes = memory_bytes
        previous = None
        for piece, positions, shared_bytes in self._shared_pieces(index, range(len(index))):
            if not shared_bytes:
                room_bytes -= memory_bytes // WINDOW_PIECES_MAX
            elif previous != (block := cache.block_of(piece)):
                if index[positions[0]].appended_ms > horizon_ms and not cache.find(piece):
                    return index[: positions[0]]
                room_bytes -= max(block_bytes, BLOCK_WINDOWS * shared_bytes * len(self._active))
                previous = block
            if room_bytes < 0 and (positions[0] or is_ahead):
                return index[: max(positions[0], 0 if is_ahead else len(self._in_memory(index)))]
        return index

    def _affordable(self, index: list[IndexEntry]) -> list[IndexEntry]:
        """Return the leading index entries whose batches can be read ahead now.

        The uncached batches must fit into the spare capacity of the link to the store, and into the
        partition's share of the cache.
        """
        room_bytes = min(self._cache.spare_link_bytes, self.share_bytes)
        for count, entry in enumerate(index):
            if isinstance(entry.where, InBlob) and self._cache.find(entry.where) is None:
                room_bytes -= entry.where.size_bytes
                if room_bytes < 0:
                    return index[:count]
        return index

    def _shared_pieces(
        self, index: Sequence[IndexEntry], positions: Iterable[int]
    ) -> Iterator[tuple[InBlob, list[int], int]]:
        """Like `_pieces`, but also yield the total size of the partition's pieces in each block.

        The total is 0 if the piece should be read alone, rather than with its block. A partition
        has several pieces in a block if the blob is not sorted by partition. Version 0.2.0 often
        wrote unsorted blobs.
        """
        cache, count = self._cache, len(self._active)
        piece_bytes_max = cache.shared_bytes_max if count > 1 else 0
        used_bytes_min = USED_SHARE_MIN * (cache.recent_block_bytes or 0)
        for _, group in groupby(self._pieces(index, positions), lambda one: cache.block_of(one[0])):
            pieces = list(group)
            size_bytes = sum([piece.size_bytes for piece, _ in pieces])
            is_used = count >= MANY_PARTITIONS or count * size_bytes >= used_bytes_min
            for piece, members in pieces:
                is_shared = is_used and 0 < piece.size_bytes <= piece_bytes_max
                yield piece, members, size_bytes if is_shared else 0

    # Reading ------------------------------------------------------------------------------------

    def held(self, index: Sequence[IndexEntry], count_min: int) -> list[bytes] | None:
        """Return the leading batches that are in memory; None if fewer than `count_min` are."""
        if len(index) == 1 and type(source := self._source_of(index[0].where)) is bytes:
            # The common case for consumers that keep up.
            return [source]
        sources = self._in_memory(index)
        if len(sources) < count_min:
            return None
        try:
            return self._cut_all(zip(index, sources, strict=False))
        except Corrupt:
            return None

    async def load(
        self, index: Sequence[IndexEntry], sharer: TopicPartition | None, *, is_live: bool
    ) -> list[bytes]:
        """Return the bytes of batches, in order.

        Args:
            index: The batches.
            sharer: Their partition, if they are within its window. They may then share blocks.
            is_live: Whether they are new, and must not wait behind old ones.

        Raises:
            Missing: A batch is not at its indexed location.
            Unavailable: A store did not respond.
            Corrupt: Stored data is damaged.
        """
        return await self._load_from(index, self._sources_of(index, sharer), is_live=is_live)

    async def load_uncached(self, index: Sequence[IndexEntry]) -> list[bytes]:
        """Like `load`, but add nothing to the cache, and read only the requested batches.

        A fresh blob is an exception, and is read as a whole.
        """
        sources: list[_Source | None] = [None] * len(index)
        in_blobs = sorted(
            (entry.where.name, entry.where.position, position)
            for position, entry in enumerate(index)
            if isinstance(entry.where, InBlob)
        )
        for piece, positions in self._pieces(index, [position for _, _, position in in_blobs]):
            source = self._cache.find(piece)
            if source is None or not source.is_verified:
                source = BlobRange(piece)
            for position in positions:
                sources[position] = source
        return await self._load_from(index, sources, is_live=False)

    async def preload(self, name: TopicPartition, index: Sequence[IndexEntry]) -> None:
        """Read the batches of a window into the cache, and ignore errors."""
        ranges = _ranges_among(self._sources_of(index, name))
        await self._cache.read([wanted for wanted in ranges if not wanted.lock.locked()])

    def _source_of(self, where: InEntry | InBlob) -> _Source | None:
        if isinstance(where, InBlob):
            return self._cache.find(where)
        cached = self._journal.entries.get(where.slot)
        return inline_data(cached[1], where) if cached else None

    def _in_memory(self, index: Sequence[IndexEntry]) -> list[_Source]:
        """Return the sources of the leading batches that are in memory."""
        sources: list[_Source] = []
        slot, cached = -1, None
        for entry in index:
            where = entry.where
            if isinstance(where, InEntry):
                if where.slot != slot:
                    slot, cached = where.slot, self._journal.entries.get(where.slot)
                if cached is None:
                    break
                sources.append(inline_data(cached[1], where))
            elif (found := self._cache.find(where)) and found.data is not None:
                sources.append(found)
            else:
                break
        return sources

    def _sources_of(
        self, index: Sequence[IndexEntry], sharer: TopicPartition | None
    ) -> list[_Source | None]:
        """Return the source of each batch, and add the missing blob ranges to the cache.

        The source is None for a batch in a journal entry that is not cached.
        """
        sources = [self._source_of(entry.where) for entry in index]
        missing = [position for position, source in enumerate(sources) if source is None]
        for piece, positions, shared_bytes in self._shared_pieces(index, missing):
            is_scattered = shared_bytes >= SCATTERED_PIECES * piece.size_bytes
            source = self._cache.add(
                piece, sharer if shared_bytes else None, is_scattered=is_scattered
            )
            for position in positions:
                sources[position] = source
        return sources

    def _pieces(
        self, index: Sequence[IndexEntry], positions: Iterable[int]
    ) -> Iterator[tuple[InBlob, list[int]]]:
        """Group the index entries at `positions` into pieces of adjacent bytes in a blob.

        Yield each piece together with the positions of its entries.
        """
        bytes_max = PIECE_BYTES_MAX if self._settings.has_remote_blobs else LOCAL_PIECE_BYTES_MAX
        name, start, end, members = "", 0, 0, list[int]()
        for position in positions:
            where = index[position].where
            if not isinstance(where, InBlob):
                continue
            is_adjacent = where.position == end and where.name == name
            if not is_adjacent or end + where.size_bytes - start > bytes_max:
                if members:
                    yield InBlob(name, start, end - start), members
                name, start, members = where.name, where.position, []
            end = where.position + where.size_bytes
            members.append(position)
        if members:
            yield InBlob(name, start, end - start), members

    async def _load_from(
        self, index: Sequence[IndexEntry], sources: list[_Source | None], *, is_live: bool
    ) -> list[bytes]:
        await self._cache.read(_ranges_among(sources), is_live=is_live)
        if None in sources:
            await self._load_inline(index, sources)
        batches: list[bytes] = []
        async for chunk in slices(zip(index, sources, strict=True)):
            batches += self._cut_all(chunk)
        return batches

    async def _load_inline(
        self, index: Sequence[IndexEntry], sources: list[_Source | None]
    ) -> None:
        """Fill in the batches whose entries must be read from the order store."""
        failures: list[TidingsError] = []

        async def load(position: int, where: InEntry) -> None:
            try:
                async with self._entry_reads:
                    _, entry = await self._journal.entries.fetch(where.slot)
                sources[position] = inline_data(entry, where)
            except TidingsError as error:
                failures.append(error)

        async with asyncio.TaskGroup() as tasks:
            for position, source in enumerate(sources):
                if source is None and isinstance(where := index[position].where, InEntry):
                    tasks.create_task(load(position, where))
        if failures:
            raise failures[0]

    def _cut_all(self, pairs: Iterable[tuple[IndexEntry, _Source | None]]) -> list[bytes]:
        return [one if type(one) is bytes else self._cut(entry, one) for entry, one in pairs]

    def _cut(self, entry: IndexEntry, source: _Source | None) -> bytes:
        """Extract a batch from a source that has been read, and verify the batch."""
        assert source is not None
        if not isinstance(source, BlobRange):
            return source
        if source.error is not None:
            raise source.error
        where = entry.where
        assert isinstance(where, InBlob)
        assert source.data is not None
        start = where.position - source.start
        data = source.data[start : start + where.size_bytes]
        if source.is_verified and len(data) == where.size_bytes:
            return data
        try:
            verify_batches(data, (where,), self._is_intact)
        except Corrupt:
            self._cache.drop(source)
            raise
        return data


def _ranges_among(sources: Iterable[_Source | None]) -> list[BlobRange]:
    return list({source: None for source in sources if isinstance(source, BlobRange)})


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
