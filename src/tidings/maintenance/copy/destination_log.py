"""A log on the destination of a copy, which deletes nothing and reads back what it writes."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager
from dataclasses import replace
from random import Random
from typing import NoReturn

from tidings.core.levels import NEWEST_LEVEL
from tidings.core.pages import PageFormat
from tidings.deployment.memory_budget import scaled_engine
from tidings.deployment.standalone import ENGINE, NoPeers
from tidings.engine.calls.base import ban_of
from tidings.engine.log import Log
from tidings.engine.settings import MIB
from tidings.engine.upkeep.batch_format import BatchFormat
from tidings.errors import Corrupt, Indeterminate, Unavailable
from tidings.maintenance.copy.stores import CONCURRENT_BLOBS_MAX, RETRIES, Destination, for_each
from tidings.ports import Clock, Unsettled
from tidings.store_wrappers import BlobStoreWrapper, Call, OrderStoreWrapper, Send

CONCURRENT_CALLS_MAX = 100
"""The number of small writes in progress, which share entries."""

SETTINGS = replace(
    # The caches only need to hold what is about to be compared.
    scaled_engine(ENGINE, 0.15),
    spill_bytes_max=8 * MIB,
    uploads_max=CONCURRENT_BLOBS_MAX,
)


@asynccontextmanager
async def running_log(
    destination: Destination,
    clock: Clock,
    rng: Random,
    *,
    page_format: PageFormat | None = None,
    level: int = NEWEST_LEVEL,
    batch_format: BatchFormat | None = None,
    ban: str = "",
) -> AsyncIterator[Log]:
    """Run a log that applies neither retention nor compaction, and writes at most `level`.

    The block begins once the log has read its journal. `ban` is the reason of a `DeletionBan`.

    Raises:
        Unavailable: A store keeps failing. The error is in a group.
    """
    outages = _Outages()
    log = Log(
        OrderStoreWrapper(destination.order, outages.around),
        _ComparedBlobs(destination.blobs, outages.around),
        peers=NoPeers("copy"),
        clock=clock,
        rng=rng,
        settings=SETTINGS,
        page_format=page_format,
        known_level=lambda: level,
        batch_format=batch_format,
    )
    log.hold_records(lambda name: log.state.log_start_offset(name))  # noqa: PLW0108 -- a new state
    ban_of(log).reason = ban
    async with asyncio.TaskGroup() as tasks:
        node, watching = tasks.create_task(log.run(), name="log"), tasks.create_task(outages.run())
        await log.wait_until_recovered()
        yield log
        node.cancel()
        watching.cancel()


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


class _Outages:
    """Ends a copy whose destination keeps failing. A log would repeat the call forever."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._failing_since_s: dict[Call, float] = {}
        self._reason: asyncio.Future[str] = self._loop.create_future()

    async def run(self) -> NoReturn:
        raise Unavailable(f"{await self._reason}. Run the same command again to resume")

    async def around[T](self, call: Call, send: Send[T]) -> T:
        try:
            result = await send()
        except (Unavailable, Indeterminate) as error:
            self._note_failure(call, str(error))
            raise
        if isinstance(result, Unsettled):
            self._note_failure(call, result.reason)
        else:
            self._failing_since_s.pop(call, None)
        return result

    def _note_failure(self, call: Call, reason: str) -> None:
        since_s = self._failing_since_s.setdefault(call, self._loop.time())
        if self._loop.time() >= since_s + RETRIES.blob_timeout_s and not self._reason.done():
            self._reason.set_result(reason)
