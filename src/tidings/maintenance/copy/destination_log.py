"""A log on the destination of a copy, which deletes nothing and reads back what it writes."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager
from dataclasses import replace
from random import Random

from tidings.core.levels import NEWEST_LEVEL
from tidings.core.pages import PageFormat
from tidings.deployment.memory_budget import scaled_engine
from tidings.deployment.standalone import ENGINE, NoPeers
from tidings.engine.log import Log
from tidings.engine.settings import MIB
from tidings.engine.upkeep.batch_format import BatchFormat
from tidings.errors import Corrupt
from tidings.maintenance.copy.stores import CONCURRENT_BLOBS_MAX, Destination, for_each
from tidings.ports import Clock
from tidings.store_wrappers import (
    BlobStoreWrapper,
)

CONCURRENT_CALLS_MAX = 100
"""The number of small writes in progress, which share entries."""

SETTINGS = replace(
    # The caches only need to hold what is about to be compared.
    scaled_engine(ENGINE, 0.15),
    spill_bytes_max=8 * MIB,
    uploads_max=CONCURRENT_BLOBS_MAX,
)


def new_log(
    destination: Destination,
    clock: Clock,
    rng: Random,
    *,
    page_format: PageFormat | None = None,
    level: int = NEWEST_LEVEL,
    batch_format: BatchFormat | None = None,
) -> Log:
    """Return a log that applies neither retention nor compaction, and writes at most `level`."""
    log = Log(
        destination.order,
        _ComparedBlobs(destination.blobs),
        peers=NoPeers("copy"),
        clock=clock,
        rng=rng,
        settings=SETTINGS,
        page_format=page_format,
        known_level=lambda: level,
        batch_format=batch_format,
    )
    log.hold_records(lambda name: log.state.log_start_offset(name))  # noqa: PLW0108 -- a new state
    return log


@asynccontextmanager
async def running(log: Log) -> AsyncIterator[Log]:
    """Run a log for the duration of the block, which begins once the log has read its journal."""
    async with asyncio.TaskGroup() as tasks:
        node = tasks.create_task(log.run(), name="log")
        await log.wait_until_recovered()
        yield log
        node.cancel()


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
