"""A broker on a real in-memory log, on virtual time."""

import asyncio
import random
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

from tests.support.kafka.broker_in_memory import CLUSTER_ID
from tidings.core.levels import NEWEST_LEVEL
from tidings.deployment.standalone import NoPeers, Storage
from tidings.engine.log import Log
from tidings.engine.settings import Settings
from tidings.engine.upkeep.batch_format import BatchFormat
from tidings.kafka.broker import Broker
from tidings.kafka.cluster.membership import alone
from tidings.kafka.serve import working
from tidings.kafka.server.runtime import Runtime
from tidings.kafka.settings import BrokerSettings
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.testing.clock import SimClock
from tidings.topics.workers import NoThreads


@asynccontextmanager
async def single_broker(
    *,
    order: MemoryOrderStore | None = None,
    blobs: MemoryBlobStore | None = None,
    log_settings: Settings | None = None,
    batch_format: BatchFormat | None = None,
    seed: str = "broker/n0",
    known_level: Callable[[], int] = lambda: NEWEST_LEVEL,
    **settings: Any,
) -> AsyncIterator[Broker]:
    """Run a broker on in-memory stores.

    To restart on the same stores, pass a different `seed`.
    """
    clock = SimClock(asyncio.get_running_loop().time)
    log = Log(
        order or MemoryOrderStore(),
        blobs or MemoryBlobStore(),
        peers=NoPeers("n0"),
        clock=clock,
        rng=random.Random(seed),
        settings=log_settings,
        batch_format=batch_format,
        known_level=known_level,
    )
    async with asyncio.TaskGroup() as tasks:
        node = tasks.create_task(log.run())
        yield Broker(log, clock, BrokerSettings(**settings), CLUSTER_ID)
        node.cancel()


@asynccontextmanager
async def working_broker(stores: Storage, **settings: Any) -> AsyncIterator[Broker]:
    """Run a broker with all its background tasks, as `tidings serve` does on a folder."""
    history = await stores.order.read(0, 10_000)
    loop = asyncio.get_running_loop()
    runtime = Runtime(
        clock=SimClock(loop.time),
        # A restart needs another incarnation, also if the journal's beginning is trimmed.
        rng=random.Random(repr(history) if isinstance(history, list) else loop.time()),
        make_workers=NoThreads,
    )
    async with working(stores, await alone(BrokerSettings(**settings), []), runtime) as broker:
        await broker.log.wait_until_recovered()
        yield broker
