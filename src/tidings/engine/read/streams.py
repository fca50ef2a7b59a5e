"""Remembers the positions of readers, and the batches that the readers will fetch next.

A *stream* is a series of fetches. Each fetch begins where the previous fetch ended, or at an offset
that the client has announced. A stream keeps the next batches, which are already verified.
"""

import asyncio
from bisect import bisect_left
from collections import OrderedDict
from collections.abc import Callable
from typing import Final

from tidings.core.pages import last_offset_of
from tidings.engine.read.batches import RecordBatch, size_of_batches
from tidings.types import Offset, TopicPartition

PARTITION_STREAMS_MAX: Final = 8
"""The number of streams of one partition, for consumers at different offsets."""

AHEAD_BYTES_PER_ENTRY: Final = 768
"""Streams keep one index entry for this many bytes of read-ahead memory.

The index entries thus add about a third to the read-ahead memory.
"""

STREAM_ENTRIES: Final = 8
"""A stream itself takes about as much memory as this many index entries."""

HEADROOM: Final = 1.25
"""New records may exceed the memory limit by this factor, so a replay cannot keep them out."""

KEPT_S: Final = 10.0
"""How long a stream keeps batches that no fetch has taken."""

EXPIRY_INTERVAL_S: Final = 1.0

IDLE_S: Final = 30.0
"""The time after which an idle stream is forgotten."""


class Stream:
    """The position of a reader in a partition, and the batches from there on."""

    def __init__(
        self, name: TopicPartition, offset: Offset, is_current: Callable[[], bool]
    ) -> None:
        self.name = name
        self.is_current = is_current
        self.offset = offset
        """The offset of the latest fetch. A request may repeat its fetch before it responds."""
        self.batches: list[RecordBatch] = []
        self.used_s = now_s()

    @property
    def batches_end(self) -> Offset:
        """The offset after the batches."""
        return Offset(self.batches[-1].last_offset + 1) if self.batches else self.offset


class Streams[S: Stream]:
    """Keeps the streams of a node's readers within a memory limit."""

    def __init__(self, size_bytes_max: int) -> None:
        """`size_bytes_max` is the memory for batches."""
        self.size_bytes_max = size_bytes_max
        self.by_partition: dict[TopicPartition, list[S]] = {}
        # Each stream's part of `entry_count`. The least recently used come first.
        self._counts: OrderedDict[S, int] = OrderedDict()
        self.entry_count = 0
        # The size of each stream's batches, oldest first.
        self._spare: OrderedDict[S, int] = OrderedDict()
        self.size_bytes = 0
        self._has_batches = asyncio.Event()

    def __contains__(self, stream: S) -> bool:
        return stream in self._counts

    async def run(self) -> None:
        """Free the batches that nobody fetches, until cancelled."""
        while True:
            await self._has_batches.wait()
            await asyncio.sleep(EXPIRY_INTERVAL_S)
            expired_s = now_s() - KEPT_S
            for stream in self._filled():
                if stream.used_s <= expired_s:
                    self._release(stream)
            if not self._filled():
                self._has_batches.clear()

    def _filled(self) -> list[S]:
        return [*self._spare]

    def is_awaited(self, _stream: S, /) -> bool:
        """Whether a stream has a result that a request waits for, and so must be evicted last."""
        return False

    def _resumed(self, stream: S, offset: Offset) -> S | None:
        """Move a stream to `offset` and return it, or remove it if it is outdated."""
        if not stream.is_current() or not (stream.batches or now_s() < stream.used_s + IDLE_S):
            self._remove(stream)
            return None
        self.move(stream, offset)
        return stream

    def move(self, stream: S, offset: Offset) -> None:
        """Advance a stream, and free what precedes `offset`."""
        stream.offset = offset
        if stream.batches and stream.batches[0].last_offset < offset:
            batches = stream.batches
            self.keep(stream, batches[bisect_left(batches, offset, key=last_offset_of) :])

    def add(self, stream: S) -> None:
        """Add a stream. If the partition has too many, evict an empty or the least recent one."""
        others = [one for one in self.by_partition.get(stream.name, ()) if not self.is_awaited(one)]
        if len(others) >= PARTITION_STREAMS_MAX:
            self._remove(min(others, key=lambda other: (other in self._spare, other.used_s)))
        self.by_partition.setdefault(stream.name, []).append(stream)
        self._count(stream, STREAM_ENTRIES)

    def _count(self, stream: S, count: int) -> None:
        """Set a stream's part of `entry_count`. This may evict other streams."""
        self.entry_count += count - self._counts.pop(stream, 0)
        self._counts[stream] = count
        while self.entry_count > self.size_bytes_max // AHEAD_BYTES_PER_ENTRY:
            oldest = next(one for one in self._counts if one is stream or not self.is_awaited(one))
            if oldest is stream:
                break
            self._remove(oldest)

    def keep(self, stream: S, batches: list[RecordBatch]) -> None:
        """Replace a stream's batches. This may evict other streams' batches."""
        self._release(stream)
        if batches:
            self._store(stream, batches, self._spare)

    def _store(self, stream: S, batches: list[RecordBatch], *pools: OrderedDict[S, int]) -> None:
        """Put a stream into the last of `pools`, and evict from them in their order."""
        stream.batches, size_bytes = batches, size_of_batches(batches)
        self.size_bytes += size_bytes
        for others in pools:
            while others and self.size_bytes > HEADROOM * self.size_bytes_max:
                self._release(next(iter(others)))
        pools[-1][stream] = size_bytes
        self._has_batches.set()

    def _release(self, stream: S) -> None:
        self.size_bytes -= self._spare.pop(stream, 0)
        stream.batches = []

    def _remove(self, stream: S) -> None:
        self._release(stream)
        self.entry_count -= self._counts.pop(stream)
        self.by_partition[stream.name].remove(stream)
        if not self.by_partition[stream.name]:
            del self.by_partition[stream.name]


def now_s() -> float:
    """Return the loop time."""
    return asyncio.get_running_loop().time()
