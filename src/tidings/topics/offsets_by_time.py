"""Finds offsets by timestamp: the first record at or after a time, and the newest record.

The index has the highest timestamp of each batch. Only the batch that may hold the record is read,
and its records are looked at on a thread.
"""

from collections.abc import Iterator
from functools import partial
from typing import NamedTuple

from tidings.engine.log import Log
from tidings.engine.read.reader import RecordBatch
from tidings.errors import InvalidRequest
from tidings.protocol.batches.record_batch import read_header
from tidings.protocol.batches.record_times import record_times
from tidings.topics.workers import NO_THREADS, Workers
from tidings.types import Offset, TopicPartition


class Found(NamedTuple):
    """An offset, and the timestamp of its record if a record was found."""

    offset: int = -1
    timestamp_ms: int = -1


NOTHING = Found()


async def newest(log: Log, workers: Workers, name: TopicPartition) -> Found:
    """Return the first of the records with the highest timestamp."""
    batch = await log.newest_batch_by_time(name)
    if batch is None:
        return NOTHING
    start = log.state.log_start_offset(name)
    return await workers.run(partial(_newest_in, batch, start))


async def first_at(
    log: Log, name: TopicPartition, timestamp_ms: int, workers: Workers = NO_THREADS
) -> Found:
    """Return the first record at or after a time.

    If the batch whose header promises one has none, because the header is wrong or the record was
    deleted, return the start of the batch. A consumer that starts there misses nothing.
    """
    batch = await log.batch_for_time(name, timestamp_ms)
    if batch is None:
        return NOTHING
    start = log.state.log_start_offset(name)
    return await workers.run(partial(_first_in, batch, start, timestamp_ms))


def _newest_in(batch: RecordBatch, log_start_offset: Offset) -> Found:
    newest_ms = read_header(batch.data).max_timestamp_ms
    found = next(_readable(batch, log_start_offset, newest_ms), None)
    if found is not None:
        return found
    # The record with that time was deleted, or never existed.
    records = _readable(batch, log_start_offset)
    beginning = _beginning(batch, log_start_offset)
    return max(records, key=lambda record: record.timestamp_ms, default=beginning)


def _first_in(batch: RecordBatch, log_start_offset: Offset, timestamp_ms: int) -> Found:
    found = next(_readable(batch, log_start_offset, timestamp_ms), None)
    return found or next(_readable(batch, log_start_offset), _beginning(batch, log_start_offset))


def _beginning(batch: RecordBatch, log_start_offset: Offset) -> Found:
    """Return where a batch begins of which no record can be read."""
    return Found(max(batch.base_offset, log_start_offset))


def _readable(
    batch: RecordBatch, log_start_offset: Offset, from_ms: int | None = None
) -> Iterator[Found]:
    """Yield the records of a batch that were not deleted; with `from_ms`, from that time on."""
    try:
        for delta, timestamp_ms in record_times(batch.data, from_ms):
            offset = batch.base_offset + delta
            is_late_enough = from_ms is None or timestamp_ms >= from_ms
            if is_late_enough and log_start_offset <= offset <= batch.last_offset:
                yield Found(offset, timestamp_ms)
    except InvalidRequest:
        # Earlier versions stored malformed batches, too.
        pass
