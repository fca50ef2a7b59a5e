"""Finds offsets by timestamp: the first record at or after a time, and the newest record.

The index has an upper bound for the timestamps of each batch. Only batches that may contain the
record are read, and they are searched on a worker thread. The bound is too high if the batch's
newest record was deleted or compacted away, or if its records have no timestamp.
"""

import asyncio
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping, Sequence
from contextlib import aclosing, suppress
from functools import partial
from operator import attrgetter
from typing import NamedTuple

from tidings.engine.calls.base import cursors_of
from tidings.engine.log import Log
from tidings.engine.read.batches import RecordBatch
from tidings.errors import InvalidRequest, OffsetOutOfRange
from tidings.protocol.batches.record_times import record_times
from tidings.topics.workers import NO_THREADS, Workers
from tidings.types import Offset, TopicPartition

READ_BYTES = 64 * 1024
"""The size of each read once a bound has proved too high, which may repeat for many batches."""


class TimeLookup(NamedTuple):
    """A lookup result: an offset, and the record's timestamp if a record was found."""

    offset: int = -1
    timestamp_ms: int = -1


NOTHING = TimeLookup()

_timestamp = attrgetter("timestamp_ms")


async def newest(log: Log, workers: Workers, name: TopicPartition) -> TimeLookup:
    """Find the record with the highest timestamp. In case of a tie, the first record wins."""

    async def newest_in(batches: Sequence[RecordBatch]) -> list[TimeLookup]:
        log_start = log.state.log_start_offset(name)
        return await workers.run(lambda: [_newest_in(batch, log_start) for batch in batches])

    batch = await log.newest_batch_by_time(name)
    if batch is None:
        return NOTHING
    (best,) = await newest_in([batch])
    if best.timestamp_ms >= batch.max_timestamp_ms:
        return best
    # Any other batch may have a newer record. A good guess excludes most of them.
    if later := await log.newest_batch_by_time(name, batch.last_offset + 1):
        best = max(best, *await newest_in([later]), key=_rank)
    async for batches in _candidates(log, name, lambda: best.timestamp_ms):  # noqa: B023 -- it rises
        best = max([best, *await newest_in(batches)], key=_rank)
    return best


async def first_at(
    log: Log, name: TopicPartition, timestamp_ms: int, workers: Workers = NO_THREADS
) -> TimeLookup:
    """Find the first record at or after a timestamp; return `NOTHING` if there is none.

    A malformed batch that may contain the record counts as a match, so a consumer misses nothing.
    """

    def first_in(batches: Sequence[RecordBatch], log_start: Offset) -> TimeLookup | None:
        matches = (_first_in(batch, log_start, timestamp_ms) for batch in batches)
        return next(filter(None, matches), None)

    async with aclosing(_candidates(log, name, lambda: timestamp_ms)) as candidates:
        async for batches in candidates:
            record = await workers.run(partial(first_in, batches, log.state.log_start_offset(name)))
            if record is not None:
                return record
    return NOTHING


async def first_at_each(
    log: Log, times_ms: Mapping[TopicPartition, int]
) -> dict[TopicPartition, TimeLookup]:
    """Do `first_at` for many partitions, which share their search of the index."""
    found = dict.fromkeys(times_ms, NOTHING)

    async def search(name: TopicPartition) -> None:
        found[name] = await first_at(log, name, times_ms[name])

    await cursors_of(log).search_by_time(times_ms, lambda name: (name, times_ms[name]), search)
    return found


async def _candidates(
    log: Log, name: TopicPartition, from_ms: Callable[[], int]
) -> AsyncGenerator[Sequence[RecordBatch]]:
    """Yield the batches whose bound is at least `from_ms()`, in order, up to the current end."""
    start, end = 0, log.state.end_offset(name)
    while start < end and (first := await log.batch_for_time(name, from_ms(), start)):
        batches: Sequence[RecordBatch] = [first]
        if start:
            # Retention may delete the batch meanwhile.
            with suppress(OffsetOutOfRange):
                batches = await log.fetch(name, first.base_offset, READ_BYTES) or batches
        yield [batch for batch in batches if batch.max_timestamp_ms >= from_ms()]
        start = batches[-1].last_offset + 1
        await asyncio.sleep(0)


def _rank(record: TimeLookup) -> tuple[bool, int, int]:
    return record != NOTHING, record.timestamp_ms, -record.offset


def _newest_in(batch: RecordBatch, log_start_offset: Offset) -> TimeLookup:
    record = _first_in(batch, log_start_offset, batch.max_timestamp_ms)
    if record is not None:
        return record
    try:
        return max(_records(batch, log_start_offset), key=_timestamp, default=NOTHING)
    except InvalidRequest:
        return NOTHING


def _first_in(batch: RecordBatch, log_start_offset: Offset, timestamp_ms: int) -> TimeLookup | None:
    try:
        return next(_records(batch, log_start_offset, timestamp_ms), None)
    except InvalidRequest:
        # Earlier versions stored malformed batches, too. Java rejects an offset without a time.
        return TimeLookup(max(batch.base_offset, log_start_offset), batch.max_timestamp_ms)


def _records(
    batch: RecordBatch, log_start_offset: Offset, from_ms: int | None = None
) -> Iterator[TimeLookup]:
    """Yield the offset and timestamp of each undeleted record in a batch.

    With `from_ms`, records with an earlier timestamp are skipped.

    Raises:
        InvalidRequest: The batch is malformed.
    """
    for delta, timestamp_ms in record_times(batch.data, from_ms):
        offset = batch.base_offset + delta
        is_late_enough = from_ms is None or timestamp_ms >= from_ms
        if is_late_enough and log_start_offset <= offset <= batch.last_offset:
            yield TimeLookup(offset, timestamp_ms)
