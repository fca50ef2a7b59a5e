"""Incremental fetch sessions (KIP-227)."""

import asyncio
from collections import Counter

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from kio.schema.errors import ErrorCode

from tests.support.batch_builders import batch_of
from tests.support.kafka.broker_in_memory import call_as
from tests.support.kafka.guarded_broker import ADMIN, ALICE, allow, guarded_broker
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import Append, Entry, Inline, Submission, encode_entry
from tidings.engine.log import NewBatch
from tidings.kafka.broker import Broker
from tidings.kafka.state import fetch_sessions
from tidings.kafka.state.fetch_sessions import (
    EPOCH_MAX,
    FULL_SCAN_INTERVAL_S,
    IDLE_S,
    PARTITIONS_MIN,
)
from tidings.protocol.security.acls import Operation, ResourceType
from tidings.testing.loop import run
from tidings.types import Offset, TopicPartition

NONE = ErrorCode.none
PARTITION_COUNT = PARTITIONS_MIN


async def append(broker: Broker, partition: int) -> None:
    data = {"index": partition, "records": batch_of()}
    topics = [{"name": "news", "partition_data": [data]}]
    values = {"transactional_id": None, "acks": -1, "timeout": 1000, "topic_data": topics}
    response = await call_as(ADMIN, broker, "produce", 9, **values)
    assert response.responses[0].partition_responses[0].error_code == NONE


class Consumer:
    """Fetches like the Java client: a full request first, then only the changed partitions."""

    def __init__(
        self, broker: Broker, partitions: int = PARTITION_COUNT, topic: str = "news"
    ) -> None:
        self.broker = broker
        self.topic = topic
        self.positions = dict.fromkeys(range(partitions), 0)
        self.read: Counter[int] = Counter()
        self.session_id, self.epoch = 0, 0
        # The fetch offsets that this session has sent to the broker.
        self._sent_offsets: dict[int, int] = {}

    def forget(self) -> None:
        """Abandon the session."""
        self.epoch, self._sent_offsets = 0, {}

    async def fetch(self, max_wait: int = 0, max_bytes: int = 1_000_000) -> dict[int, ErrorCode]:
        """Fetch once; return the error code by partition, or a session error under the key -1."""
        changed = {
            partition: offset
            for partition, offset in self.positions.items()
            if self._sent_offsets.get(partition) != offset
        }
        forgotten = [
            partition for partition in self._sent_offsets if partition not in self.positions
        ]
        response = await call_as(
            ALICE,
            self.broker,
            "fetch",
            12,
            replica_id=-1,
            max_wait=max_wait,
            min_bytes=1,
            max_bytes=max_bytes,
            isolation_level=0,
            session_id=self.session_id,
            session_epoch=self.epoch,
            topics=[
                {
                    "topic": self.topic,
                    "partitions": [
                        {
                            "partition": partition,
                            "current_leader_epoch": -1,
                            "fetch_offset": offset,
                            "last_fetched_epoch": -1,
                            "log_start_offset": -1,
                            "partition_max_bytes": max_bytes,
                        }
                        for partition, offset in changed.items()
                    ],
                }
            ],
            forgotten_topics_data=[{"topic": self.topic, "partitions": forgotten}],
            rack_id="",
        )
        if response.error_code != NONE:
            self.session_id, self.epoch, self._sent_offsets = 0, 0, {}
            return {-1: response.error_code}
        self._sent_offsets = dict(self.positions) if response.session_id else {}
        self.epoch = self.epoch % EPOCH_MAX + 1 if response.session_id else 0
        self.session_id = response.session_id
        errors = {}
        for topic in response.responses:
            for partition in topic.partitions:
                errors[partition.partition_index] = partition.error_code
                if partition.records:
                    # Each batch here has one record.
                    count = partition.records.count(batch_of()[61:])
                    self.read[partition.partition_index] += count
                    self.positions[partition.partition_index] += count
        return errors


@on_virtual_time
async def test_incremental_response_omits_idle_partitions():
    async with single_broker() as broker:
        await broker.log.create_topic("news", PARTITION_COUNT)
        consumer = Consumer(broker)
        assert set(await consumer.fetch()) == set(range(PARTITION_COUNT))
        assert consumer.session_id
        assert await consumer.fetch() == {}
        await append(broker, 3)
        assert await consumer.fetch() == {3: NONE}
        assert consumer.read == {3: 1}
        assert await consumer.fetch() == {}


@on_virtual_time
async def test_client_with_few_partitions_gets_no_session():
    async with single_broker() as broker:
        await broker.log.create_topic("news", PARTITION_COUNT)
        consumer = Consumer(broker, PARTITION_COUNT - 1)
        for _ in range(2):
            assert len(await consumer.fetch()) == PARTITION_COUNT - 1
            assert consumer.session_id == 0


@on_virtual_time
async def test_incremental_fetch_waits_on_all_session_partitions():
    async with single_broker() as broker, asyncio.TaskGroup() as tasks:
        await broker.log.create_topic("news", PARTITION_COUNT)
        consumer = Consumer(broker)
        await consumer.fetch()
        loop = asyncio.get_running_loop()
        start_s = loop.time()
        assert await consumer.fetch(500) == {}
        assert loop.time() - start_s == pytest.approx(0.5, abs=0.01)
        waiting = tasks.create_task(consumer.fetch(60_000))
        await asyncio.sleep(1)
        await append(broker, 7)
        assert await waiting == {7: NONE}
        assert loop.time() - start_s < 10


async def append_to_all(broker: Broker, after_s: float) -> None:
    """After a delay, append one record to each partition in a single journal entry."""
    await asyncio.sleep(after_s)
    names = [TopicPartition("news", partition) for partition in range(PARTITION_COUNT)]
    await broker.log.append_all([NewBatch(name, batch_of()) for name in names])


@pytest.mark.guarantee(name="waiting-fetch")
@on_virtual_time
async def test_records_above_max_bytes_arrive_in_later_fetches():
    async with single_broker() as broker, asyncio.TaskGroup() as tasks:
        await broker.log.create_topic("news", PARTITION_COUNT)
        consumer = Consumer(broker)
        await consumer.fetch()
        await consumer.fetch()
        tasks.create_task(append_to_all(broker, after_s=0.1))
        await consumer.fetch(500, max_bytes=1)
        for _ in range(PARTITION_COUNT - 1):
            await consumer.fetch(max_bytes=1)
        assert consumer.read == dict.fromkeys(range(PARTITION_COUNT), 1)


@pytest.mark.guarantee(name="waiting-fetch")
@pytest.mark.parametrize("is_due", [False, True])
@on_virtual_time
async def test_records_read_too_slowly_arrive_in_the_next_fetch(is_due, monkeypatch):
    async with single_broker() as broker, asyncio.TaskGroup() as tasks:
        await broker.log.create_topic("news", PARTITION_COUNT)
        consumer = Consumer(broker)
        await consumer.fetch()
        if not is_due:
            await consumer.fetch()
        fetch = broker.log._reader.fetch

        async def fetch_slowly(*arguments, **options):
            await asyncio.sleep(1)
            return await fetch(*arguments, **options)

        monkeypatch.setattr(broker.log._reader, "fetch", fetch_slowly)
        monkeypatch.setattr(broker.log._reader, "held", lambda *_, **__: None)
        tasks.create_task(append_to_all(broker, after_s=0.1))
        assert await consumer.fetch(500) == {}
        monkeypatch.undo()
        await consumer.fetch()
        assert consumer.read == dict.fromkeys(range(PARTITION_COUNT), 1)


@pytest.mark.guarantee(name="waiting-fetch")
@on_virtual_time
async def test_append_during_the_partition_scan_is_not_missed(monkeypatch):
    async with single_broker() as broker:
        count = 2 * fetch_sessions.PARTITIONS_PER_TURN
        await broker.log.create_topic("news", count)
        watch, state = broker.log.watch, broker.log.state

        def append_and_watch(names):
            monkeypatch.undo()
            append = Append(TopicPartition("news", 0), 1, Inline(batch_of()))
            entry = Entry("other", 0, [Submission("other", 1, state.next_slot, [append])])
            broker.log.journal.take(state.next_slot, encode_entry(entry), entry)
            return watch(names)

        monkeypatch.setattr(broker.log, "watch", append_and_watch)
        consumer = Consumer(broker, count)
        await consumer.fetch(500)
        assert consumer.read == {0: 1}


@on_virtual_time
async def test_partition_error_is_repeated_until_it_is_resolved():
    async with single_broker() as broker:
        await broker.log.create_topic("news", PARTITION_COUNT)
        consumer = Consumer(broker)
        await consumer.fetch()
        consumer.positions[2] = 5
        for _ in range(2):
            assert await consumer.fetch() == {2: ErrorCode.offset_out_of_range}
        consumer.positions[2] = 0
        assert await consumer.fetch() == {2: NONE}
        await broker.log.delete_topic("news")
        errors = await consumer.fetch()
        assert errors == dict.fromkeys(range(PARTITION_COUNT), ErrorCode.unknown_topic_or_partition)


@on_virtual_time
async def test_log_start_offset_change_is_reported_in_a_session():
    async with single_broker() as broker:
        await broker.log.create_topic("news", PARTITION_COUNT)
        await append(broker, 1)
        consumer = Consumer(broker)
        for _ in range(3):
            await consumer.fetch()
        await broker.log.delete_records(TopicPartition("news", 1), Offset(1))
        await asyncio.sleep(FULL_SCAN_INTERVAL_S)
        assert await consumer.fetch() == {1: NONE}


@on_virtual_time
async def test_session_closes_when_its_last_partition_is_forgotten():
    async with single_broker() as broker:
        await broker.log.create_topic("news", PARTITION_COUNT)
        consumer = Consumer(broker)
        await consumer.fetch()
        del consumer.positions[0]
        await consumer.fetch()
        await append(broker, 0)
        assert await consumer.fetch() == {}
        consumer.positions.clear()
        assert await consumer.fetch() == {}
        assert consumer.session_id == 0


@on_virtual_time
async def test_client_recovers_from_session_errors_with_a_full_fetch():
    async with single_broker() as broker:
        await broker.log.create_topic("news", PARTITION_COUNT)
        consumer = Consumer(broker)
        await consumer.fetch()
        consumer.epoch += 1
        assert await consumer.fetch() == {-1: ErrorCode.invalid_fetch_session_epoch}
        consumer.session_id, consumer.epoch = 12345, 1
        assert await consumer.fetch() == {-1: ErrorCode.fetch_session_id_not_found}
        assert len(await consumer.fetch()) == PARTITION_COUNT
        assert consumer.session_id
        old = consumer.session_id
        # A full fetch that carries the old session id closes that session.
        consumer.epoch, consumer._sent_offsets = 0, {}
        assert len(await consumer.fetch()) == PARTITION_COUNT
        assert consumer.session_id != old
        consumer.session_id, consumer.epoch = old, 1
        assert await consumer.fetch() == {-1: ErrorCode.fetch_session_id_not_found}


@on_virtual_time
async def test_idle_session_is_evicted_when_the_cache_is_full(monkeypatch):
    monkeypatch.setattr(fetch_sessions, "SESSIONS_MAX", 2)
    async with single_broker() as broker:
        await broker.log.create_topic("news", PARTITION_COUNT)
        consumers = [Consumer(broker) for _ in range(4)]
        for consumer in consumers[:3]:
            await consumer.fetch()
        assert [bool(consumer.session_id) for consumer in consumers] == [True, True, False, False]
        await asyncio.sleep(IDLE_S / 2)
        assert await consumers[1].fetch() == {}
        await asyncio.sleep(IDLE_S / 2)
        await consumers[3].fetch()
        assert consumers[3].session_id
        assert await consumers[0].fetch() == {-1: ErrorCode.fetch_session_id_not_found}
        assert await consumers[1].fetch() == {}


@on_virtual_time
async def test_session_above_the_partition_limit_is_closed(monkeypatch):
    monkeypatch.setattr(fetch_sessions, "PARTITIONS_MAX", PARTITION_COUNT + 5)
    async with single_broker() as broker:
        await broker.log.create_topic("news", 100)
        consumer = Consumer(broker)
        await consumer.fetch()
        consumer.positions |= dict.fromkeys(range(PARTITION_COUNT, 60), 0)
        assert await consumer.fetch() == {-1: ErrorCode.fetch_session_id_not_found}
        assert len(await consumer.fetch()) == 60
        assert consumer.session_id == 0


@on_virtual_time
async def test_invalid_topic_name_gets_no_session():
    async with single_broker() as broker:
        consumer = Consumer(broker, topic="x" * 10_000)
        assert len(await consumer.fetch()) == PARTITION_COUNT
        assert consumer.session_id == 0


@on_virtual_time
async def test_revoked_permission_stops_a_session_from_reading():
    async with guarded_broker() as broker:
        await broker.log.create_topic("news", PARTITION_COUNT)
        await allow(broker, Operation.READ, ResourceType.TOPIC, "news")
        consumer = Consumer(broker)
        assert set((await consumer.fetch()).values()) == {NONE}
        assert await consumer.fetch() == {}
        await broker.log.save_documents(dict.fromkeys(broker.log.state.shared.by_name))
        await append(broker, 1)
        assert await consumer.fetch() == {1: ErrorCode.topic_authorization_failed}


step = st.one_of(
    st.tuples(st.just("append"), st.integers(0, PARTITION_COUNT + 1)),
    st.tuples(st.just("fetch"), st.sampled_from([1, 200, 100_000])),
    st.tuples(st.just("lose"), st.just(0)),
    st.tuples(st.just("add or drop"), st.integers(0, PARTITION_COUNT + 1)),
)


@settings(max_examples=60)
@given(st.lists(step, max_size=40))
def test_consumer_reads_every_record_once_under_random_events(steps: list[tuple[str, int]]) -> None:
    async def main() -> None:
        async with single_broker() as broker:
            await broker.log.create_topic("news", PARTITION_COUNT + 2)
            consumer, written = Consumer(broker), Counter[int]()
            dropped: dict[int, int] = {}
            for action, number in steps:
                match action:
                    case "append":
                        await append(broker, number)
                        written[number] += 1
                    case "fetch":
                        await consumer.fetch(max_bytes=number)
                    case "lose":
                        # The response is lost, so the client starts a new session.
                        consumer.forget()
                    case _ if number in consumer.positions and len(consumer.positions) > 1:
                        dropped[number] = consumer.positions.pop(number)
                    case _:
                        consumer.positions[number] = dropped.get(number, 0)
            for _ in range(2 * len(steps) + 3):
                await consumer.fetch()
            for partition in consumer.positions:
                assert consumer.read[partition] == written[partition]

    run(main())
