"""A simulated broker without sockets, whose clients call its components directly.

This is much cheaper than `cluster_world`, so a run can have many more requests.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from random import Random

from tidings.core.levels import NEWEST_LEVEL
from tidings.core.pages import IN_SEGMENTS, PageFormat
from tidings.deployment.standalone import NoPeers
from tidings.engine.log import Log
from tidings.kafka.broker import Broker
from tidings.kafka.settings import BrokerSettings
from tidings.simulator.faults.fault_model import FaultModel
from tidings.simulator.nodes.faulty_stores import FaultyOrderStore
from tidings.simulator.nodes.incarnation import Incarnation
from tidings.simulator.nodes.storage import MemoryStorage
from tidings.simulator.plan import Plan
from tidings.simulator.trace import Trace
from tidings.simulator.world import Links, SimNode, World
from tidings.topics.share_retention import first_unfinished


class NoResponse(Exception):
    """The broker is down, or was killed before it responded."""


class SingleBroker(SimNode):
    """The broker, across restarts."""

    broker: Broker
    begun_s: float
    tasks: asyncio.TaskGroup | None = None
    """The tasks that end with its current process."""

    @property
    def log(self) -> Log | None:
        """See `SimNode`."""
        return None if self.life is None else self.broker.log


class SingleBrokerWorld(World[SingleBroker]):
    """One broker, and its stores."""

    def __init__(
        self, plan: Plan, tasks: asyncio.TaskGroup, trace: Trace, settings: BrokerSettings
    ) -> None:
        super().__init__(plan, tasks, trace, FaultModel(plan, trace), [SingleBroker("n0")])
        self.network = Links()
        self.storage: MemoryStorage = MemoryStorage(plan)
        self.known_level = NEWEST_LEVEL
        """The highest format level that the broker may use."""
        self._settings = settings

    @property
    def node(self) -> SingleBroker:
        """The broker, across restarts."""
        return self.nodes[0]

    @property
    def page_format(self) -> PageFormat:
        """See `World`."""
        return IN_SEGMENTS

    def _begin(self, node: SingleBroker) -> Incarnation:
        life = self._new_life(node)
        log = Log(
            FaultyOrderStore(self.storage.order, life, self.trace),
            self.storage.blobs_of(life, self.trace),
            peers=NoPeers(node.node_id),
            clock=node.clock,
            rng=Random(f"{self.plan.seed}/life {life.number}"),
            settings=self.plan.settings,
            page_format=self.page_format,
            known_level=lambda: self.known_level,
        )
        log.hold_records(partial(first_unfinished, log))
        node.broker = Broker(log, node.clock, self._settings, cluster_id="simulated")
        node.begun_s = asyncio.get_running_loop().time()
        life.task = self._tasks.create_task(self._live(node))
        return life

    async def _live(self, node: SingleBroker) -> None:
        async with asyncio.TaskGroup() as node.tasks:
            node.tasks.create_task(node.broker.log.run())
            node.tasks.create_task(node.broker.run())

    def _end_life(self, node: SingleBroker, life: Incarnation) -> None:
        super()._end_life(node, life)
        node.tasks = None

    async def execute[T](self, request: Callable[[Broker], Awaitable[T]]) -> T:
        """Execute a request, which is cancelled if the broker is killed.

        Raises:
            NoResponse: The outcome is unknown.
        """
        if self.node.tasks is None:
            raise NoResponse

        async def execute(broker: Broker) -> T:
            await broker.log.wait_until_recovered()
            return await request(broker)

        task = self.node.tasks.create_task(execute(self.node.broker))
        ended = asyncio.Event()
        task.add_done_callback(lambda _: ended.set())
        await ended.wait()
        if task.cancelled():
            raise NoResponse
        return task.result()
