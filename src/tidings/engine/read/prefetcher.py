"""Reads a consumer's next response from a local store, while the consumer processes the last one.

A local store has no latency to hide, and the operating system caches its files. So only the batches
of announced fetches are read, straight into their streams. A read begins only if its batches fit
into the free memory, so it never evicts batches that would then have to be read again.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from tidings.engine.read.batches import RecordBatch
from tidings.engine.read.streams import AHEAD_BYTES_MIN, Stream, Streams, now_s
from tidings.errors import TidingsError
from tidings.types import Offset, TopicPartition

READS_MAX: Final = 2
"""The number of concurrent reads. One waits for the disk while the other is verified."""

QUEUED_MAX: Final = 4096
"""The maximum number of streams that wait for a read. Further announcements are ignored."""

Read = Callable[[TopicPartition, Offset, int], Awaitable[list[RecordBatch]]]
"""Returns the joined batches of a partition from an offset on, up to a size."""


class Prefetcher:
    """Fills streams in the order in which their fetches were announced."""

    def __init__(self, streams: Streams, read: Read) -> None:
        self._streams = streams
        self._read = read
        # The size limit of each stream's next fetch.
        self._queued: OrderedDict[Stream, int] = OrderedDict()
        self._has_queued = asyncio.Event()
        # Each event is set when the stream's read ends.
        self._reading: dict[Stream, asyncio.Event] = {}
        self._reading_bytes = 0

    async def run(self) -> None:
        """Read until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            for _ in range(READS_MAX):
                tasks.create_task(self._work())
            await self._streams.run()

    def announce(self, stream: Stream, size_bytes_max: int) -> None:
        """Read the batches for a fetch at the stream's offset soon, unless the stream has them."""
        stream.used_s = now_s()
        if len(self._queued) < QUEUED_MAX and stream.missing_bytes(size_bytes_max):
            self._queued[stream] = size_bytes_max
            self._has_queued.set()

    def take(self, stream: Stream, size_bytes_max: int, end_offset: Offset) -> list[RecordBatch]:
        """Return a stream's batches if they are enough for a fetch, otherwise an empty list."""
        is_enough = stream.batches_end >= end_offset or not stream.missing_bytes(size_bytes_max)
        return stream.batches if is_enough else []

    async def settle(self, stream: Stream) -> None:
        """Wait for a stream's read if it has begun, and cancel it otherwise.

        A fetch thus neither repeats a read, nor waits behind the reads for other consumers.
        """
        self._queued.pop(stream, None)
        if ended := self._reading.get(stream):
            await ended.wait()

    async def _work(self) -> None:
        while True:
            await self._has_queued.wait()
            while self._queued:
                await self._fill(*self._queued.popitem(last=False))
                await asyncio.sleep(0)
            self._has_queued.clear()

    async def _fill(self, stream: Stream, size_bytes_max: int) -> None:
        streams, offset, start = self._streams, stream.offset, stream.batches_end
        missing_bytes = stream.missing_bytes(size_bytes_max)
        if not missing_bytes or stream not in streams or stream in self._reading:
            return
        # Small fetches share a read. A large one gets no more than it takes, because the rest would
        # occupy memory until the partition's next turn.
        size_bytes = AHEAD_BYTES_MIN if size_bytes_max < AHEAD_BYTES_MIN else missing_bytes
        size_bytes = min(size_bytes, streams.size_bytes_max)
        if streams.size_bytes + self._reading_bytes + size_bytes > streams.size_bytes_max:
            return
        self._reading[stream] = asyncio.Event()
        self._reading_bytes += size_bytes
        try:
            # The fetch that needs these batches meets the same error, and reports it.
            with suppress(TidingsError):
                batches = await self._read(stream.name, start, size_bytes)
                if stream in streams and stream.batches_end == start:
                    streams.keep(stream, stream.batches + batches)
                    stream.filled_for = offset, size_bytes_max
        finally:
            self._reading_bytes -= size_bytes
            self._reading.pop(stream).set()
