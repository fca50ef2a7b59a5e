"""Appends batches to the log on the destination, and reads them back."""

from collections.abc import AsyncIterator, Iterable
from itertools import groupby, islice
from operator import attrgetter

from tidings.engine.log import Log, NewBatch
from tidings.engine.read.batches import RecordBatch
from tidings.engine.settings import MIB
from tidings.errors import Corrupt, TidingsError
from tidings.maintenance.copy.destination_log import concurrently
from tidings.maintenance.kafka_copy.snapshot import describe
from tidings.types import Offset, TopicPartition

APPENDED_BATCHES_MAX = 1000
"""The number of batches in one append. They fit into an entry even with the longest topic name."""

READ_BYTES = MIB


async def append_and_compare(log: Log, batches: Iterable[NewBatch]) -> None:
    """Append batches at their expected offsets, and read them back.

    Raises:
        Conflict: A partition has another end.
        Corrupt: The log returns something else.
    """
    remaining = iter(batches)
    while chunk := list(islice(remaining, APPENDED_BATCHES_MAX)):
        for outcome in await log.append_all(chunk):
            if isinstance(outcome, TidingsError):
                raise outcome
        ranges = [list(group) for _, group in groupby(chunk, attrgetter("partition"))]
        await concurrently(ranges, lambda written: _compare(log, written))


async def _compare(log: Log, written: list[NewBatch]) -> None:
    name, start = written[0].partition, written[0].expected_offset
    stored = [(batch.base_offset, batch.data) async for batch in stored_batches(log, name, start)]
    if stored != [(batch.expected_offset, batch.data) for batch in written]:
        raise Corrupt(f"the copy of {describe(name)} differs from the source after offset {start}")


async def stored_batches(log: Log, name: TopicPartition, offset: int) -> AsyncIterator[RecordBatch]:
    """Yield a partition's batches, from the one that contains `offset` to the end."""
    while offset < log.state.end_offset(name):
        for batch in await log.fetch(name, Offset(offset), READ_BYTES):
            yield batch
            offset = batch.last_offset + 1
