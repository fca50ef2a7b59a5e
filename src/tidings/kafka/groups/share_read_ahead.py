"""Reads the next jobs of a share partition together, if its members take only a few at a time.

A read costs as much as the rest of a delivery, and far more if it goes to a store. So the reads of
a partition grow while each begins where the previous one has ended.
"""

from bisect import bisect_left
from collections.abc import Sequence
from contextlib import suppress
from operator import attrgetter

import msgspec

from tidings.core.extents import Extent
from tidings.core.partition import Partition
from tidings.engine.cache import Cache
from tidings.engine.read.cursor import Cursor, Position, RecordBatch, size_of_batches
from tidings.errors import TidingsError
from tidings.topics.share_documents import ShareKey
from tidings.types import Offset, TopicPartition

AHEAD_OFFSETS_MAX = 256
AHEAD_BYTES_MAX = 256 * 1024
"""The limits of one partition. A member that takes more offsets than this needs no read-ahead."""

BATCH_BYTES = 250
"""The memory of a batch or of a window, besides the bytes of the records."""

_last_offset_of = attrgetter("last_offset")


class Turn(msgspec.Struct, frozen=True):
    """A partition, and its place in the pass of a request."""

    name: TopicPartition
    cursor: Cursor
    place: int


class Origin(msgspec.Struct, frozen=True):
    """The state of a partition before some of its batches were read."""

    partition: Partition
    """The state has new partitions after the order store has gone back."""
    extents: tuple[Extent, ...]

    def still_has(self, partition: Partition, batch: RecordBatch) -> bool:
        """Whether a read of the partition would still return this batch, and those after it."""
        return self.partition is partition and (
            self.extents is partition.extents or batch.base_offset >= partition.compacted_offset
        )


class _Window(msgspec.Struct):
    origin: Origin
    batches: Sequence[RecordBatch]
    next_offset: int
    """Where the members will read next."""
    offset_count: int
    """How far the partition was to be read ahead."""


class ShareReadAhead:
    """Keeps a window of consecutive batches for each share partition, within a memory limit."""

    def __init__(self, size_bytes_max: int) -> None:
        self._windows: Cache[ShareKey, _Window] = Cache(size_bytes_max)

    def forget(self, key: ShareKey) -> None:
        """Drop the batches of a share partition."""
        self._windows.drop(key)

    def held(
        self, key: ShareKey, partition: Partition, offset: int, offset_count: int
    ) -> Sequence[RecordBatch]:
        """Return the batches of the window from an offset on, up to this many offsets."""
        if not (window := self._windows.get(key)) or not (batches := window.batches):
            return ()
        if offset < batches[0].base_offset or not window.origin.still_has(partition, batches[0]):
            return ()
        first = bisect_left(batches, offset, key=_last_offset_of)
        if first == len(batches):
            return ()
        last_offset = max(offset, batches[first].base_offset) + offset_count - 1
        last = bisect_left(batches, last_offset, first, len(batches) - 1, key=_last_offset_of)
        window.next_offset = max(window.next_offset, batches[last].last_offset + 1)
        return batches[first : last + 1]

    async def follow(self, key: ShareKey, partition: Partition, turn: Turn, read: range) -> None:
        """Note the offsets of a read of new jobs from the log, and read on if that pays."""
        end, count = Offset(read.stop), len(read)
        if count >= AHEAD_OFFSETS_MAX or end >= partition.end_offset:
            return
        window = self._windows.get(key)
        origin = Origin(partition, partition.extents)
        batches: Sequence[RecordBatch] = ()
        if window is not None and read.start <= window.next_offset <= end:
            count = min(2 * max(count, window.offset_count), AHEAD_OFFSETS_MAX)
            position = Position(turn.name, end, AHEAD_BYTES_MAX)
            # The member that needs these batches meets the same error, and reports it.
            with suppress(TidingsError):
                batches = await turn.cursor.read_ahead(position, count)
        size_bytes = size_of_batches(batches) + BATCH_BYTES * (1 + len(batches))
        self._windows.put(key, _Window(origin, batches, end, count), size_bytes)
