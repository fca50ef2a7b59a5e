"""Reads records in the background, so that a slow read outlives the request that began it.

A request polls each of its partitions, and never waits for a single partition. When a read ends, it
wakes the watchers at its offset, as a new record would. A stream keeps the result of the read for
the same request or for the next request.

Reads are not queued. A read asks for memory once it has found its batches. If no memory is free,
the read continues only if it is *urgent*, which means that its request has nothing else to return.
So every consumer makes progress. The memory of an overdue read is no longer counted, because
otherwise reads that hang would keep out all other reads.
"""

import asyncio
from collections.abc import Callable, Iterable
from typing import Final

from tidings.engine.read.batches import Position, RecordBatch
from tidings.engine.read.remote.reader import RemoteReader
from tidings.engine.read.streams import HEADROOM, now_s
from tidings.errors import Corrupt, TidingsError, Unavailable
from tidings.types import Offset, TopicPartition

READS_MAX: Final = 1024
"""The maximum number of reads in progress, including overdue reads.

Urgent reads may exceed this limit by the factor `HEADROOM`.
"""

OVERDUE_S: Final = 1.0

GATHER_S: Final = 0.005
"""How long a result waits for other reads, so that one response holds all of their results."""


class BackgroundReads:
    """The reads of a node that continue between requests."""

    def __init__(
        self,
        reader: RemoteReader,
        wake: Callable[[TopicPartition, Offset], None],
        size_bytes_max: int,
    ) -> None:
        self._reader = reader
        self._wake = wake
        self._size_bytes_max = size_bytes_max
        self._tasks: asyncio.TaskGroup | None = None
        # For each read in progress, whether it is sure to get its memory.
        self._running: dict[tuple[TopicPartition, Offset], bool] = {}
        # Those of them whose first batches a request has meanwhile found in memory.
        self._overtaken: set[tuple[TopicPartition, Offset]] = set()
        # Those of them that are overdue, and for which no other partition should wait.
        self._overdue: set[tuple[TopicPartition, Offset]] = set()
        # The reads whose watchers are not woken yet.
        self._ended: dict[tuple[TopicPartition, Offset], None] = {}
        # The size of the reads that are not overdue.
        self._promised_bytes = 0

    async def run(self) -> None:
        """Run reads until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            self._tasks = tasks
            try:
                await asyncio.Event().wait()
            finally:
                self._tasks = None

    def has_read(self, name: TopicPartition, offset: Offset) -> bool:
        """Whether a read from this offset is in progress, or has a result."""
        return (name, offset) in self._running or any(
            stream.offset == offset and (stream.batches or stream.error)
            for stream in self._reader.streams.by_partition.get(name, ())
        )

    @property
    def room_count(self) -> int:
        """The number of further reads that may begin."""
        return max(0, READS_MAX - len(self._running))

    def lacks_room(self, name: TopicPartition, offset: Offset) -> bool:
        """Whether a read is not in progress, and too many others are."""
        return len(self._running) >= READS_MAX and (name, offset) not in self._running

    async def align(self, positions: Iterable[Position | None]) -> None:
        """Keep the reads of a consumer's partitions together; see `horizon`."""
        if self._reader.streams.by_partition:
            await self._reader.align(
                one if one and one[:2] not in self._overdue else None for one in positions
            )

    def begin(
        self, name: TopicPartition, offset: Offset, size_bytes_max: int, *, is_urgent: bool
    ) -> bool:
        """Begin a read unless the same read is in progress. Return whether a read began.

        Only an urgent read may exceed the memory limit. If the read in progress has not asked for
        memory yet, that read becomes urgent and counts as begun. Otherwise the read could be
        refused memory, and end without waking the request.
        """
        if is_urgent and self._running.get((name, offset)) is False:
            self._running[name, offset] = True
            return True
        is_full = len(self._running) >= READS_MAX * (HEADROOM if is_urgent else 1)
        if self._tasks is None or is_full or (name, offset) in self._running:
            return False
        stream = self._reader.streams.resume(name, offset)
        if stream and (stream.batches or stream.error):
            return False
        if stream and self._reader.read_ahead.is_deferred(stream, size_bytes_max):
            return False
        self._running[name, offset] = is_urgent
        self._tasks.create_task(self._read(name, offset, size_bytes_max))
        return True

    def note_held(self, name: TopicPartition, offset: Offset) -> None:
        """Note that a request was served from memory, so the request will not poll for a result.

        A result that no request takes would pin its stream, and the consumer would lose its
        read-ahead.
        """
        if (name, offset) in self._running:
            self._overtaken.add((name, offset))

    def put_back(self, name: TopicPartition, offset: Offset) -> None:
        """Keep batches that did not fit into a response, so that no further read evicts them."""
        if (stream := self._reader.streams.resume(name, offset)) and stream.batches:
            self._reader.streams.keep_awaited(stream, stream.batches)

    def poll(
        self, name: TopicPartition, offset: Offset, size_bytes_max: int
    ) -> list[RecordBatch] | None:
        """Return the result of `Reader.fetch`, or None if no read has a result yet.

        Raises:
            Unavailable, Corrupt: The read failed. Only one poll gets this error.
        """
        stream = self._reader.streams.resume(name, offset)
        if stream is None:
            return None
        if (error := stream.error) is not None:
            self._reader.streams.keep(stream, [])
            raise error
        return self._reader.read_ahead.take(stream, size_bytes_max) if stream.batches else None

    async def _read(self, name: TopicPartition, offset: Offset, size_bytes_max: int) -> None:
        promised_bytes, is_admitted = 0, True
        overdue: asyncio.TimerHandle | None = None

        def admit(size_bytes: int, *, is_live: bool) -> bool:
            nonlocal promised_bytes, is_admitted, overdue
            bytes_max = self._size_bytes_max * (HEADROOM if is_live else 1)
            taken_bytes = self._promised_bytes + self._reader.streams.awaited_bytes
            self._running[name, offset] |= taken_bytes + size_bytes <= bytes_max
            is_admitted = self._running[name, offset]
            if is_admitted:
                promised_bytes = size_bytes
                self._promised_bytes += size_bytes
                overdue = asyncio.get_running_loop().call_later(OVERDUE_S, withdraw)
            return is_admitted

        def withdraw() -> None:
            nonlocal promised_bytes
            self._promised_bytes -= promised_bytes
            promised_bytes = 0
            self._overdue.add((name, offset))

        outcome: list[RecordBatch] | TidingsError = []
        try:
            outcome = await self._reader.fetch_if(admit, name, offset, size_bytes_max)
        except (Unavailable, Corrupt) as error:
            outcome = error
        except TidingsError:
            # The offset or the topic was deleted, which the next request sees for itself.
            pass
        finally:
            if overdue is not None:
                overdue.cancel()
            withdraw()
            del self._running[name, offset]
            self._overdue.remove((name, offset))
            is_overtaken = (name, offset) in self._overtaken
            self._overtaken.discard((name, offset))
        if outcome and not is_overtaken:
            self._deliver(name, offset, outcome)
        if is_admitted:
            await self._wake_soon(name, offset)

    async def _wake_soon(self, name: TopicPartition, offset: Offset) -> None:
        self._ended[name, offset] = None
        if self._running:
            await asyncio.sleep(GATHER_S)
        if (name, offset) in self._ended:
            ended, self._ended = self._ended, {}
            for start in ended:
                self._wake(*start)

    def _deliver(
        self, name: TopicPartition, offset: Offset, outcome: list[RecordBatch] | TidingsError
    ) -> None:
        streams = self._reader.streams
        if (stream := streams.resume(name, offset)) is None:
            streams.add(stream := self._reader.new_stream(name, offset, joins=True))
        stream.used_s = now_s()
        if isinstance(outcome, TidingsError):
            streams.keep_awaited(stream, [])
            stream.error = outcome
        else:
            streams.keep_awaited(stream, outcome)
