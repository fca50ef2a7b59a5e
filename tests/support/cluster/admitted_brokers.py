"""Brokers reduced to their admission and their heartbeats, on stores in memory."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from copy import deepcopy
from itertools import count
from random import Random

import msgspec

from tests.support.engine.single_node import A, make_log, running
from tests.support.stores.scripted import Request, ScriptedBlobs
from tidings.core.levels import NEWEST_LEVEL
from tidings.core.pages import IN_SEGMENTS
from tidings.deployment.admission import Admission, is_admission_blob
from tidings.deployment.location import ClusterLocation
from tidings.deployment.ownership import StorePair
from tidings.deployment.registrations import RELEASE, Registration
from tidings.errors import TidingsError, Unavailable
from tidings.kafka.cluster.node_ids import register
from tidings.kafka.cluster.presence import Presence
from tidings.kafka.cluster.settings import PresenceSettings
from tidings.stores.memory import MemoryOrderStore

ORDER_URL = "postgres://db/production"
BUCKET_URL = "s3://bucket/log"

CALL_S = 0.01

_numbers = count(1)


class Bucket(ScriptedBlobs):
    """A blob store whose puts take time, and may be refused or replicated."""

    def __init__(self, contents: dict[str, bytes] | None = None) -> None:
        super().__init__()
        self.contents = self._blobs
        self.contents.update(contents or {})
        self.refuses_puts = False
        self.replica: Bucket | None = None
        self.delay("put", CALL_S)
        self.refuse("put", "puts are refused", when=lambda _put: self.refuses_puts)
        self.after("put", self._replicate)

    def _replicate(self, put: Request, _result: None) -> None:
        if self.replica is not None:
            self.replica.contents[put.subject] = put.data

    def expire_admission_blobs(self) -> None:
        for name in list(filter(is_admission_blob, self.contents)):
            del self.contents[name]


def read_only_view(bucket: Bucket) -> ScriptedBlobs:
    """Return a bucket as a client without write permission sees it."""
    view = ScriptedBlobs(bucket)
    view.refuse("put delete", "access denied")
    return view


class HostName:
    """One name of a bucket. While it is dead, every call fails."""

    can_delete = True

    def __init__(self, bucket: Bucket) -> None:
        self.is_dead = False

        def guarded(call):
            async def resolve_and_call(*arguments):
                if self.is_dead:
                    raise Unavailable("no such host")
                return await call(*arguments)

            return resolve_and_call

        calls = bucket.put, bucket.get, bucket.get_range, bucket.delete
        self.put, self.get, self.get_range, self.delete = map(guarded, calls)


def new_stores(cluster_id: str = "first", order: str = ORDER_URL) -> StorePair:
    location = ClusterLocation(order=order, blobs=BUCKET_URL)
    return StorePair.at(MemoryOrderStore(inline_bytes_max=10), Bucket(), cluster_id, location)


def reached_at(stores: StorePair, *, order: str = ORDER_URL, blobs: str = BUCKET_URL) -> StorePair:
    """Return the same stores under other URLs."""
    location = ClusterLocation(order=order, blobs=blobs)
    return StorePair.at(stores.order, stores.blobs, stores.user.cluster_id, location)


def with_copied_bucket(stores: StorePair, url: str = "s3://copy/log") -> StorePair:
    return reached_at(stores._replace(blobs=Bucket(stores.blobs.contents)), blobs=url)


def with_cloned_order(stores: StorePair, url: str = ORDER_URL) -> StorePair:
    return reached_at(stores._replace(order=deepcopy(stores.order)), order=url)


async def write_record(stores: StorePair) -> None:
    """Append a record that is stored in a blob."""
    log = make_log(stores.order, stores.blobs, life=next(_numbers), page_format=IN_SEGMENTS)
    async with running(log):
        await log.append(A, b"too large for an entry", create_topic=True)


CURRENT = {"newest_level": NEWEST_LEVEL, "release": RELEASE}
"""The fields of a registration that tell versions apart."""

BEFORE_0_7 = {"newest_level": 10, "release": (0, 6)}


class Broker:
    """A broker from its start to its exit."""

    def __init__(self, stores: StorePair, tasks: asyncio.TaskGroup, port: int | None) -> None:
        self.stores = stores
        self._tasks = tasks
        self._number = next(_numbers)
        self._rng = Random(self._number)
        self.port = port or self._number
        self.admission = Admission(stores, self._rng, advertised=("host", self.port))
        self.blobs = self.admission.blobs
        self.exit_reason = ""
        self._running: list[asyncio.Task[None]] = []

    async def start(self, version: dict | None) -> None:
        """Start as `tidings serve` does. Another `version` only registers and sends heartbeats."""
        self._is_old = version is not None
        if not self._is_old:
            await self.admission.start()
        generation_id = lambda: self.admission.generation_id  # noqa: E731
        own = Registration(0, f"life {self._number}", "host", self.port, "host", 9, None, 0)
        own = msgspec.structs.replace(own, generation=generation_id(), **(version or CURRENT))
        settings, order = PresenceSettings(), self.stores.order
        own = await register(order, own, node_id=None, settings=settings)
        self.presence = Presence(
            order,
            own,
            settings=settings,
            is_linked=lambda _: False,
            generation_id=generation_id,
        )
        self.admission.observers.append(self.presence.hurry)
        await self.presence.discover()
        self.resume()
        await self.presence.introduce()

    def resume(self) -> None:
        self._running = [self._tasks.create_task(self.presence.serve())]
        if not self._is_old:
            self._running.append(self._tasks.create_task(self._stay_admitted()))

    async def _stay_admitted(self) -> None:
        try:
            await self.admission.run()
        except* TidingsError as errors:
            self.exit_reason = str(errors.exceptions[0])
            self.halt()

    def halt(self) -> None:
        """Kill or pause the broker."""
        for task in self._running:
            task.cancel()

    async def stop(self) -> None:
        self.halt()
        await self.presence.leave()


class Machines:
    """Starts brokers."""

    def __init__(self, tasks: asyncio.TaskGroup) -> None:
        self.tasks = tasks
        self.brokers: list[Broker] = []

    async def start(
        self, stores: StorePair, *, port: int | None = None, version: dict | None = None
    ) -> Broker:
        broker = Broker(stores, self.tasks, port)
        self.brokers.append(broker)
        await broker.start(version)
        return broker


@asynccontextmanager
async def machines() -> AsyncIterator[Machines]:
    """Kill all brokers at the end of the block."""
    async with asyncio.TaskGroup() as tasks:
        started = Machines(tasks)
        yield started
        for broker in started.brokers:
            broker.halt()
