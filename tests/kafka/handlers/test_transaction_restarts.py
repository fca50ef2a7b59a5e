"""Transactions of pre-KIP-890 clients continue after their broker is killed."""

import pytest
from kio.schema.errors import ErrorCode

from tests.kafka.handlers.test_transactions import TransactionalProducer
from tests.support.kafka.single_broker import single_broker
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.testing.loop import run


def run_across_restart(before, after, *, moves_to_a_cluster):
    async def main():
        order, blobs = MemoryOrderStore(is_exclusive=True), MemoryBlobStore()
        async with single_broker(order=order, blobs=blobs) as broker:
            await broker.log.create_topic("a")
            await broker.log.create_topic("b")
            client = TransactionalProducer(broker, uses_v2=False)
            await client.init()
            await before(client)
        order.is_exclusive = not moves_to_a_cluster
        async with single_broker(order=order, blobs=blobs, seed="next") as client.broker:
            await client.broker.log.wait_until_recovered()
            await after(client)

    run(main())


async def add(client):
    assert await client.add("a") == [ErrorCode.none]


async def commit(client):
    assert await client.produce(version=9) is ErrorCode.none
    assert await client.end() is ErrorCode.none


async def abort(client):
    assert await client.end(commit=False) is ErrorCode.none


async def produce_to_another_partition(client):
    assert await client.produce(topic="b", version=9) is ErrorCode.invalid_txn_state


@pytest.mark.parametrize("moves_to_a_cluster", [False, True])
@pytest.mark.parametrize("after", [commit, abort, produce_to_another_partition])
def test_added_partitions_survive_a_restart(after, moves_to_a_cluster):
    run_across_restart(add, after, moves_to_a_cluster=moves_to_a_cluster)


@pytest.mark.parametrize("is_commit", [True, False])
def test_transaction_outcome_cannot_be_reversed_after_a_restart(is_commit):
    async def end(client):
        assert await client.produce() is ErrorCode.none
        assert await client.end(commit=is_commit) is ErrorCode.none

    async def end_again(client):
        assert await client.end(commit=not is_commit) is ErrorCode.invalid_txn_state
        assert await client.end(commit=is_commit) is ErrorCode.none

    run_across_restart(end, end_again, moves_to_a_cluster=False)
