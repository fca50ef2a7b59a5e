"""No request blocks the event loop for long, and its cost is linear in its size.

The tests count function calls, because durations differ from run to run. Ten thousand calls take
one or two milliseconds.
"""

import asyncio
import sys
import uuid
from collections.abc import Callable, Iterator
from random import Random
from types import FrameType

import pytest

from tests.support.kafka.broker_in_memory import broker_on
from tests.support.kafka.large_requests import LargeRequests
from tests.support.kafka.memory_transport import MemoryTransport
from tidings.deployment.standalone import NoPeers
from tidings.engine.log import Log
from tidings.kafka.apis import API_OF_KEY, APIS, SASL_AUTHENTICATE_KEY, SASL_HANDSHAKE_KEY, Api
from tidings.kafka.broker import Broker
from tidings.kafka.server.connection import Connection
from tidings.kafka.server.connections import Connections
from tidings.protocol.wire.codec import API_VERSIONS_KEY
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.testing.clock import SimClock
from tidings.testing.loop import SimLoop, new_loop
from tidings.types import Offset, TopicPartition

CALLS_MAX = 12_000
"""The maximum number of calls between two yields to the loop."""

TOPICS, PARTITIONS = 200, 20
SIZE_RATIO = 4
"""How many times larger the large workload is than the small one."""

GROUPS = 1000

GROWTH_MAX = 1.2 * SIZE_RATIO
PACING_CALLS_MAX = 5000
"""Extra calls that only a large request makes, to free its items over many loop iterations."""

TIMEOUT_S = 100

PREREQUISITES = {
    "offset_fetch": "offset_commit",
    "offset_delete": "offset_commit",
    "describe_share_group_offsets": "alter_share_group_offsets",
    "delete_share_group_offsets": "alter_share_group_offsets",
}
"""For each API that reads or deletes data, the API that creates that data."""

API_PARAMS = [
    pytest.param(api, id=api.module)
    for api in APIS
    if api.key not in (API_VERSIONS_KEY, SASL_HANDSHAKE_KEY, SASL_AUTHENTICATE_KEY)
]


class CallCounter:
    """Counts function calls between yields to the loop, excluding work on other threads.

    It also replaces the broker's thread pool.
    """

    def __init__(self) -> None:
        self.total = 0
        self.longest = 0
        self._since_yield = 0

    def __enter__(self) -> None:
        self.total = self.longest = self._since_yield = 0
        sys.setprofile(self._on_event)

    def __exit__(self, *_: object) -> None:
        sys.setprofile(None)

    def _on_event(self, frame: FrameType, event: str, _: object) -> None:
        if event in ("call", "c_call"):
            # A call from the loop itself starts the next callback.
            is_yield = frame.f_code is SimLoop._run_until_done.__code__
            self._since_yield = 0 if is_yield else self._since_yield + 1
            self.total += 1
            self.longest = max(self.longest, self._since_yield)

    async def run[T](self, work: Callable[[], T]) -> T:
        """Run a function as if on another thread."""
        await asyncio.sleep(0)
        profiler = sys.getprofile()
        sys.setprofile(None)
        try:
            return work()
        finally:
            sys.setprofile(profiler)

    def close(self) -> None:
        """Do nothing."""


class World:
    """A broker with many topics, on its own event loop."""

    def __init__(self, topic_count: int = TOPICS) -> None:
        self._topic_count = topic_count
        self.loop = new_loop()
        self.calls = CallCounter()
        self.broker: Broker = self.loop.run_until_complete(self._start())

    async def _start(self) -> Broker:
        log = Log(
            MemoryOrderStore(is_exclusive=True),
            MemoryBlobStore(),
            peers=NoPeers("n1"),
            clock=SimClock(self.loop.time),
            rng=Random("1/n1"),
        )
        broker = broker_on(log)
        broker.workers = self.calls
        self._connections = Connections(broker.settings)
        self._tasks = asyncio.TaskGroup()
        await self._tasks.__aenter__()
        self._tasks.create_task(log.run())
        self._tasks.create_task(broker.run())
        await log.barrier()
        return broker

    async def _create_topics(self) -> None:
        """Create the topics, or recreate them if an earlier request deleted them."""
        log = self.broker.log
        names = [f"t{index}" for index in range(self._topic_count)]
        async with asyncio.TaskGroup() as tasks:
            for name in names:
                if name not in log.state.topics:
                    tasks.create_task(log.create_topic(name, PARTITIONS))
        ids = [uuid.UUID(bytes=log.state.topics[name].topic_id) for name in names]
        self.requests = LargeRequests(self._topic_count, PARTITIONS, ids)

    def connect(self) -> tuple[Connection, MemoryTransport]:
        connection = Connection(self.broker, self._tasks, self._connections)
        transport = MemoryTransport(connection)
        connection.connection_made(transport)
        return connection, transport

    async def send_large_request(self, api: Api) -> None:
        """Send a large request and then, on another connection, a small one."""
        await self._create_topics()
        connection, transport = self.connect()
        other, other_transport = self.connect()
        frame = self.requests.frame(api)
        versions = self.requests.frame(API_OF_KEY[API_VERSIONS_KEY])
        with self.calls:
            connection.data_received(len(frame).to_bytes(4, "big") + frame)
            other.data_received(len(versions).to_bytes(4, "big") + versions)
            async with asyncio.timeout(TIMEOUT_S):
                while not transport.sent:
                    assert transport.state == "open", "the broker rejected the request"
                    # Virtual time advances only when all other tasks are idle.
                    await asyncio.sleep(0.001)
                    assert other_transport.sent, "the small request was blocked"
        transport.abort()
        other_transport.abort()


@pytest.fixture(scope="module")
def worlds() -> Iterator[list[World]]:
    # The first world only warms up the codec caches and is not measured.
    worlds = [World(TOPICS // SIZE_RATIO), World(TOPICS // SIZE_RATIO), World(TOPICS)]
    yield worlds
    for world in worlds:
        world.loop.cancel_all()


@pytest.mark.extended
@pytest.mark.parametrize("api", API_PARAMS)
def test_large_request_yields_to_the_loop_and_has_linear_cost(
    worlds: list[World], api: Api
) -> None:
    for world in worlds:
        for module in (PREREQUISITES.get(api.module), api.module):
            for candidate in APIS:
                if candidate.module == module:
                    world.loop.run_until_complete(world.send_large_request(candidate))
    _, smaller, larger = (world.calls for world in worlds)
    assert larger.longest <= CALLS_MAX
    assert larger.total <= GROWTH_MAX * smaller.total + PACING_CALLS_MAX


def test_listing_many_groups_yields_to_the_loop() -> None:
    world = World(1)

    async def main() -> None:
        log = world.broker.log
        await log.create_topic("read")
        offsets = {TopicPartition("read", 0): Offset(0)}
        async with asyncio.TaskGroup() as tasks:
            for number in range(GROUPS):
                tasks.create_task(log.commit_offsets(f"group-{number}", offsets))
        await world.send_large_request(next(api for api in APIS if api.module == "list_groups"))

    world.loop.run_until_complete(main())
    world.loop.cancel_all()
    assert world.calls.total > CALLS_MAX, "too few groups to require a yield"
    assert world.calls.longest <= CALLS_MAX
