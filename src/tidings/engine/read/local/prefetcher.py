"""Reads a consumer's next response from a local store, while the consumer processes the last one.

A local store has no latency to hide, and the operating system caches its files. So only the batches
of announced fetches are read, straight into their streams. A read begins only if its batches fit
into the memory that active consumers leave free, so it does not make them read their batches again.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from tidings.engine.read.batches import RecordBatch
from tidings.engine.read.local.direct_reads import CALL_BYTES_MAX
from tidings.engine.read.local.streams import LocalStream, LocalStreams
from tidings.engine.read.streams import now_s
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

    def __init__(self, streams: LocalStreams, read: Read) -> None:
        self._streams = streams
        self._read = read
        # The size limit of each stream's next fetch.
        self._queued: OrderedDict[LocalStream, int] = OrderedDict()
        self._has_queued = asyncio.Event()
        # Each event is set when the stream's read ends.
        self._reading: dict[LocalStream, asyncio.Event] = {}
        self._reading_bytes = 0

    async def run(self) -> None:
        """Read until cancelled."""
        # The tasks start on demand, because a test broker pays for each of them at every reset.
        await self._has_queued.wait()
        async with asyncio.TaskGroup() as tasks:
            for _ in range(READS_MAX):
                tasks.create_task(self._work())
            await self._streams.run()

    def _stock_bytes(self, size_bytes_max: int) -> int:
        """Return how much a stream should hold for fetches of a size.

        Small fetches share a read if memory allows. A large fetch gets no more than it takes,
        because the rest would occupy memory until the partition's next turn.
        """
        count = self._streams.filled_count + len(self._queued) + 1
        shared_bytes = min(CALL_BYTES_MAX, self._streams.size_bytes_max // (2 * count))
        return shared_bytes if 2 * size_bytes_max < shared_bytes else size_bytes_max

    def is_stocked(self, stream: LocalStream, size_bytes_max: int) -> bool:
        """Whether a stream needs no further read before a fetch at its offset."""
        stock_bytes = self._stock_bytes(size_bytes_max)
        return stream in self._reading or not stream.missing_bytes(stock_bytes)

    def announce(self, stream: LocalStream, size_bytes_max: int) -> None:
        """Read the batches for a fetch at the stream's offset soon."""
        if len(self._queued) < QUEUED_MAX:
            self._queued[stream] = size_bytes_max
            self._has_queued.set()

    def take(
        self, stream: LocalStream, size_bytes_max: int, end_offset: Offset
    ) -> list[RecordBatch]:
        """Return a stream's batches if they are enough for a fetch, otherwise an empty list."""
        stream.used_s, batches = now_s(), stream.batches
        if len(batches) > 1 and len(batches[1].data) >= size_bytes_max:
            # The common case for small fetches.
            return batches
        is_enough = stream.batches_end >= end_offset or not stream.missing_bytes(size_bytes_max)
        return batches if is_enough else []

    async def settle(self, stream: LocalStream) -> None:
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

    async def _fill(self, stream: LocalStream, size_bytes_max: int) -> None:
        streams, offset, start = self._streams, stream.offset, stream.batches_end
        if stream not in streams or self.is_stocked(stream, size_bytes_max):
            return
        size_bytes = self._stock_bytes(size_bytes_max)
        if size_bytes == size_bytes_max:
            size_bytes = min(stream.missing_bytes(size_bytes_max), streams.size_bytes_max)
        if not streams.make_room(self._reading_bytes + size_bytes):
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
