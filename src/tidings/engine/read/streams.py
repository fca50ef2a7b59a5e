"""Remembers the positions of readers, and the batches that the readers will fetch next.

A *stream* is a series of fetches. Each fetch begins where the previous fetch ended, or at an offset
that the client has announced. A stream keeps the index entries ahead of its reader, and the next
batches, which are already verified.
"""

import asyncio
import math
from bisect import bisect_left
from collections import OrderedDict
from collections.abc import Callable
from typing import Final

from tidings.core.pages import IndexEntry, end_within, last_offset_of
from tidings.engine.read.batches import RecordBatch, size_of_batches
from tidings.errors import TidingsError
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

PAUSED_S: Final = 2.0
"""After this time without a fetch, a stream's batches give way to those of other streams."""

EXPIRY_INTERVAL_S: Final = 1.0

IDLE_S: Final = 30.0
"""The time after which an idle stream is forgotten."""


class Stream:
    """The position of a reader in a partition, and the entries and batches from there on."""

    def __init__(
        self, name: TopicPartition, offset: Offset, is_current: Callable[[], bool], *, joins: bool
    ) -> None:
        self.name = name
        self.joins = joins
        self.is_current = is_current
        self.first_offset = offset
        self.offset = offset
        """The offset of the latest fetch. A request may repeat its fetch before it responds."""
        self.entries: list[IndexEntry] = []
        self.has_caught_up = False
        """Whether the entries reached the log end. Later batches are new, and need no stream."""
        self.batches: list[RecordBatch] = []
        self.error: TidingsError | None = None
        self.next_offset = offset
        """The end of the batches that fetches have taken."""
        self.filled_for = offset, 0
        """The offset and the size limit of the fetch for which the batches were prefetched."""
        self.refill_offset = offset
        self.horizon_ms = math.inf
        """Batches that were appended later must not load a block yet; see `horizon`."""
        self.deferred_count = 0
        """The number of consecutive fetches at which the next batch was beyond the horizon."""
        self.recent_bytes = 0.0
        self.used_s = now_s()
        self.is_locating = False

    @property
    def entries_end(self) -> Offset:
        """The offset after the entries."""
        return Offset(self.entries[-1].last_offset + 1) if self.entries else self.offset

    @property
    def batches_end(self) -> Offset:
        """The offset after the batches."""
        return Offset(self.batches[-1].last_offset + 1) if self.batches else self.offset

    def entries_from(self, offset: Offset, size_bytes_max: int) -> list[IndexEntry]:
        """Return the stream's index entries from an offset on, up to a total batch size."""
        entries = self.entries
        first = bisect_left(entries, offset, key=last_offset_of)
        if first == len(entries):
            return []
        return entries[first : end_within(entries, first, size_bytes_max)]

    def missing_bytes(self, size_bytes_max: int) -> int:
        """Estimate how many more bytes a fetch at the stream's offset could return."""
        if not self.batches:
            return max(size_bytes_max, 1)
        if self.filled_for[0] == self.offset and size_bytes_max <= self.filled_for[1]:
            return 0
        first = self.batches[0]
        taken_share = (self.offset - first.base_offset) / (
            first.last_offset + 1 - first.base_offset
        )
        taken_bytes = int(max(0.0, taken_share) * len(first.data))
        return max(0, size_bytes_max + taken_bytes - size_of_batches(self.batches))


class Streams:
    """The streams of a node's readers.

    A stream is *awaited* while it holds the result of a background read that no fetch has taken.
    Readers at other offsets cannot move an awaited stream, and awaited streams are evicted last.
    """

    def __init__(self, size_bytes_max: int) -> None:
        """`size_bytes_max` is the memory for batches."""
        self.size_bytes_max = size_bytes_max
        self.by_partition: dict[TopicPartition, list[Stream]] = {}
        # Each stream's part of `entry_count`. The least recently used come first.
        self._counts: OrderedDict[Stream, int] = OrderedDict()
        self.entry_count = 0
        # The size of each stream's batches, oldest first. A stream is in at most one of these.
        self._awaited: OrderedDict[Stream, int] = OrderedDict()
        self._spare: OrderedDict[Stream, int] = OrderedDict()
        self.size_bytes = self.awaited_bytes = 0
        self._has_batches = asyncio.Event()

    def __contains__(self, stream: Stream) -> bool:
        return stream in self._counts

    async def run(self) -> None:
        """Free the batches that nobody fetches, until cancelled."""
        while True:
            await self._has_batches.wait()
            await asyncio.sleep(EXPIRY_INTERVAL_S)
            expired_s = now_s() - KEPT_S
            for stream in [*self._awaited, *self._spare]:
                if stream.used_s <= expired_s:
                    self._release(stream)
            if not (self._awaited or self._spare):
                self._has_batches.clear()

    def resume(self, name: TopicPartition, offset: Offset, *, joins: bool) -> Stream | None:
        """Return the stream that a fetch continues, and move that stream to `offset`.

        The result is None if the fetch continues no stream.
        """
        found = None
        for stream in self.by_partition.get(name, ()):
            if stream.joins is not joins or stream.offset > offset:
                continue
            if stream in self._awaited:
                if stream.offset == offset:
                    found = stream
                    break
            elif (found is None or found.offset < stream.offset) and (
                offset < stream.next_offset or offset <= max(stream.entries_end, stream.batches_end)
            ):
                found = stream
        if found is None:
            return None
        if not found.is_current() or not (found.batches or now_s() < found.used_s + IDLE_S):
            self._remove(found)
            return None
        self.move(found, offset)
        return found

    def move(self, stream: Stream, offset: Offset) -> None:
        """Advance a stream, and free what precedes `offset`."""
        stream.offset = offset
        if stream.batches and stream.batches[0].last_offset < offset:
            batches = stream.batches
            self.keep(stream, batches[bisect_left(batches, offset, key=last_offset_of) :])
        if stream.entries and stream.entries[0].last_offset < offset:
            del stream.entries[: bisect_left(stream.entries, offset, key=last_offset_of)]
            self.recount(stream)

    @property
    def filled_count(self) -> int:
        """The number of streams that hold batches, and are not awaited."""
        return len(self._spare)

    def has_room(self, name: TopicPartition) -> bool:
        """Whether a partition can get another stream without evicting batches that are in use."""
        streams, paused_s = self.by_partition.get(name, ()), now_s() - PAUSED_S
        in_use = [stream for stream in streams if stream.batches and stream.used_s > paused_s]
        return len(in_use) < PARTITION_STREAMS_MAX

    def make_room(self, size_bytes: int) -> bool:
        """Evict the batches of paused readers until `size_bytes` fit; return whether they do."""
        while self.size_bytes + size_bytes > self.size_bytes_max:
            oldest = next(iter(self._spare), None)
            if oldest is None or oldest.used_s > now_s() - PAUSED_S:
                return False
            self._release(oldest)
        return True

    def add(self, stream: Stream) -> None:
        """Add a stream. If the partition has too many, evict an empty or the least recent one."""
        others = [one for one in self.by_partition.get(stream.name, ()) if one not in self._awaited]
        if len(others) >= PARTITION_STREAMS_MAX:
            self._remove(min(others, key=lambda other: (other in self._spare, other.used_s)))
        self.by_partition.setdefault(stream.name, []).append(stream)
        self.recount(stream)

    def recount(self, stream: Stream) -> None:
        """Account for a change of a stream's entries."""
        count = STREAM_ENTRIES + len(stream.entries)
        self.entry_count += count - self._counts.pop(stream, 0)
        self._counts[stream] = count
        while self.entry_count > self.size_bytes_max // AHEAD_BYTES_PER_ENTRY:
            oldest = next(one for one in self._counts if one is stream or one not in self._awaited)
            if oldest is stream:
                break
            self._remove(oldest)

    def forget_entries(self, name: TopicPartition) -> None:
        """Drop the entries of a partition whose batches may have moved."""
        for stream in self.by_partition.get(name, ()):
            self.entry_count -= len(stream.entries)
            stream.entries, self._counts[stream] = [], STREAM_ENTRIES

    def is_awaited(self, stream: Stream) -> bool:
        """Whether a stream has a result that no fetch has taken."""
        return stream in self._awaited

    def keep(self, stream: Stream, batches: list[RecordBatch], *, is_awaited: bool = False) -> None:
        """Replace a stream's batches and clear its error. This may evict other streams' batches."""
        self._release(stream)
        if not (batches or is_awaited):
            return
        stream.batches, size_bytes = batches, size_of_batches(batches)
        self.size_bytes += size_bytes
        # Only a background read, which would otherwise be lost, displaces the result of another.
        for others in (self._spare, self._awaited) if is_awaited else (self._spare,):
            while others and self.size_bytes > HEADROOM * self.size_bytes_max:
                self._release(next(iter(others)))
        if is_awaited:
            self.awaited_bytes += size_bytes
        (self._awaited if is_awaited else self._spare)[stream] = size_bytes
        self._has_batches.set()

    def _release(self, stream: Stream) -> None:
        awaited_bytes = self._awaited.pop(stream, 0)
        self.awaited_bytes -= awaited_bytes
        self.size_bytes -= awaited_bytes + self._spare.pop(stream, 0)
        stream.batches, stream.error = [], None

    def _remove(self, stream: Stream) -> None:
        self._release(stream)
        self.entry_count -= self._counts.pop(stream)
        self.by_partition[stream.name].remove(stream)
        if not self.by_partition[stream.name]:
            del self.by_partition[stream.name]


def now_s() -> float:
    """Return the loop time."""
    return asyncio.get_running_loop().time()
