"""Follows consumers that catch up, and reads their next batches before they ask.

A *stream* is a series of fetches, each of which begins where another ended or was announced. It
keeps the index entries ahead of it, and has their bytes read into the cache. So most fetches need
neither a search of the index nor a store. The faster a stream advances, the more is read ahead.
"""

import asyncio
import math
from bisect import bisect_left
from collections import OrderedDict
from collections.abc import Callable
from contextlib import suppress
from itertools import takewhile
from typing import Final, Protocol

from tidings.core.entry import InBlob
from tidings.core.pages import IndexEntry, end_within, last_offset_of, size_of
from tidings.engine.read.joining import CHOSEN_BYTES_MAX, JOINED_BYTES_MAX
from tidings.engine.read.record_bytes import RecordBytes
from tidings.engine.settings import KIB, MIB, Settings
from tidings.errors import TidingsError
from tidings.types import Offset, TopicPartition

PARTITION_STREAMS_MAX: Final = 8
"""The number of streams of one partition, for consumers at different offsets."""

AHEAD_BYTES_PER_ENTRY: Final = 768
"""Streams keep one index entry for this much read-ahead memory. That adds about a third to it."""

STREAM_ENTRIES: Final = 8
"""A stream itself takes about as much memory as this many index entries."""

AHEAD_FACTOR: Final = 8
"""A stream is read ahead by this multiple of the bytes that it consumed in the last `RECENT_S`."""

RECENT_S: Final = 0.5

AHEAD_BYTES_MIN: Final = 512 * KIB
"""A read has a fixed cost, so even a slow stream is read ahead by this much."""

LOCAL_AHEAD_BYTES_MAX: Final = 4 * MIB
"""The most that is read ahead of a stream if the store has no latency to hide."""

IDLE_S: Final = 30.0
"""The time after which an idle stream is forgotten."""


class Locate(Protocol):
    """See `Reader._locate`."""

    async def __call__(
        self,
        name: TopicPartition,
        offset: Offset,
        size_bytes_max: int,
        *,
        joins: bool,
        joined_bytes_max: int,
    ) -> list[IndexEntry]:
        """Return the index entries from an offset on, up to a size."""


class Stream:
    """The position of a reader in a partition, and the index entries from there on."""

    def __init__(
        self, name: TopicPartition, offset: Offset, is_current: Callable[[], bool], *, joins: bool
    ) -> None:
        self.name = name
        self.joins = joins
        self.is_current = is_current
        self.offset = offset
        """The offset of the latest fetch, which a request may repeat before it responds."""
        self.entries: list[IndexEntry] = []
        self.next_offset = offset
        """The end of the latest fetch."""
        self.refill_offset = offset
        self.recent_bytes = 0.0
        self.used_s = 0.0
        self.is_locating = False

    @property
    def end_offset(self) -> Offset:
        """The end of the entries."""
        return Offset(self.entries[-1].last_offset + 1) if self.entries else self.offset

    def entries_from(self, offset: Offset, size_bytes_max: int) -> list[IndexEntry]:
        """Return the entries of a fetch, as far as the stream has them."""
        entries = self.entries
        first = bisect_left(entries, offset, key=last_offset_of)
        if first == len(entries):
            return []
        return entries[first : end_within(entries, first, size_bytes_max)]


class ReadAhead:
    """The streams of a node's readers."""

    def __init__(self, record_bytes: RecordBytes, locate: Locate, settings: Settings) -> None:
        self._bytes = record_bytes
        self._locate = locate
        self._settings = settings
        self._by_partition: dict[TopicPartition, list[Stream]] = {}
        # Each stream's part of `entry_count`. The least recently used come first.
        self._counts: OrderedDict[Stream, int] = OrderedDict()
        self.entry_count = 0
        self._tasks: asyncio.TaskGroup | None = None

    async def run(self) -> None:
        """Read ahead until cancelled."""
        if self._settings.read_ahead_share:
            async with asyncio.TaskGroup() as tasks:
                self._tasks = tasks
                try:
                    await asyncio.Event().wait()
                finally:
                    self._tasks = None

    def find(self, name: TopicPartition, offset: Offset, *, joins: bool) -> Stream | None:
        """Return the stream that a fetch continues, if any."""
        found = None
        for stream in self._by_partition.get(name, ()):
            is_nearer = found is None or found.offset < stream.offset
            if is_nearer and stream.joins is joins and stream.offset <= offset <= stream.end_offset:
                found = stream
        if found is not None and not (found.is_current() and _now_s() < found.used_s + IDLE_S):
            self._remove(found)
            return None
        return found

    def follow(self, stream: Stream, offset: Offset, index: list[IndexEntry]) -> None:
        """Begin or continue a stream with the entries that a fetch has looked up."""
        # A reader that does not join searches the index itself, so it could only save latency.
        if self._tasks is None or not (stream.joins or self._settings.has_remote_blobs):
            return
        if stream not in self._counts:
            stream.used_s = _now_s()
            streams = self._by_partition.setdefault(stream.name, [])
            streams.append(stream)
            if len(streams) > PARTITION_STREAMS_MAX:
                self._remove(min(streams, key=lambda other: other.used_s))
        if index and index[-1].last_offset >= stream.end_offset:
            if stream.offset < offset <= stream.end_offset:
                del stream.entries[bisect_left(stream.entries, offset, key=last_offset_of) :]
                stream.entries += index
            else:
                stream.offset, stream.entries = offset, list(index)
        self._count(stream)

    def expect(self, stream: Stream, size_bytes: int) -> None:
        """Begin a stream, and read what its first fetch is about to ask for."""
        self.follow(stream, stream.offset, [])
        self._bytes.note_reader(stream.name)
        self._fill(stream, size_bytes, size_bytes)

    def advance(self, stream: Stream, offset: Offset, returned: list[IndexEntry]) -> None:
        """Move a stream past a fetch. From the second fetch on, read ahead of it."""
        if stream not in self._counts or offset < stream.offset:
            return
        stream.next_offset = Offset(returned[-1].last_offset + 1)
        if offset == stream.offset:
            return
        now_s, fetch_bytes = _now_s(), size_of(returned)
        stream.recent_bytes *= math.exp((stream.used_s - now_s) / RECENT_S)
        stream.recent_bytes += fetch_bytes
        stream.offset, stream.used_s = offset, now_s
        del stream.entries[: bisect_left(stream.entries, offset, key=last_offset_of)]
        self._count(stream)
        self._bytes.note_reader(stream.name)
        if stream.next_offset >= stream.refill_offset:
            ahead_bytes = max(AHEAD_BYTES_MIN, int(AHEAD_FACTOR * stream.recent_bytes))
            if not self._settings.has_remote_blobs:
                ahead_bytes = min(ahead_bytes, LOCAL_AHEAD_BYTES_MAX)
            streams = self._by_partition[stream.name]
            share_bytes = self._bytes.share_bytes // sum(
                other.used_s > now_s - RECENT_S for other in streams
            )
            self._fill(stream, min(ahead_bytes, share_bytes), fetch_bytes)

    def forget(self, name: TopicPartition) -> None:
        """Drop the streams of a partition whose batches may have moved."""
        for stream in list(self._by_partition.get(name, ())):
            self._remove(stream)

    def _count(self, stream: Stream) -> None:
        count = STREAM_ENTRIES + len(stream.entries)
        self.entry_count += count - self._counts.pop(stream, 0)
        self._counts[stream] = count
        count_max = self._settings.read_ahead_bytes // AHEAD_BYTES_PER_ENTRY
        while self.entry_count > count_max and len(self._counts) > 1:
            self._remove(next(iter(self._counts)))

    def _remove(self, stream: Stream) -> None:
        self.entry_count -= self._counts.pop(stream)
        self._by_partition[stream.name].remove(stream)
        if not self._by_partition[stream.name]:
            del self._by_partition[stream.name]

    def _fill(self, stream: Stream, size_bytes: int, fetch_bytes: int) -> None:
        if self._tasks is not None and not stream.is_locating:
            stream.is_locating = True
            self._tasks.create_task(self._read(stream, size_bytes, fetch_bytes))

    async def _read(self, stream: Stream, size_bytes: int, fetch_bytes: int) -> None:
        await self._bytes.take_turn()
        # The fetch that needs these batches meets the same error, and reports it.
        with suppress(TidingsError):
            await self._extend(stream, size_bytes, fetch_bytes)
        stream.is_locating = False
        index = stream.entries_from(stream.next_offset, size_bytes)
        stream.refill_offset = Offset(stream.next_offset + 1)
        if index := self._bytes.window(index, is_ahead=True):
            # Wait until a good part is used up, so that reads are large.
            parts = 4 if self._settings.has_remote_blobs else 2
            stream.refill_offset = Offset(index[len(index) // parts].base_offset + 1)
            await self._bytes.preload(stream.name, index)

    async def _extend(self, stream: Stream, size_bytes: int, fetch_bytes: int) -> None:
        """Look up further entries, until the stream has `size_bytes` ahead of it."""
        ahead, end = stream.entries_from(stream.next_offset, size_bytes), stream.end_offset
        if ahead and (
            ahead[-1] is not stream.entries[-1] or len(ahead) > self._settings.fetch_batches_max
        ):
            return
        index = await self._locate(
            stream.name,
            end,
            size_bytes - (size_of(ahead) if ahead else 0),
            joins=stream.joins,
            # A fetch takes whole entries, so they must be small enough to nearly fill it.
            joined_bytes_max=min(max(JOINED_BYTES_MAX, fetch_bytes // 8), CHOSEN_BYTES_MAX),
        )
        if stream.end_offset == end and stream in self._counts:
            stream.entries += takewhile(lambda entry: isinstance(entry.where, InBlob), index)
            self._count(stream)


def _now_s() -> float:
    return asyncio.get_running_loop().time()
