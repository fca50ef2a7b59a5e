"""Every partition of a backlog gets its turn, however a client orders its requests."""

from contextlib import asynccontextmanager

import pytest

from tests.support.batch_builders import SampleRecord, batch_of
from tests.support.kafka.broker_in_memory import PEER, read_response, request_frame, response_bytes
from tests.support.kafka.fetch_orders import like_java, like_librdkafka, unchanged
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.deployment.standalone import FOLDER_ENGINE
from tidings.engine.log import NewBatch
from tidings.engine.settings import MIB
from tidings.kafka.handlers import fetch_planning
from tidings.kafka.server.request_handler import Peer
from tidings.protocol.batches.fetched import end_of
from tidings.types import TopicPartition

BATCH = batch_of([SampleRecord(value=bytes(100))])
OFFSETS = 4
COUNTS = [2, 6, 19, 20, 200, pytest.param(1000, marks=pytest.mark.extended)]


@asynccontextmanager
async def broker_with_backlog(count):
    async with single_broker(log_settings=FOLDER_ENGINE) as broker:
        await broker.log.create_topic("a", count)
        for _ in range(OFFSETS):
            await append(broker, range(count))
        yield broker


async def append(broker, numbers):
    await broker.log.append_all([NewBatch(TopicPartition("a", n), BATCH) for n in numbers])


class Consumer:
    """Takes at most one batch of each partition with each request."""

    def __init__(self, broker, count, max_bytes, next_order=unchanged, *, wants_session=False):
        self.broker, self.max_bytes = broker, max_bytes
        self.peer = Peer(PEER.client, PEER.listener)
        self.order, self.next_order = [*range(count)], next_order
        self.offsets = [0] * count
        self.session_id, self.epoch = 0, 0 if wants_session else -1

    async def fetch(self):
        partitions = [
            {"partition": n, "fetch_offset": self.offsets[n], "partition_max_bytes": len(BATCH)}
            for n in self.order
        ]
        topic_id = self.broker.log.state.topics["a"].topic_id
        values = {
            "topics": [{"topic_id": topic_id, "partitions": partitions}],
            "max_bytes": self.max_bytes,
            "session_id": self.session_id,
            "session_epoch": self.epoch,
        }
        data = await response_bytes(self.broker, request_frame("fetch", 16, values), self.peer)
        response = read_response("fetch", 16, data)
        served = []
        for result in response.responses[0].partitions:
            if result.records:
                self.offsets[result.partition_index] = end_of(result.records)
                served.append(result.partition_index)
        if response.session_id:
            self.session_id, self.epoch = response.session_id, self.epoch + 1
        # In a session, a request lists only the changes.
        self.order = served if self.session_id else self.next_order(self.order, served)
        return served


async def assert_even_progress(consumer):
    while min(consumer.offsets) < OFFSETS:
        assert 0 < len(await consumer.fetch()) < len(consumer.offsets)
        assert max(consumer.offsets) - min(consumer.offsets) <= 1


def per_response(count):
    return max(count // 7, 1)


@pytest.mark.parametrize("wants_session", [False, True])
@pytest.mark.parametrize("count", COUNTS)
@on_virtual_time
async def test_partitions_of_a_java_consumer_advance_together(count, wants_session):
    async with broker_with_backlog(count) as broker:
        max_bytes = per_response(count) * len(BATCH)
        consumer = Consumer(broker, count, max_bytes, like_java, wants_session=wants_session)
        await assert_even_progress(consumer)
        assert bool(consumer.session_id) == (wants_session and count >= 20)


@pytest.mark.parametrize("count", [2, 6, 19, 40])
@on_virtual_time
async def test_consumers_that_alternate_do_not_change_each_others_order(count):
    async with broker_with_backlog(count) as broker:
        consumers = [Consumer(broker, count, 1, like_librdkafka) for _ in range(2)]
        for number in range(count):
            assert [await consumer.fetch() for consumer in consumers] == [[number]] * 2


@pytest.mark.parametrize("next_order", [like_java, like_librdkafka, unchanged])
@pytest.mark.parametrize("count", COUNTS[1:])
@on_virtual_time
async def test_partitions_advance_together_if_the_broker_ends_responses(
    count, next_order, monkeypatch
):
    monkeypatch.setattr(fetch_planning, "RESPONSE_BYTES", per_response(count) * len(BATCH))
    monkeypatch.setattr(fetch_planning, "BYTES_PER_PARTITION", 0)
    monkeypatch.setattr("tidings.kafka.handlers.fetch_fast_path.BACKLOG_BYTES_MAX", 0)
    async with broker_with_backlog(count) as broker:
        # A response ends early only in a partition that has further records.
        await append(broker, range(count))
        await append(broker, range(count))
        await assert_even_progress(Consumer(broker, count, 50 * MIB, next_order))


@on_virtual_time
async def test_partitions_advance_together_if_librdkafka_fills_a_large_limit(monkeypatch):
    monkeypatch.setattr(fetch_planning, "RESPONSE_BYTES", 4 * len(BATCH))
    async with broker_with_backlog(40) as broker:
        await assert_even_progress(Consumer(broker, 40, 5 * len(BATCH), like_librdkafka))


@on_virtual_time
async def test_partition_that_was_idle_is_not_overtaken_forever(monkeypatch):
    monkeypatch.setattr(fetch_planning, "RESPONSE_BYTES", 1)
    monkeypatch.setattr(fetch_planning, "BYTES_PER_PARTITION", 0)
    monkeypatch.setattr("tidings.kafka.handlers.fetch_fast_path.BACKLOG_BYTES_MAX", 0)
    async with broker_with_backlog(6) as broker:
        consumer = Consumer(broker, 6, 50 * MIB, like_java)
        consumer.offsets[0] = OFFSETS
        assert await consumer.fetch() == [1, 2]
        await append(broker, [0])
        assert 0 in [number for _ in range(3) for number in await consumer.fetch()]


@on_virtual_time
async def test_connection_remembers_a_limited_number_of_partitions(monkeypatch):
    monkeypatch.setattr(fetch_planning, "RESPONSE_BYTES", 1)
    monkeypatch.setattr(fetch_planning, "BYTES_PER_PARTITION", 0)
    monkeypatch.setattr(fetch_planning, "CONNECTION_QUEUE_MAX", 29)
    monkeypatch.setattr("tidings.kafka.handlers.fetch_fast_path.BACKLOG_BYTES_MAX", 0)
    async with broker_with_backlog(30) as broker:
        consumer = Consumer(broker, 30, 50 * MIB)
        assert await consumer.fetch() == [0, 1]
        assert not consumer.peer.turn.fetch_queue
        consumer.order.pop()
        assert await consumer.fetch() == [0, 1]
        assert len(consumer.peer.turn.fetch_queue) == 29


@on_virtual_time
async def test_session_that_checks_only_its_front_serves_an_idle_partition_in_the_next_round():
    async with broker_with_backlog(200) as broker:
        consumer = Consumer(broker, 200, 4 * len(BATCH), wants_session=True)
        consumer.offsets[0] = OFFSETS
        for _ in range(60):
            assert 0 not in await consumer.fetch()
        await append(broker, [0])
        served = [number for _ in range(50) for number in await consumer.fetch()]
        assert sorted(served) == [*range(200)]


@on_virtual_time
async def test_session_gets_past_a_front_of_partitions_with_errors():
    async with broker_with_backlog(200) as broker:
        consumer = Consumer(broker, 200, 4 * len(BATCH), wants_session=True)
        assert await consumer.fetch() == [0, 1, 2, 3]
        for number in range(4, 150):
            await broker.log.delete_records(TopicPartition("a", number), 1)
        served = [number for _ in range(4) for number in await consumer.fetch()]
        assert served[:4] == [150, 151, 152, 153]


@on_virtual_time
async def test_session_does_not_give_the_remainder_to_the_same_partition_every_time():
    small = batch_of([SampleRecord(value=b"")])
    assert len(BATCH) // len(small) == 2
    async with single_broker(log_settings=FOLDER_ENGINE) as broker:
        await broker.log.create_topic("a", 20)
        for _ in range(30):
            await broker.log.append_all(
                [NewBatch(TopicPartition("a", n), small) for n in range(20)]
            )
        consumer = Consumer(broker, 20, 39 * len(small), wants_session=True)
        for _ in range(10):
            assert len(await consumer.fetch()) == 20
        assert max(consumer.offsets) - min(consumer.offsets) <= 1
