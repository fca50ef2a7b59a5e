"""A log on the destination of a copy, which deletes nothing and reads back what it writes."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager
from dataclasses import replace
from itertools import groupby, islice
from operator import attrgetter
from random import Random

from tidings.deployment.memory_budget import scaled_engine
from tidings.deployment.standalone import ENGINE, NoPeers
from tidings.engine.log import Log, NewBatch
from tidings.engine.read.batches import RecordBatch
from tidings.engine.settings import MIB
from tidings.errors import Corrupt, TidingsError
from tidings.maintenance.copy.stores import CONCURRENT_BLOBS_MAX, Destination, for_each
from tidings.maintenance.kafka_copy.snapshot import describe
from tidings.ports import Clock
from tidings.store_wrappers import (
    BlobStoreWrapper,
)
from tidings.types import Offset, TopicPartition

APPENDED_BATCHES_MAX = 1000
"""The number of batches in one append. They fit into an entry even with the longest topic name."""

CONCURRENT_CALLS_MAX = 100
"""The number of small writes in progress, which share entries."""

READ_BYTES = MIB

SETTINGS = replace(
    # The caches only need to hold what is about to be compared.
    scaled_engine(ENGINE, 0.15),
    spill_bytes_max=8 * MIB,
    uploads_max=CONCURRENT_BLOBS_MAX,
)


@asynccontextmanager
async def open_log(destination: Destination, clock: Clock, rng: Random) -> AsyncIterator[Log]:
    """Run a log that has read the destination's journal, as a starting broker would."""
    blobs = _ComparedBlobs(destination.blobs)
    log = Log(
        destination.order, blobs, peers=NoPeers("copy"), clock=clock, rng=rng, settings=SETTINGS
    )
    # Only the source decides what is deleted. Without a batch format, nothing is compacted either.
    log.hold_records(lambda name: log.state.log_start_offset(name))  # noqa: PLW0108 -- a new state
    async with asyncio.TaskGroup() as tasks:
        node = tasks.create_task(log.run(), name="log")
        await log.wait_until_recovered()
        yield log
        node.cancel()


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


async def concurrently[T](items: Iterable[T], call: Callable[[T], Awaitable[object]]) -> None:
    """Make a small call to the log for each item."""
    await for_each(list(items), call, CONCURRENT_CALLS_MAX)


class _ComparedBlobs(BlobStoreWrapper):
    """Reads each blob back before an entry names it. The log's own reads may come from a cache."""

    async def put(self, name: str, data: bytes) -> None:
        """See `BlobStore`."""
        await super().put(name, data)
        if await self.get(name) != data:
            raise Corrupt(f"the destination does not return blob {name} as it was written")
