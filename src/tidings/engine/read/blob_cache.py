"""Caches byte ranges of blobs for all readers, and chooses the ranges to read.

A lone partition reads exactly its batches. But a blob may hold a small *piece* of each of hundreds
of partitions, and a remote store charges by the request. So when a second partition misses a piece
in the same *block* of a blob, the whole block is read for all of them.

The oldest range is evicted first, even if it was just used: readers move on, and what was read
ahead of them has not been used yet. The bytes are not verified here, because a block has batches
whose checksums nobody has looked up.
"""

import asyncio
from bisect import bisect_left, bisect_right
from collections import OrderedDict
from collections.abc import Sequence
from contextlib import nullcontext
from operator import attrgetter
from typing import Final

from tidings.core.entry import InBlob
from tidings.engine.journal import Missing
from tidings.engine.read.cache import Cache
from tidings.engine.read.footprint import RANGE_BYTES
from tidings.engine.read.fresh_blobs import FreshBlobs
from tidings.engine.settings import MIB, Settings
from tidings.errors import TidingsError
from tidings.pacing import slices
from tidings.ports import BlobStore
from tidings.types import TopicPartition

BLOCK_BYTES_MAX: Final = 4 * MIB

BLOCKS_MIN: Final = 12
"""Blocks are small enough that the cache holds about this many."""

PIECES_PER_BLOCK_MIN: Final = 8
"""Larger pieces are not worth sharing. Blocks overlap by one such piece, so none is cut in two."""

BLOCK_READS_MAX: Final = 16
"""The maximum number of concurrent reads of blocks."""

MISSES_MAX: Final = 4096
"""The number of blocks whose first miss is remembered."""

SLOW_READ_S: Final = 2.0
"""After a read that takes longer, fewer bytes may be in flight. On a slow link they would
delay each other until all time out.
"""

FLYING_BYTES_MIN: Final = MIB

_start_of = attrgetter("start")
_end_of = attrgetter("end")


class BlobRange:
    """A part of a blob that is read in one call. It may reach beyond the end of the blob."""

    __slots__ = ("data", "end", "error", "is_begun", "is_block", "lock", "name", "start")

    def __init__(self, where: InBlob) -> None:
        self.name = where.name
        self.start = where.position
        self.end = where.position + where.size_bytes
        self.is_block = self.is_begun = False
        self.data: bytes | None = None
        self.error: TidingsError | None = None
        self.lock = asyncio.Lock()
        """Held by the task that reads the range. If that is cancelled, the next one takes over."""


class BlobCache:
    """The ranges that a node has read or is reading."""

    def __init__(self, store: BlobStore, fresh: FreshBlobs, settings: Settings) -> None:
        self._store = store
        self._fresh = fresh
        self._size_bytes_max = settings.blob_cache_bytes
        self.size_bytes = 0
        self._block_bytes = 0
        if settings.has_remote_blobs:
            self._block_bytes = min(BLOCK_BYTES_MAX, settings.blob_cache_bytes // BLOCKS_MIN)
        self.recent_block_bytes: int | None = None
        """The size that recent blocks turned out to have. The index has no sizes of blobs."""
        # The size of each range, oldest first.
        self._sizes: OrderedDict[BlobRange, int] = OrderedDict()
        # No range of a blob contains another, so they are sorted by both start and end.
        self._by_blob: dict[str, list[BlobRange]] = {}
        self._misses: Cache[tuple[str, int], tuple[TopicPartition, InBlob]] = Cache(MISSES_MAX)
        self._flying_bytes = 0
        self._flying_bytes_max = max(self._size_bytes_max, FLYING_BYTES_MIN)
        # Separate, so that new records never wait behind old ones.
        self._live_reads = asyncio.Semaphore(settings.concurrent_reads_max)
        self._old_reads = asyncio.Semaphore(settings.concurrent_reads_max)
        self._block_reads = asyncio.Semaphore(BLOCK_READS_MAX)

    @property
    def expected_block_bytes(self) -> int:
        """The likely size of the next block."""
        return self.recent_block_bytes or self._block_bytes // 4

    @property
    def shared_bytes_max(self) -> int:
        """The size of the largest piece that may be read with its block; 0 on a slow link."""
        is_slow = self._flying_bytes_max < self.expected_block_bytes
        return 0 if is_slow else self._block_bytes // PIECES_PER_BLOCK_MIN

    @property
    def spare_link_bytes(self) -> int:
        """How many more bytes the link to the store can carry in good time."""
        return self._flying_bytes_max - self._flying_bytes

    def find(self, where: InBlob) -> BlobRange | None:
        """Return a range that contains a location. It may not have been read yet."""
        ranges = self._by_blob.get(where.name)
        if ranges and (count := bisect_right(ranges, where.position, key=_start_of)):
            found = ranges[count - 1]
            return found if where.position + where.size_bytes <= found.end else None
        return None

    def add(self, piece: InBlob, sharer: TopicPartition | None) -> BlobRange:
        """Return a range for a piece. It may be a block if the piece's partition is given."""
        if found := self.find(piece):
            return found
        if sharer is not None:
            key = piece.name, piece.position // self._block_bytes
            miss = self._misses.get(key)
            if miss is not None and miss[0] != sharer:
                self._misses.drop(key)
                return self._add_block(miss[1])
            self._misses.put(key, (sharer, piece), 1)
        return self._insert(BlobRange(piece))

    def _add_block(self, first_piece: InBlob) -> BlobRange:
        start = first_piece.position - first_piece.position % self._block_bytes
        end = start + self._block_bytes + self._block_bytes // PIECES_PER_BLOCK_MIN
        # Widening the first piece's range saves its request.
        block = self.find(first_piece)
        if block is None or block.is_begun or block.start < start or block.end > end:
            block = BlobRange(first_piece)
        self.drop(block)
        block.start, block.end, block.is_block = start, end, True
        return self._insert(block)

    def _insert(self, new: BlobRange) -> BlobRange:
        ranges = self._by_blob.get(new.name, [])
        first = bisect_left(ranges, new.start, key=_start_of)
        for contained in ranges[first : bisect_right(ranges, new.end, key=_end_of)]:
            self.drop(contained)
        self._by_blob.setdefault(new.name, []).insert(first, new)
        self._resize(new, self._expected_bytes(new))
        return new

    def _expected_bytes(self, wanted: BlobRange) -> int:
        return self.expected_block_bytes if wanted.is_block else wanted.end - wanted.start

    def _resize(self, cached: BlobRange, size_bytes: int) -> None:
        self.size_bytes += RANGE_BYTES + size_bytes - self._sizes.get(cached, 0)
        self._sizes[cached] = RANGE_BYTES + size_bytes
        while self.size_bytes > self._size_bytes_max and len(self._sizes) > 1:
            self.drop(next(iter(self._sizes)))

    def drop(self, cached: BlobRange) -> None:
        """Remove a range, if it is in the cache. Those who have it can still read it."""
        if cached in self._sizes:
            self.size_bytes -= self._sizes.pop(cached)
            ranges = self._by_blob[cached.name]
            del ranges[bisect_left(ranges, cached.start, key=_start_of)]
            if not ranges:
                del self._by_blob[cached.name]

    async def read(self, ranges: Sequence[BlobRange], *, is_live: bool = False) -> None:
        """Wait until each range has its data or an error. `is_live` is for new records."""
        unread = [wanted for wanted in ranges if wanted.data is None]
        unclaimed = [wanted for wanted in unread if not wanted.lock.locked()]
        size_bytes = sum([wanted.end - wanted.start for wanted in unclaimed if not wanted.is_block])
        self._flying_bytes += size_bytes
        try:
            if unclaimed and len(unread) > 1:
                async with asyncio.TaskGroup() as tasks:
                    async for chunk in slices(unclaimed):
                        for wanted in chunk:
                            tasks.create_task(self._read_once(wanted, is_live=is_live))
            for wanted in unread:
                if wanted.data is None:
                    await self._read_once(wanted, is_live=is_live)
        finally:
            self._flying_bytes -= size_bytes

    async def _read_once(self, wanted: BlobRange, *, is_live: bool) -> None:
        async with wanted.lock:
            if wanted.data is not None or wanted.error is not None:
                return
            wanted.is_begun = True
            try:
                wanted.data = data = await self._get(wanted, is_live=is_live)
            except TidingsError as error:
                wanted.error = error
                self.drop(wanted)
                return
        if wanted.is_block:
            self.recent_block_bytes = max(len(data), 7 * (self.recent_block_bytes or 0) // 8)
        if wanted in self._sizes:
            self._resize(wanted, len(data))

    async def _get(self, wanted: BlobRange, *, is_live: bool) -> bytes:
        name, loop = wanted.name, asyncio.get_running_loop()
        if (blob := await self._fresh.load(name)) is not None:
            return blob[wanted.start : wanted.end]
        async with (
            self._block_reads if wanted.is_block and not is_live else nullcontext(),
            self._live_reads if is_live else self._old_reads,
        ):
            begun_s = loop.time()
            try:
                data = await self._store.get_range(name, wanted.start, wanted.end - wanted.start)
            finally:
                self._note_duration(wanted, loop.time() - begun_s)
        if data is None:
            raise Missing(
                f"the journal refers to blob {name}, which is missing from the blob store"
            )
        return data

    def _note_duration(self, read: BlobRange, duration_s: float) -> None:
        if duration_s < SLOW_READ_S:
            limit = min(self._flying_bytes_max + self._expected_bytes(read), self._size_bytes_max)
        else:
            limit = min(self._flying_bytes_max, max(self._flying_bytes, read.end - read.start)) // 2
        self._flying_bytes_max = max(limit, FLYING_BYTES_MIN)
