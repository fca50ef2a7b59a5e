"""Long-lived producers that no other client fences, and that work through every fault.

Each producer sends its requests to a random node, and retries at another after a timeout, so some
requests arrive late. The producers' topic is deleted and recreated at random. Occasionally all
nodes are cut off from the order store for longer than the transaction timeout.
"""

import asyncio
import contextlib
from collections.abc import Callable, Coroutine
from enum import Enum
from functools import partial
from random import Random
from typing import Any, Final, cast

from tidings.core.entry import InTransaction, ProducerStamp
from tidings.core.transactions import ProducerIdentity
from tidings.engine.log import Log, NewBatch
from tidings.errors import (
    Fenced,
    Indeterminate,
    NoTransaction,
    OutOfOrderSequence,
    ProducerFenced,
    TidingsError,
    Unavailable,
    UnknownProducer,
    UnknownTopicOrPartition,
)
from tidings.simulator.nodes.incarnation import Incarnation
from tidings.simulator.nodes.node_world import EngineNode, NodeWorld
from tidings.system.shielding import shielded
from tidings.topics.transactions.transaction_coordinator import TransactionCoordinator
from tidings.types import TopicPartition

TOPIC: Final = "made-again"

PARTITIONS: Final = [TopicPartition(TOPIC, 0), TopicPartition(TOPIC, 1)]

TIMEOUT_MS: Final = 300
"""The transaction timeout."""

REQUEST_TIMEOUTS_S: Final = (0.02, 0.1, 1.0)
"""A producer retries at another node after one of these timeouts."""

RETRY_S: Final = 0.01
"""The pause before a request is sent again."""

DELETIONS_PER_S: Final = 1.0

OUTAGES_PER_S: Final = 0.4

OUTAGE_S: Final = (TIMEOUT_MS / 1000, 3 * TIMEOUT_MS / 1000)
"""The shortest and the longest duration of a store outage."""

LATE_SHARE: Final = 0.1
"""The fraction of older clients' transactions in which a copy of the first request arrives late."""

IDLE_S: Final = 2 * TIMEOUT_MS / 1000
"""The pause after a late request: long enough for an abandoned transaction to time out."""

CHECKS_PER_S: Final = 5.0
"""How often each node looks for expired transactions."""


_REFUSALS = (Fenced, ProducerFenced, UnknownProducer, NoTransaction, OutOfOrderSequence)


class ProducerKind(Enum):
    """How a producer works."""

    IDEMPOTENT = "without transactions"
    OLDER = "keeps its epoch, and adds partitions beforehand"
    NEWER = "gets an epoch for each transaction"


class _Replaced(Exception):
    """The producer was rejected for a valid reason, and must register again."""


def produce_steadily(world: NodeWorld, tasks: asyncio.TaskGroup) -> list[asyncio.Task[None]]:
    """Start this module's clients, and return their tasks."""
    acts: list[Coroutine[Any, Any, None]] = [
        *(keep_producing(world, number) for number in range(world.plan.steady_producers)),
        *(abort_overdue(world, node) for node in world.nodes),
        recreate_topic(world),
        cause_outages(world),
    ]
    return [tasks.create_task(client) for client in acts]


async def keep_producing(world: NodeWorld, number: int) -> None:
    """Produce through any node, until cancelled."""
    async with asyncio.TaskGroup() as tasks:
        producer = SteadyProducer(world, number, tasks)
        while True:
            with contextlib.suppress(_Replaced):
                await producer.register()
                while True:
                    await producer.work()


async def recreate_topic(world: NodeWorld) -> None:
    """Delete the producers' topic at random times, until cancelled. Producers recreate it."""
    rng = Random(f"{world.plan.seed}/made again")
    while True:
        await asyncio.sleep(rng.expovariate(DELETIONS_PER_S))
        node = rng.choice(world.nodes)
        if node.log is not None:
            with contextlib.suppress(TidingsError, TimeoutError):
                async with asyncio.timeout(max(REQUEST_TIMEOUTS_S)):
                    await node.log.delete_topic(TOPIC)


async def cause_outages(world: NodeWorld) -> None:
    """Repeatedly cut all nodes off from the stores for longer than the transaction timeout."""
    rng = Random(f"{world.plan.seed}/outages")
    while True:
        await asyncio.sleep(rng.expovariate(OUTAGES_PER_S))
        lives = [node.life for node in world.nodes if node.life is not None]
        world.trace.count("outage longer than a time-out")
        for life in lives:
            life.is_cut_off = True
        await asyncio.sleep(rng.uniform(*OUTAGE_S))
        for life in lives:
            life.reach_stores()


async def abort_overdue(world: NodeWorld, node: EngineNode) -> None:
    """Abort expired transactions, as each broker does, until cancelled."""
    rng = Random(f"{world.plan.seed}/overdue/{node.node_id}")
    while True:
        await asyncio.sleep(rng.expovariate(CHECKS_PER_S))
        if node.log is not None:
            await TransactionCoordinator(node.log, node.clock).abort_overdue()


class SteadyProducer:
    """A long-lived producer, which registers again whenever it is rejected."""

    def __init__(self, world: NodeWorld, number: int, tasks: asyncio.TaskGroup) -> None:
        self._world = world
        self._tasks = tasks
        self._name = f"steady-{number}"
        self._kind = list(ProducerKind)[number % len(ProducerKind)]
        self._rng = Random(f"{world.plan.seed}/{self._name}")
        self._held: ProducerIdentity = (-1, -1)
        # The next sequence number of each partition.
        self._sequences = dict.fromkeys(PARTITIONS, 0)
        # Loop time at which the first request of the transaction was sent.
        self._began_s = 0.0

    async def register(self) -> None:
        """Get a producer id and epoch."""
        self._began_s = asyncio.get_running_loop().time()
        self._sequences = dict.fromkeys(PARTITIONS, 0)
        if self._kind is ProducerKind.IDEMPOTENT:
            self._held = await self._ask(lambda log, _: log.allocate_producer_id()), 0
            return
        registered = await self._ask(
            lambda _, coordinator: coordinator.register(self._name, TIMEOUT_MS)
        )
        self._held = registered.producer_id, registered.epoch

    async def work(self) -> None:
        """Write some batches, in a transaction if the producer is transactional."""
        await asyncio.sleep(self._rng.uniform(0, 0.05))
        self._began_s = asyncio.get_running_loop().time()
        if self._kind is ProducerKind.IDEMPOTENT:
            await self._append(self._rng.choice(PARTITIONS), None)
            return
        is_newer = self._kind is ProducerKind.NEWER
        claim = InTransaction(self._name, *self._held, joins=True)
        comes_late = None
        if not is_newer:
            if self._rng.random() < LATE_SHARE:
                comes_late = self._send_late_request(claim)
            await self._ask(partial(_add, claim))
        within = InTransaction(self._name, *self._held, joins=is_newer)
        for partition in PARTITIONS:
            # A newer client starts at sequence 0, which a recreated partition requires of it.
            for _ in range(1 if is_newer else self._rng.randint(1, 3)):
                await self._append(partition, within)
        is_commit = self._rng.random() < 0.8
        ended = await self._ask(
            lambda _, coordinator: coordinator.end(
                self._name, self._held, is_commit=is_commit, raises_epoch=is_newer
            )
        )
        self._held = ended.producer_id, ended.epoch
        if is_newer:
            self._sequences = dict.fromkeys(PARTITIONS, 0)
        self._world.trace.count("steady transaction")
        if comes_late is not None:
            comes_late.reach_stores()
            await asyncio.sleep(IDLE_S)

    def _send_late_request(self, claim: InTransaction) -> Incarnation | None:
        """Send a transaction's first request so that it arrives after the transaction has ended."""
        node = self._rng.choice(self._world.nodes)
        if node.life is not None and node.log is not None:
            self._world.trace.count("request that comes late")
            node.life.is_cut_off = True
            coordinator = TransactionCoordinator(node.log, node.clock)
            self._tasks.create_task(_hold_error(coordinator.add(claim, PARTITIONS)))
        return node.life

    async def _append(self, name: TopicPartition, transaction: InTransaction | None) -> None:
        stamp = ProducerStamp(*self._held, self._sequences[name])
        batch = NewBatch(name, b"%d" % stamp.base_sequence, 1, stamp, transaction=transaction)

        async def append(log: Log, _: TransactionCoordinator) -> None:
            # Like a broker, do not append to an unknown topic.
            if not log.state.has_partition(name):
                raise UnknownTopicOrPartition("the node does not know the topic")
            (outcome,) = await log.append_all([batch])
            if isinstance(outcome, TidingsError):
                raise outcome

        await self._ask(append)
        self._sequences[name] += 1

    async def _ask[T](
        self, request: Callable[[Log, TransactionCoordinator], Coroutine[Any, Any, T]]
    ) -> T:
        """Send a request to random nodes until one returns a definite outcome."""
        while True:
            node = self._rng.choice(self._world.nodes)
            log = node.log
            if log is not None:
                try:
                    return await self._wait(request(log, TransactionCoordinator(log, node.clock)))
                except UnknownTopicOrPartition:
                    with contextlib.suppress(TidingsError, TimeoutError):
                        async with asyncio.timeout(max(REQUEST_TIMEOUTS_S)):
                            await log.create_topic(TOPIC, len(PARTITIONS))
                except TimeoutError, Unavailable, Indeterminate:
                    self._world.trace.count("steady request sent again")
                except _REFUSALS as error:
                    self._judge(error)
            await asyncio.sleep(RETRY_S)

    async def _wait[T](self, request: Coroutine[Any, Any, T]) -> T:
        """Wait for the response to a request, which keeps running if the producer times out.

        Raises:
            TimeoutError: The response did not arrive in time.
        """
        request_task = self._tasks.create_task(_hold_error(request))
        async with asyncio.timeout(self._rng.choice(REQUEST_TIMEOUTS_S)):
            result, error = await shielded(request_task)
        if error is not None:
            raise error
        return cast("T", result)

    def _judge(self, error: TidingsError) -> None:
        """Check that a rejection is justified: the producer was fenced, or timed out.

        Raises:
            _Replaced: The rejection is justified.
        """
        age_s = asyncio.get_running_loop().time() - self._began_s
        reason = ""
        if self._kind is not ProducerKind.IDEMPOTENT:
            if age_s >= TIMEOUT_MS / 1000:
                reason = "its time was up"
            elif self._world.auditor.was_replaced(self._name, self._held[1]):
                reason = "its own late request took its place"
            elif "clock-jump" in self._world.plan.intervals_s:
                reason = "clocks jumped"
        assert reason, (
            f"{self._name} ({self._kind.value}) was refused {age_s:.3f} s after it began: "
            f"{type(error).__name__}: {error}"
        )
        self._world.trace.count(f"steady producer refused: {reason}")
        raise _Replaced


async def _hold_error[T](call: Coroutine[Any, Any, T]) -> tuple[T | None, TidingsError | None]:
    try:
        return await call, None
    except TidingsError as error:
        return None, error


async def _add(claim: InTransaction, _: Log, coordinator: TransactionCoordinator) -> None:
    if not await coordinator.add(claim, PARTITIONS):
        raise Unavailable("the node was behind the journal")
