"""A delayed request for one transaction must not affect the producer's next transaction."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from random import Random
from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.single_broker import single_broker
from tidings.core.entry import EndTransaction, InTransaction, ProducerStamp
from tidings.core.results import TransactionEnded
from tidings.core.transactions import Status
from tidings.deployment.standalone import NoPeers
from tidings.engine.log import Log, NewBatch
from tidings.errors import TidingsError, Unavailable
from tidings.kafka.broker import Broker
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.testing.clock import SimClock
from tidings.testing.loop import run
from tidings.topics.transactions.transaction_coordinator import TransactionCoordinator
from tidings.types import TopicPartition

A = TopicPartition("a", 0)
TIMEOUT_MS = 10_000
NAMES = ("t0", "t1", "t2")


async def abort_overdue(broker: Broker) -> None:
    await broker.transactions.abort_overdue()


async def write_markers(broker: Broker) -> None:
    """Abort the first transaction with WriteTxnMarkers, as Kafka's admin tools do."""
    by_id = broker.log.state.transactions.by_id
    markers = [
        {
            "producer_id": by_id[name].producer_id,
            "producer_epoch": by_id[name].epoch,
            "transaction_result": False,
            "coordinator_epoch": 0,
            "topics": [{"name": "a", "partition_indexes": [0]}],
        }
        for name in NAMES[:1]
    ]
    written = await call(broker, "write_txn_markers", 1, markers=markers)
    assert written.markers[0].topics[0].partitions[0].error_code is ErrorCode.none


@pytest.mark.parametrize("raises_epoch", [True, False])
@pytest.mark.parametrize("abort", [abort_overdue, write_markers])
def test_delayed_abort_does_not_affect_the_next_transaction(
    abort: Callable[[Broker], Awaitable[None]],
    raises_epoch: bool,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def scenario(broker: Broker) -> None:
        log, coordinator = broker.log, broker.transactions
        await log.create_topic("a")
        identities = {}
        for name in NAMES:
            producer = await coordinator.register(name, TIMEOUT_MS)
            identities[name] = producer.producer_id, producer.epoch
            await coordinator.add(InTransaction(name, *identities[name], joins=True), [A])
        await asyncio.sleep(TIMEOUT_MS / 1000)
        end_transaction = log.end_transaction

        async def delayed_end(request: EndTransaction) -> TransactionEnded:
            """Let every producer commit and start a new transaction before the abort is applied."""
            monkeypatch.undo()
            for name in NAMES:
                ended = await coordinator.end(
                    name, identities[name], is_commit=True, raises_epoch=raises_epoch
                )
                identities[name] = ended.producer_id, ended.epoch
                await coordinator.add(InTransaction(name, *identities[name], joins=True), [A])
            return await end_transaction(request)

        monkeypatch.setattr(log, "end_transaction", delayed_end)
        await abort(broker)
        for name in NAMES:
            transaction = log.state.transactions.by_id[name]
            assert (transaction.status, transaction.number) == (Status.OPEN, 2), name

    async def main() -> None:
        async with single_broker() as broker:
            await scenario(broker)

    run(main())


@asynccontextmanager
async def coordinators() -> AsyncIterator[list[tuple[Log, TransactionCoordinator]]]:
    """Run two nodes that communicate only through their journal."""
    clock = SimClock(asyncio.get_running_loop().time)
    order, blobs = MemoryOrderStore(), MemoryBlobStore()
    logs = [
        Log(order, blobs, peers=NoPeers("n0"), clock=clock, rng=Random(number))
        for number in range(2)
    ]
    async with asyncio.TaskGroup() as tasks:
        running = [tasks.create_task(log.run()) for log in logs]
        yield [(log, TransactionCoordinator(log, clock)) for log in logs]
        for task in running:
            task.cancel()


def test_delayed_v1_add_partitions_does_not_start_a_transaction(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The producer has already committed through another broker and would never end it."""

    async def main() -> None:
        async with coordinators() as ((log, first), (other, second)), asyncio.TaskGroup() as tasks:
            await log.create_topic("a")
            producer = await first.register("t", TIMEOUT_MS)
            identity = producer.producer_id, producer.epoch
            claim = InTransaction("t", *identity, joins=True)
            gate, add = asyncio.Event(), log.add_to_transaction

            async def add_late(*operation: Any) -> None:
                await gate.wait()
                await add(*operation)

            monkeypatch.setattr(log, "add_to_transaction", add_late)
            late = tasks.create_task(first.add(claim, [A]))
            await asyncio.sleep(1)
            await other.barrier()
            assert await second.add(claim, [A])
            in_transaction = InTransaction("t", *identity)
            stamp = ProducerStamp(*identity, 0)
            assert await other.append_all(
                [NewBatch(A, b"x", 1, stamp, transaction=in_transaction)]
            ) == [0]
            await second.end("t", identity, is_commit=True, raises_epoch=False)
            gate.set()
            assert not await late
            transaction = log.state.transactions.by_id["t"]
            assert (transaction.status, transaction.number) == (Status.COMMITTED, 1)

    run(main())


def test_delayed_v1_commit_does_not_end_the_next_transaction(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def main() -> None:
        async with coordinators() as ((log, first), (other, second)), asyncio.TaskGroup() as tasks:
            await log.create_topic("a")
            producer = await first.register("t", TIMEOUT_MS)
            identity = producer.producer_id, producer.epoch
            claim = InTransaction("t", *identity, joins=True)
            assert await first.add(claim, [A])
            gate, end = asyncio.Event(), log.end_transaction

            async def end_late(request: EndTransaction) -> TransactionEnded:
                await gate.wait()
                return await end(request)

            monkeypatch.setattr(log, "end_transaction", end_late)
            commit = {"is_commit": True, "raises_epoch": False}
            late = tasks.create_task(_outcome_of(first.end("t", identity, **commit)))
            await asyncio.sleep(1)
            await other.barrier()
            await second.end("t", identity, **commit)
            assert await second.add(claim, [A])
            gate.set()
            assert isinstance(await late, Unavailable)
            transaction = log.state.transactions.by_id["t"]
            assert (transaction.status, transaction.number) == (Status.OPEN, 2)

    run(main())


async def _outcome_of(call: Awaitable[TransactionEnded]) -> TransactionEnded | TidingsError:
    try:
        return await call
    except TidingsError as error:
        return error


def test_request_to_a_lagging_node_succeeds_on_retry() -> None:
    async def main() -> None:
        async with coordinators() as ((log, first), (other, second)):
            await log.create_topic("a")
            await other.barrier()
            producer = await first.register("t", TIMEOUT_MS)
            identity = producer.producer_id, producer.epoch
            claim = InTransaction("t", *identity, joins=True)
            # The second node has not seen the producer yet.
            assert not await second.add(claim, [A])
            assert await second.add(claim, [A])
            await second.end("t", identity, is_commit=True, raises_epoch=False)
            # The first node has not seen the commit yet.
            assert not await first.add(claim, [A])
            assert await first.add(claim, [A])
            transaction = log.state.transactions.by_id["t"]
            assert (transaction.status, transaction.number) == (Status.OPEN, 2)

    run(main())
