"""Reads an embedded log record by record, up to an end offset or indefinitely."""

from collections import deque
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain

from tidings.embedded.batches import records_of
from tidings.embedded.lifetime import Lifetime
from tidings.embedded.records import Record
from tidings.engine.calls.base import cursors_of
from tidings.engine.log import Log
from tidings.engine.read.cursor import Position, ReadPlan, RecordBatch
from tidings.errors import Corrupt, InvalidRequest, UnknownTopicOrPartition
from tidings.protocol.batches.columns import RecordColumns, add_batch
from tidings.protocol.batches.records import ALL_OFFSETS
from tidings.topics.aborted import CommittedSnapshot, committed_of
from tidings.topics.offsets_by_time import NOTHING, first_at_each
from tidings.types import Offset, TopicPartition

FETCH_BYTES_MAX = 256 * 1024
"""The maximum number of bytes to read from one partition before moving on to the next."""

CHECKED_PER_TURN = 100
"""The average number of partitions that are checked for new records, per fetch."""


class Reading(AsyncIterator[Record]):
    """An iterator over the records of a topic, in order within each partition.

    It is cancellation-safe: a wait for the next record can time out and be repeated without losing
    a record.
    """

    def __init__(
        self,
        log: Log,
        lifetime: Lifetime,
        topic: str,
        *,
        starts: Mapping[int, int],
        ends: Mapping[int, int] | None,
        committed: bool,
        start_times_ms: Mapping[int, int] | None = None,
        snapshot: CommittedSnapshot | None = None,
    ) -> None:
        """Read partitions of an existing topic from `starts`, up to `ends` if given.

        With `committed`, omit the records of open and aborted transactions. A partition in
        `start_times_ms` starts earlier than `starts` if it has a record at or after that time.
        With a `snapshot`, `ends` may be beyond open transactions.
        """
        self._log = log
        self._lifetime = lifetime
        self._topic = topic
        self._topic_id = log.state.topics[topic].topic_id
        self._ends = ends
        self._committed = committed
        self._committed_of = (
            partial(committed_of, log) if snapshot is None else snapshot.committed_of
        )
        # The next offset by partition.
        self._next = dict(starts)
        # The partitions that had unread records at the last check, in the order of their turns.
        self._queue: deque[int] = deque()
        self._served: int | None = None
        self._turns_until_check = 0
        self._start_times_ms = dict(start_times_ms or {})
        self._ready: Iterator[Record] = iter(())

    def __aiter__(self) -> Reading:
        """See `AsyncIterator`."""
        return self

    async def __anext__(self) -> Record:
        """Return the next record. If there is no end offset, wait for it while the log is open.

        Raises:
            StopAsyncIteration: The end is reached, or the log was closed.
            OffsetOutOfRange: The record was deleted before it was read, for example by retention.
            UnknownTopicOrPartition: The topic was deleted.
            Unavailable: A store timed out; try again.
            Corrupt: The stored data is damaged, or is not a record.
        """
        while (record := next(self._ready, None)) is None:
            if not await self._fetch() and not await self._wait():
                raise StopAsyncIteration
        return record

    async def _fetch(self) -> bool:
        """Fetch from the first partition with unread records; return False if there is none."""
        if not self._lifetime.is_open:
            return False
        self._lifetime.check_loop()
        self._check_topic()
        await self._seek_start_times()
        self._update_queue()
        if not self._queue:
            return False
        position = self._position_at(0)
        cursor = cursors_of(self._log).open(ReadPlan(len(self._queue), self._position_at))
        batches = await cursor.read(0, position)
        if self._committed:
            batches = self._committed_of(position.name, batches)
        self._turns_until_check -= 1
        self._served = self._queue.popleft()
        self._ready = chain.from_iterable(self._records(self._served, batches))
        return True

    def _position_at(self, place: int) -> Position:
        partition = self._queue[place]
        name = TopicPartition(self._topic, partition)
        return Position(name, Offset(self._next[partition]), FETCH_BYTES_MAX)

    def _has_unread(self, partition: int) -> bool:
        return self._next[partition] < self._end(TopicPartition(self._topic, partition))

    def _update_queue(self) -> None:
        served, self._served = self._served, None
        is_due = served is not None and self._has_unread(served)
        if not (self._queue or is_due) or self._turns_until_check <= 0:
            known = {*self._queue, served}
            self._queue += [n for n in self._next if n not in known and self._has_unread(n)]
            self._turns_until_check = len(self._next) // CHECKED_PER_TURN
        if served is not None and is_due:
            self._queue.append(served)

    async def _seek_start_times(self) -> None:
        times_ms = {TopicPartition(self._topic, n): ms for n, ms in self._start_times_ms.items()}
        for name, first in (await first_at_each(self._log, times_ms)).items():
            self._check_topic()
            if self._start_times_ms.pop(name.partition, None) is not None and first != NOTHING:
                self._next[name.partition] = min(self._next[name.partition], first.offset)

    async def _wait(self) -> bool:
        """Wait for a new record; return False if no more records will arrive."""
        if self._ends is not None:
            return False
        names = [TopicPartition(self._topic, partition) for partition in self._next]
        with self._log.watch(names) as watch, self._lifetime.waiting(watch):
            while self._lifetime.is_open:
                if await self._fetch():
                    return True
                await watch.wait()
        return False

    def _end(self, name: TopicPartition) -> int:
        if self._ends is not None:
            return self._ends[name.partition]
        state = self._log.state
        return state.stable_offset(name) if self._committed else state.end_offset(name)

    def _check_topic(self) -> None:
        topic = self._log.state.topics.get(self._topic)
        if topic is None or topic.topic_id != self._topic_id:
            raise UnknownTopicOrPartition(f"the topic {self._topic} was deleted")

    def _records(
        self, partition: int, batches: Sequence[RecordBatch]
    ) -> Iterator[Iterator[Record]]:
        """Yield the records of each batch, which is decoded when its turn comes."""
        end = ALL_OFFSETS.stop if self._ends is None else self._ends[partition]
        for batch in batches:
            # Compaction may have removed all records before the end.
            if batch.base_offset >= end:
                self._next[partition] = end
                return
            # The end offset falls inside a batch only if the caller specified it.
            span = range(self._next[partition], min(end, batch.last_offset + 1))
            columns = RecordColumns()
            try:
                if batch.data:
                    add_batch(columns, batch.data, batch.base_offset, span)
            except InvalidRequest as error:
                self._next[partition] = max(columns.offsets, default=span.start - 1) + 1
                yield records_of(self._topic, self._topic_id, partition, columns)
                raise Corrupt(
                    f"cannot decode the batch at offset {batch.base_offset} of {self._topic}, "
                    f"partition {partition}, which is stored as its producer sent it: {error}"
                ) from error
            self._next[partition] = batch.last_offset + 1
            yield records_of(self._topic, self._topic_id, partition, columns)
