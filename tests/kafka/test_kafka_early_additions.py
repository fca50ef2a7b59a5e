"""Producers of older clients go on before the journal has the partitions that they added."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest
from broker_in_memory import call
from kio.schema.errors import ErrorCode
from lone_broker import lone_broker
from test_kafka_transactions import RETRIABLE, Client

from tidings.core.transactions import Status
from tidings.errors import Unavailable
from tidings.kafka.broker import Broker
from tidings.ports import AppendOutcome
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.testing.loop import run
from tidings.topics.transactions.transaction_coordinator import CHECK_INTERVAL_S
from tidings.types import Slot

Scenario = Callable[[Broker, Client], Awaitable[None]]


class Store(MemoryOrderStore):
    """An order store for one broker, which can refuse entries."""

    def __init__(self) -> None:
        super().__init__(is_exclusive=True)
        self.refuses = False

    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        if self.refuses:
            raise Unavailable("the disk is full")
        return await super().append(slot, entry)


def with_producer(first: Scenario, after_restart: Scenario | None = None) -> None:
    """Carry out scenarios with one producer; the broker restarts in between."""

    async def main() -> None:
        order, blobs, client = Store(), MemoryBlobStore(), None
        for scenario in filter(None, (first, after_restart)):
            async with lone_broker(order=order, blobs=blobs, seed=scenario.__name__) as broker:
                await broker.log.wait_until_recovered()
                if client is None:
                    await broker.log.create_topic("a")
                    await broker.log.create_topic("b")
                    client = Client(broker, is_new=False)
                    await client.init()
                client.broker = broker
                await scenario(broker, client)

    run(main())


def status_of(broker: Broker) -> Status:
    return broker.log.state.transactions.by_id["t"].status


async def add(broker: Broker, client: Client) -> None:
    """Add a partition to a transaction, which writes nothing yet."""
    next_slot = broker.log.state.next_slot
    assert await client.add("a") == [ErrorCode.none]
    assert broker.log.state.next_slot == next_slot


def test_transaction_of_an_older_client_takes_two_entries() -> None:
    async def scenario(broker: Broker, client: Client) -> None:
        next_slot = broker.log.state.next_slot
        for count in (1, 2):
            assert await client.produce() is ErrorCode.none
            assert await client.end() is ErrorCode.none
            assert broker.log.state.next_slot == next_slot + 2 * count
            assert status_of(broker) is Status.COMMITTED

    with_producer(scenario)


def test_addition_is_written_with_the_batch_that_is_sent_again() -> None:
    async def scenario(broker: Broker, client: Client) -> None:
        await add(broker, client)
        store = broker.log.journal.store
        assert isinstance(store, Store)
        store.refuses = True
        assert await client.produce(version=9) in RETRIABLE
        store.refuses = False
        assert await client.produce(version=9) is ErrorCode.none
        assert await client.end() is ErrorCode.none

    with_producer(scenario)


def test_addition_without_records_is_written_soon() -> None:
    async def scenario(broker: Broker, client: Client) -> None:
        async with asyncio.TaskGroup() as tasks:
            upkeep = tasks.create_task(broker.run())
            await asyncio.sleep(0)
            await add(broker, client)
            await asyncio.sleep(CHECK_INTERVAL_S)
            assert status_of(broker) is Status.OPEN
            upkeep.cancel()

    with_producer(scenario)


def test_tools_see_a_transaction_without_records() -> None:
    async def scenario(broker: Broker, client: Client) -> None:
        await add(broker, client)
        listed = await call(
            broker, "list_transactions", 0, state_filters=["Ongoing"], producer_id_filters=[]
        )
        assert [each.transactional_id for each in listed.transaction_states] == ["t"]

    with_producer(scenario)


@pytest.mark.parametrize("commit", [True, False])
def test_transaction_without_records_can_end(commit: bool) -> None:
    async def scenario(broker: Broker, client: Client) -> None:
        await add(broker, client)
        assert await client.end(commit=commit) is ErrorCode.none
        assert status_of(broker) is (Status.COMMITTED if commit else Status.ABORTED)
        assert await client.produce(version=9) is ErrorCode.invalid_txn_state

    with_producer(scenario)


def test_producer_goes_on_after_a_restart_that_lost_its_addition() -> None:
    async def produce(_broker: Broker, client: Client) -> None:
        assert await client.produce(version=9) is ErrorCode.none
        assert await client.end() is ErrorCode.none
        # From now on the broker knows what it has answered.
        assert await client.produce(version=9) is ErrorCode.invalid_txn_state

    async def abort(_broker: Broker, client: Client) -> None:
        assert await client.end(commit=False) is ErrorCode.none
        assert await client.produce(version=9) is ErrorCode.invalid_txn_state

    for after_restart in (produce, abort):
        with_producer(add, after_restart)


def test_batch_for_a_partition_that_was_not_added_is_refused() -> None:
    async def scenario(broker: Broker, client: Client) -> None:
        await add(broker, client)
        assert await client.produce(topic="b", version=9) is ErrorCode.invalid_txn_state

    with_producer(scenario)
