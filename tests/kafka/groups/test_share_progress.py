"""The stored progress of share groups: added partitions, delivery counts and incidents."""

import asyncio
import uuid
from random import Random

import pytest
from kio.schema.errors import ErrorCode

from tests.kafka.groups.test_sharing import (
    LOCK_S,
    REJECT,
    RELEASE,
    A,
    Member,
    append,
    configure,
    with_share_group,
)
from tests.support.batch_builders import batch_of
from tests.support.kafka.broker_in_memory import PEER, call
from tests.support.kafka.single_broker import working_broker
from tests.support.virtual_time import on_virtual_time
from tidings.core.sharing import Incident, decode_share_partition
from tidings.deployment.standalone import new_memory
from tidings.embedded.opening import running
from tidings.kafka.groups import share_incidents, share_partitions
from tidings.kafka.groups.share_partitions import SAVE_DELAY_S
from tidings.kafka.groups.share_upkeep import SWEEP_INTERVAL_S
from tidings.kafka.serve import serving
from tidings.kafka.settings import BrokerSettings
from tidings.topics import share_documents
from tidings.topics.share_documents import ShareKey, start_added_partitions
from tidings.types import TopicPartition

SECOND = TopicPartition("a", 1)


class SecondPartitionMember(Member):
    def topics(self, _batches):
        partition = {"partition_index": 1, "acknowledgement_batches": []}
        return [{"topic_id": uuid.UUID(bytes=self.topic_id), "partitions": [partition]}]


async def grow(broker, count):
    topics = [{"name": "a", "count": count, "assignments": None}]
    response = await call(
        broker, "create_partitions", 3, topics=topics, timeout=1000, validate_only=False
    )
    return response.results[0]


async def lags(broker):
    groups = [{"group_id": "q", "topics": None}]
    (group,) = (await call(broker, "describe_share_group_offsets", 1, groups=groups)).groups
    return [partition.lag for topic in group.topics for partition in topic.partitions]


def crash(broker):
    """Drop the state in memory without saving it."""
    for live in broker.sharing.partitions:
        live.give_up()


@with_share_group(auto_offset_reset="latest")
async def test_added_partition_starts_at_its_first_record(broker):
    assert await Member(broker).acquire() == []
    assert (await grow(broker, 2)).error_code is ErrorCode.none
    await broker.log.append(SECOND, batch_of(), 1)
    assert await lags(broker) == [0, 1]
    assert await SecondPartitionMember(broker, "other").acquire() == [(0, 0, 1)]
    newcomer = SecondPartitionMember(broker)
    newcomer.group_id = "new"
    assert await newcomer.acquire() == []


@with_share_group(auto_offset_reset="latest")
async def test_partition_that_an_older_version_added_still_starts_at_its_end(broker):
    assert await Member(broker).acquire() == []
    await broker.log.create_partitions("a", 2)
    await broker.log.append(SECOND, batch_of(), 1)
    await grow(broker, 3)
    assert await SecondPartitionMember(broker, "other").acquire() == []


@with_share_group()
async def test_late_request_to_add_a_partition_keeps_its_progress(broker):
    await Member(broker).acquire()
    before = broker.log.state.topics["a"]
    async with asyncio.TaskGroup() as tasks:
        for _ in range(2):
            tasks.create_task(start_added_partitions(broker.log, before, 2))
    assert await lags(broker) == [0]
    await grow(broker, 2)
    await broker.log.append(SECOND, batch_of(), 1)
    await SecondPartitionMember(broker, "other").acquire()
    await asyncio.sleep(2 * SAVE_DELAY_S)
    await start_added_partitions(broker.log, before, 2)
    stored = broker.sharing.partitions.stored(ShareKey("q", before.topic_id, 1))
    assert decode_share_partition(stored.content).runs == [(1, 0, 1)]


def test_partitions_are_refused_if_their_start_offsets_do_not_fit(monkeypatch):
    @with_share_group()
    async def test(broker):
        await Member(broker).acquire()
        monkeypatch.setattr(share_documents, "STORED_BYTES_MAX", 1000)
        assert "delete unused share groups" in (await grow(broker, 100)).error_message
        assert broker.log.state.topics["a"].partition_count == 1

    test()


@pytest.mark.parametrize("disconnects", [False, True])
def test_delivery_counts_survive_crashes(disconnects):
    @with_share_group()
    async def test(broker):
        await append(broker, b"poison")
        for count in range(1, 6):
            assert await Member(broker, f"m{count}").acquire() == [(0, 0, count)]
            if count == 1:
                await asyncio.sleep(2 * SAVE_DELAY_S)
            if disconnects:
                broker.sharing.keeper.note_departure(PEER.client)
            crash(broker)
        for name in ("m6", "m7"):
            assert await Member(broker, name).acquire() == []
            await asyncio.sleep(2 * SAVE_DELAY_S)
            crash(broker)
        assert broker.sharing.incidents.counts[Incident.EXHAUSTED] == {"q": 1}

    test()


@pytest.mark.parametrize("cause", ["release", "disconnect", "lock expiry"])
def test_records_at_the_delivery_limit_are_counted_and_logged(cause, caplog):
    @with_share_group(delivery_count_limit="2")
    async def test(broker):
        await append(broker, b"0", b"1")
        for count in (1, 2):
            member = Member(broker, f"m{count}")
            assert await member.acquire() == [(0, 1, count)]
            assert not broker.sharing.incidents.counts[Incident.EXHAUSTED]
            if cause == "release":
                await member.acknowledge((0, 1, RELEASE))
            elif cause == "disconnect":
                broker.sharing.keeper.note_departure(PEER.client)
            await asyncio.sleep(LOCK_S + 1)
        if cause == "lock expiry":
            await Member(broker).acquire()
            await asyncio.sleep(2 * SAVE_DELAY_S)
        assert broker.sharing.incidents.counts[Incident.EXHAUSTED] == {"q": 2}

    test()
    assert [message for message in caplog.messages if "limit" in message] == [
        "share group 'q' skips offsets 0 to 1 of topic a, partition 0, at the delivery limit"
    ]


def test_expired_rejected_and_deleted_records_are_counted_and_logged_once(caplog):
    @with_share_group()
    async def test(broker):
        await append(broker, b"slow", b"bad")
        member = Member(broker)
        await member.acquire()
        await member.acknowledge((1, 1, REJECT))
        await append(broker, b"2", b"3", b"4")
        await asyncio.sleep(LOCK_S + SWEEP_INTERVAL_S + 1)
        # No member fetches, and the partition is not in memory.
        crash(broker)
        await broker.log.delete_records(A, 4)
        for _ in range(2):
            await asyncio.sleep(SWEEP_INTERVAL_S + 1)
            crash(broker)
        counts = broker.sharing.incidents.counts
        assert {kind: groups["q"] for kind, groups in counts.items() if groups} == {
            Incident.EXPIRED: 1,
            Incident.REJECTED: 1,
            Incident.DELETED: 3,
        }

    test()
    assert [message.split(" of topic a")[0] for message in caplog.messages] == [
        "share group 'q' has rejected offset 1",
        "share group 'q' did not acknowledge offset 0",
        "share group 'q' cannot finish offset 0",
        "share group 'q' cannot finish offsets 2 to 3",
    ]


def test_warnings_and_counted_groups_are_bounded(monkeypatch, caplog):
    monkeypatch.setattr(share_incidents, "GROUPS_MAX", 1)

    @with_share_group()
    async def test(broker):
        incidents, topic_id = broker.sharing.incidents, broker.log.state.topics["a"].topic_id
        offsets = range(share_incidents.WARNINGS_MAX + 7)
        incidents.add(
            ShareKey("q", topic_id, 0), [(Incident.EXPIRED, offsets[n:][:1]) for n in offsets]
        )
        assert len(caplog.messages) == share_incidents.WARNINGS_MAX
        await asyncio.sleep(61)
        incidents.add(ShareKey("other", topic_id, 0), [(Incident.EXPIRED, range(1))])
        assert caplog.messages[-1].endswith("; 7 earlier records were not logged")
        assert incidents.counts[Incident.EXPIRED] == {"q": share_incidents.WARNINGS_MAX + 7, "": 1}

    test()


@on_virtual_time
async def test_library_starts_added_partitions_too():
    stores = new_memory()
    async with working_broker(stores) as broker:
        await broker.log.create_topic("a")
        await Member(broker).acquire()
    async with running(stores, broker.clock, Random("library")) as log:
        await log.create_partitions("a", 2)
        await log.append("a", b"job", partition=1)
    async with working_broker(stores) as broker:
        assert await SecondPartitionMember(broker).acquire() == [(0, 0, 1)]


@pytest.mark.real
def test_stopping_broker_saves_first_deliveries(monkeypatch):
    monkeypatch.setattr(share_partitions, "SAVE_DELAY_S", 3600)
    stores = new_memory()

    async def deliver():
        async with serving(stores, BrokerSettings(), []) as server:
            await server.broker.log.wait_until_recovered()
            if await server.broker.log.create_topic("a"):
                await configure(server.broker, auto_offset_reset="earliest")
                await append(server.broker, b"job")
            return await Member(server.broker).acquire()

    async def main():
        assert [await deliver(), await deliver()] == [[(0, 0, 1)], [(0, 0, 2)]]

    asyncio.run(main())
