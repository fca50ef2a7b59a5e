"""Caches byte ranges of blobs for all readers, and chooses the ranges to read.

If only one partition is being read, the cache reads exactly that partition's batches. But a blob
may hold a small *piece* of each of hundreds of partitions, and a remote store charges for each
request. So when a second partition misses a piece in the same *block* of a blob, the cache reads
the whole block for all partitions. If the first piece has already been requested by then, some
partitions are ahead of the others. The next few misses therefore read their blocks immediately.

A *fresh* blob is a blob that a node has just stored. A fresh blob is cached whole, and a replay of
old records does not evict it. Usually, the node that wrote the blob sends a copy to the other
nodes. If a blob must stay in its zone, the writer only *announces* it to the other zones. In those
zones, the first read of a batch loads the blob, through one node of the zone.

The oldest range is evicted first, even if it was just used. Readers move on, and the ranges that
were read ahead of the readers have not been used yet. This module verifies only fresh blobs,
because a block contains batches whose checksums no reader has looked up.
"""

import asyncio
import sys
from bisect import bisect_left, bisect_right
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext
from operator import attrgetter
from typing import Final, NamedTuple

from tidings.core.entry import InBlob
from tidings.crc import crc32c
from tidings.engine.cache import Cache
from tidings.engine.journal import Missing
from tidings.engine.read.footprint import RANGE_BYTES
from tidings.engine.settings import BLOCK_BYTES_MAX, MIB, Settings
from tidings.errors import TidingsError
from tidings.pacing import slices
from tidings.ports import BlobStore
from tidings.types import TopicPartition

BLOCKS_MIN: Final = 12
"""The block size is chosen so that the cache holds at least about this many blocks."""

PIECES_PER_BLOCK_MIN: Final = 8
"""A piece is shared only if this many pieces of its size fit into a block.

Blocks overlap by the size of the largest shared piece, so no shared piece is cut in two.
"""

BLOCK_READS_MAX: Final = 16
"""The maximum number of concurrent reads of blocks."""

MISSES_MAX: Final = 4096
"""The number of blocks whose first miss is remembered."""

EAGER_BLOCKS: Final = 4
EAGER_BLOCKS_MAX: Final = 32
"""The number of blocks that are read at their first miss, and the limit for that number.

The cache adds `EAGER_BLOCKS` whenever it has to read a piece a second time, as part of a block. The
limit ensures that few blocks are read in vain after partitions stop sharing blocks.
"""

ANNOUNCED_MAX: Final = 1024
ANNOUNCED_CACHES: Final = 4
"""The limits for announced blobs that no reader has asked for yet.

The cache remembers `ANNOUNCED_MAX` blobs, with a total size of `ANNOUNCED_CACHES` times the memory
for fresh blobs. A reader of an older blob is lagging, so it needs no fresh copy.
"""

SLOW_READ_S: Final = 2.0
"""After a read that takes longer than this, the cache allows fewer bytes in flight.

On a slow link, concurrent reads would delay each other until all of them time out.
"""

FLYING_BYTES_MIN: Final = MIB

_start_of = attrgetter("start")
_end_of = attrgetter("end")


class _Pool:
    """A part of the cache whose ranges evict only each other."""

    def __init__(self, size_bytes_max: int) -> None:
        self.size_bytes_max = size_bytes_max
        self.size_bytes = 0
        self.sizes: OrderedDict[BlobRange, int] = OrderedDict()
        """The size of each range, oldest first."""


class _Announcement(NamedTuple):
    size_bytes: int
    checksum: int


class BlobRange:
    """A part of a blob that is read in one call. It may reach beyond the end of the blob."""

    __slots__ = (
        *("announcement", "data", "end", "error", "is_begun", "is_block", "is_verified"),
        *("lock", "name", "pool", "start"),
    )

    def __init__(self, where: InBlob) -> None:
        self.name = where.name
        self.start = where.position
        self.end = where.position + where.size_bytes
        self.is_block = self.is_begun = self.is_verified = False
        self.announcement: _Announcement | None = None
        self.pool: _Pool | None = None
        self.data: bytes | None = None
        self.error: TidingsError | None = None
        self.lock = asyncio.Lock()
        """Held by the task that reads the range. If the task is cancelled, the next task reads."""


class BlobCache:
    """The ranges that a node has cached, or is currently reading."""

    def __init__(self, store: BlobStore, settings: Settings) -> None:
        self._store = store
        self._size_bytes_max = settings.blob_cache_bytes
        self._old = _Pool(settings.blob_cache_bytes)
        self._fresh = _Pool(settings.fresh_blob_bytes)
        self._announced = _Pool(ANNOUNCED_CACHES * settings.fresh_blob_bytes)
        self.from_zone: Callable[[str, int], Awaitable[bytes | None]] | None = None
        """Returns another node's copy of the announced blob with this name and size, if any."""
        self._block_bytes = 0
        if settings.has_remote_blobs:
            self._block_bytes = min(BLOCK_BYTES_MAX, settings.blob_cache_bytes // BLOCKS_MIN)
        self.recent_block_bytes: int | None = None
        """The size that recent blocks turned out to have. The index lacks the sizes of blobs."""
        # No range of a blob contains another, so they are sorted by both start and end.
        self._by_blob: dict[str, list[BlobRange]] = {}
        self._misses: Cache[tuple[str, int], tuple[TopicPartition, InBlob]] = Cache(MISSES_MAX)
        self._eager_count = 0
        self._flying_bytes = 0
        self._flying_bytes_max = max(self._size_bytes_max, FLYING_BYTES_MIN)
        # Separate, so that new records never wait behind old ones.
        self._live_reads = asyncio.Semaphore(settings.concurrent_reads_max)
        self._old_reads = asyncio.Semaphore(settings.concurrent_reads_max)
        self._block_reads = asyncio.Semaphore(BLOCK_READS_MAX)

    @property
    def size_bytes(self) -> int:
        """The current size of the cache."""
        return self._old.size_bytes + self._fresh.size_bytes

    @property
    def expected_block_bytes(self) -> int:
        """The likely size of the next block."""
        return self.recent_block_bytes or self._block_bytes // 4

    @property
    def shared_bytes_max(self) -> int:
        """The size of the largest piece for which the whole surrounding block may be read.

        The size is 0 if the link to the store is too slow to read whole blocks.
        """
        is_slow = self._flying_bytes_max < self.expected_block_bytes
        return 0 if is_slow else self._block_bytes // PIECES_PER_BLOCK_MIN

    @property
    def spare_link_bytes(self) -> int:
        """How many more bytes may be in flight without making the reads slow."""
        return self._flying_bytes_max - self._flying_bytes

    def find(self, where: InBlob) -> BlobRange | None:
        """Return a range that contains a location. The range may not have been read yet."""
        ranges = self._by_blob.get(where.name)
        if ranges and (count := bisect_right(ranges, where.position, key=_start_of)):
            found = ranges[count - 1]
            return found if where.position + where.size_bytes <= found.end else None
        return None

    def block_of(self, piece: InBlob) -> tuple[str, int]:
        """Identify the block in which a piece begins."""
        return piece.name, piece.position // (self._block_bytes or BLOCK_BYTES_MAX)

    def is_fresh(self, where: InBlob) -> bool:
        """Whether a location is in a recently stored blob, even if that blob is not read yet."""
        found = self.find(where)
        return found is not None and found.pool is not self._old

    def hold(self, name: str, data: bytes) -> None:
        """Cache a blob that was just stored, unless it is too large."""
        if len(data) <= self._fresh.size_bytes_max:
            blob = BlobRange(_whole(name))
            blob.data, blob.is_verified = data, True
            self._insert(blob, self._fresh, len(data))

    def announce(self, name: str, size_bytes: int, checksum: int) -> None:
        """Note a blob that was just stored, so that it is read as a whole."""
        if 0 < size_bytes <= self._fresh.size_bytes_max and not self.find(_whole(name)):
            blob, pool = BlobRange(_whole(name)), self._announced
            blob.announcement = _Announcement(size_bytes, checksum)
            self._insert(blob, pool, max(size_bytes, pool.size_bytes_max // ANNOUNCED_MAX))

    async def load_fresh(self, name: str) -> bytes | None:
        """Return a fresh blob without asking another node, or None if that is impossible."""
        if (blob := self.find(_whole(name))) is None:
            return None
        await self._read_once(blob, is_live=True, may_ask=False)
        return blob.data if blob.is_verified else None

    def add(
        self, piece: InBlob, sharer: TopicPartition | None, *, is_scattered: bool = False
    ) -> BlobRange:
        """Return a range that contains a piece, and add the range to the cache if it is new.

        `sharer` is the partition of the piece. If `sharer` is given, the range may be a whole
        block. `is_scattered` means that the partition needs several other pieces of the same block.
        """
        if found := self.find(piece):
            return found
        if sharer is not None:
            if is_scattered:
                return self._add_block(piece)
            key = self.block_of(piece)
            miss = self._misses.get(key)
            if miss is not None and miss[0] != sharer:
                self._misses.drop(key)
                if (first := self.find(miss[1])) and first.is_begun:
                    self._eager_count = min(self._eager_count + EAGER_BLOCKS, EAGER_BLOCKS_MAX)
                return self._add_block(miss[1])
            if self._eager_count:
                self._eager_count -= 1
                return self._add_block(piece)
            self._misses.put(key, (sharer, piece), 1)
        return self._insert(BlobRange(piece), self._old, piece.size_bytes)

    def _add_block(self, first_piece: InBlob) -> BlobRange:
        start = first_piece.position - first_piece.position % self._block_bytes
        end = start + self._block_bytes + self._block_bytes // PIECES_PER_BLOCK_MIN
        # Widening the first piece's range saves its request.
        block = self.find(first_piece)
        if block is None or block.is_begun or block.start < start or block.end > end:
            block = BlobRange(first_piece)
        self.drop(block)
        block.start, block.end, block.is_block = start, end, True
        # A guess of its size could evict blocks that are still being read, which frees nothing.
        return self._insert(block, self._old, 0)

    def _insert(self, new: BlobRange, pool: _Pool, size_bytes: int) -> BlobRange:
        ranges = self._by_blob.get(new.name, [])
        first = bisect_left(ranges, new.start, key=_start_of)
        for contained in ranges[first : bisect_right(ranges, new.end, key=_end_of)]:
            self.drop(contained)
        self._by_blob.setdefault(new.name, []).insert(first, new)
        self._resize(new, pool, size_bytes)
        return new

    def _expected_bytes(self, wanted: BlobRange) -> int:
        return self.expected_block_bytes if wanted.is_block else wanted.end - wanted.start

    def _resize(self, cached: BlobRange, pool: _Pool, size_bytes: int) -> None:
        if cached.pool is not None and cached.pool is not pool:
            cached.pool.size_bytes -= cached.pool.sizes.pop(cached)
        pool.size_bytes += RANGE_BYTES + size_bytes - pool.sizes.get(cached, 0)
        cached.pool, pool.sizes[cached] = pool, RANGE_BYTES + size_bytes
        while pool.size_bytes > pool.size_bytes_max and len(pool.sizes) > 1:
            self.drop(next(iter(pool.sizes)))

    def drop(self, cached: BlobRange) -> None:
        """Remove a range from the cache. Readers that already hold the range can still use it."""
        if cached.pool is not None:
            cached.pool.size_bytes -= cached.pool.sizes.pop(cached)
            cached.pool = None
            ranges = self._by_blob[cached.name]
            del ranges[bisect_left(ranges, cached.start, key=_start_of)]
            if not ranges:
                del self._by_blob[cached.name]

    async def read(self, ranges: Sequence[BlobRange], *, is_live: bool = False) -> None:
        """Wait until each range has its data or an error. Set `is_live` for new records."""
        unread = [wanted for wanted in ranges if wanted.data is None]
        unclaimed = [wanted for wanted in unread if not wanted.lock.locked()]
        pieces = [wanted for wanted in unclaimed if not (wanted.is_block or wanted.announcement)]
        size_bytes = sum([piece.end - piece.start for piece in pieces])
        self._flying_bytes += size_bytes
        try:
            if unclaimed and len(unread) > 1:
                async with asyncio.TaskGroup() as tasks:
                    async for some in slices(unclaimed):
                        for wanted in some:
                            tasks.create_task(self._read_once(wanted, is_live=is_live))
            for wanted in unread:
                if wanted.data is None:
                    await self._read_once(wanted, is_live=is_live)
        finally:
            self._flying_bytes -= size_bytes

    async def _read_once(self, wanted: BlobRange, *, is_live: bool, may_ask: bool = True) -> None:
        async with wanted.lock:
            if wanted.data is not None or wanted.error is not None:
                return
            wanted.is_begun = True
            try:
                if wanted.announcement:
                    await self._get_announced(wanted, wanted.announcement, may_ask=may_ask)
                else:
                    await self._get(wanted, is_live=is_live)
            except TidingsError as error:
                wanted.error = error
        self._settle(wanted)

    def _settle(self, read: BlobRange) -> None:
        if read.data is None:
            read.error = read.error or Missing(
                f"the journal refers to blob {read.name}, which is missing from the blob store"
            )
            self.drop(read)
            return
        if read.is_block:
            self.recent_block_bytes = max(len(read.data), 7 * (self.recent_block_bytes or 0) // 8)
        if read.pool is not None:
            self._resize(read, self._fresh if read.announcement else self._old, len(read.data))

    async def _get_announced(
        self, blob: BlobRange, announcement: _Announcement, *, may_ask: bool
    ) -> None:
        data = None
        if may_ask and self.from_zone is not None:
            data = await self.from_zone(blob.name, announcement.size_bytes)
        blob.data = data = data or await self._store.get(blob.name)
        # Otherwise each batch is verified, because most may be intact.
        blob.is_verified = data is not None and (len(data), crc32c(data)) == announcement

    async def _get(self, wanted: BlobRange, *, is_live: bool) -> None:
        size_bytes, loop = wanted.end - wanted.start, asyncio.get_running_loop()
        async with (
            self._block_reads if wanted.is_block and not is_live else nullcontext(),
            self._live_reads if is_live else self._old_reads,
        ):
            begun_s = loop.time()
            try:
                wanted.data = await self._store.get_range(wanted.name, wanted.start, size_bytes)
            finally:
                self._note_duration(wanted, loop.time() - begun_s)

    def _note_duration(self, read: BlobRange, duration_s: float) -> None:
        if duration_s < SLOW_READ_S:
            limit = min(self._flying_bytes_max + self._expected_bytes(read), self._size_bytes_max)
        else:
            limit = min(self._flying_bytes_max, max(self._flying_bytes, read.end - read.start)) // 2
        self._flying_bytes_max = max(limit, FLYING_BYTES_MIN)


def _whole(name: str) -> InBlob:
    """Return a location that covers a whole blob, whatever the size of the blob is."""
    return InBlob(name, 0, sys.maxsize)
