"""A transactional producer of librdkafka continues after its group's coordinator has left."""

import asyncio
import threading
from itertools import count

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from kio.schema.errors import ErrorCode

from tests.support.cluster.real_cluster import (
    BROKERS,
    PARTITIONS,
    WAIT_TIMEOUT_S,
    cluster_on,
    coordinator_of,
    create_topic,
    quiet,
    wait_until,
)
from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.connection_harness import frame
from tests.support.kafka.memory_transport import MemoryTransport
from tests.support.kafka.single_broker import single_broker
from tests.support.servers.skipping import start_or_skip
from tests.support.virtual_time import on_virtual_time
from tidings.kafka.server.connection import STUCK_TIMEOUT_S, Connection
from tidings.kafka.server.connections import Connections


@pytest.mark.parametrize("is_second_commit", [False, True])
@pytest.mark.parametrize("then", ["nothing", "offsets", "abort"])
@on_virtual_time
async def test_connection_is_closed_only_if_announced_offsets_stay_away(
    then, is_second_commit
) -> None:
    async with asyncio.timeout(30), single_broker() as broker, asyncio.TaskGroup() as tasks:
        upkeep = tasks.create_task(broker.run())
        await broker.log.create_topic("a")
        connection = Connection(broker, tasks, Connections(broker.settings))
        connection.connection_made(transport := MemoryTransport(connection))
        named = {"transactional_id": "t"}
        producer = await call(broker, "init_producer_id", 0, **named, transaction_timeout=60_000)
        named |= {"producer_id": producer.producer_id, "producer_epoch": producer.producer_epoch}

        async def announce() -> None:
            connection.data_received(frame("add_offsets_to_txn", 0, **named, group_id="g"))
            await asyncio.sleep(1)

        async def commit(offset: int) -> None:
            topics = [
                {"name": "a", "partitions": [{"partition_index": 0, "committed_offset": offset}]}
            ]
            response = await call(
                broker, "txn_offset_commit", 0, **named, group_id="g", topics=topics
            )
            assert response.topics[0].partitions[0].error_code is ErrorCode.none

        if is_second_commit:
            await announce()
            await commit(1)
        await announce()
        if then == "offsets":
            await commit(2)
        if then == "abort":
            await call(broker, "end_txn", 0, **named, committed=False)
        now_s = asyncio.get_running_loop().time()
        connection.check_timeouts(now_s)
        assert transport.state == "open"
        connection.check_timeouts(now_s + STUCK_TIMEOUT_S)
        assert (transport.state == "open") == (then != "nothing")
        upkeep.cancel()


@pytest.mark.extended
@pytest.mark.real
def test_librdkafka_sends_offsets_after_the_coordinator_has_left() -> None:
    with start_or_skip(lambda: cluster_on("postgres")) as cluster:
        create_topic(cluster, "news")
        leaving = cluster.brokers[1]
        groups = (f"group-{number}" for number in count())
        group = next(name for name in groups if coordinator_of(cluster, name) == leaving.address)
        servers = quiet({"bootstrap.servers": cluster.bootstrap})
        consumer = Consumer({**servers, "group.id": group})
        metadata = consumer.consumer_group_metadata()
        consumer.close()
        producer = Producer({**servers, "transactional.id": "scaled"})
        producer.init_transactions(WAIT_TIMEOUT_S)
        committed = []

        def transact(offset: int) -> None:
            producer.begin_transaction()
            for partition in range(PARTITIONS):
                producer.produce("news", b"x", partition=partition)
            producer.flush(WAIT_TIMEOUT_S)
            producer.send_offsets_to_transaction([TopicPartition("news", 0, offset)], metadata)
            producer.commit_transaction(WAIT_TIMEOUT_S)
            committed.append(offset)

        transact(1)
        leaving.stop()
        wait_until(lambda: len(producer.list_topics("news", WAIT_TIMEOUT_S).brokers) < BROKERS)
        # The call that hangs ignores its timeout.
        threading.Thread(target=transact, args=(2,), daemon=True).start()
        wait_until(lambda: committed == [1, 2])
