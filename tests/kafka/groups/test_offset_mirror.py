"""Mirroring of committed offsets and group metadata to `__consumer_offsets`."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from tests.support.kafka.group_requests import become_stable
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.core.groups import Committed
from tidings.kafka.broker import Broker
from tidings.kafka.groups.offset_mirror import INTERVAL_S, RETRY_S, OffsetMirror
from tidings.kafka.groups.offset_records import group_key, offset_key, offset_value, partition_of
from tidings.protocol.batches.records import decode_batch
from tidings.topics.names import OFFSETS_TOPIC
from tidings.topics.workers import NO_THREADS
from tidings.types import Offset, TopicPartition

A, B = TopicPartition("t", 0), TopicPartition("t", 1)
CATCH_UP_S = 3 * INTERVAL_S


@asynccontextmanager
async def mirroring(broker: Broker, *, creates: bool = True) -> AsyncIterator[None]:
    mirror = OffsetMirror(
        broker.log, broker.clock, NO_THREADS, is_own=lambda: True, creates=creates
    )
    await broker.log.create_topic("t", 2)
    async with asyncio.TaskGroup() as tasks:
        task = tasks.create_task(mirror.run())
        yield
        task.cancel()


async def records(broker: Broker, partition: int = 0) -> list[tuple[bytes, bytes | None]]:
    """Return the keys and values of the topic, after the mirror has caught up."""
    await asyncio.sleep(CATCH_UP_S)
    batches = await broker.log.fetch(TopicPartition(OFFSETS_TOPIC, partition), Offset(0), 2**30)
    return [
        (record.key, record.value) for batch in batches for _, record in decode_batch(batch.data)
    ]


async def commit(
    broker: Broker, group: str, partition: TopicPartition, offset: int
) -> tuple[bytes, bytes]:
    """Commit an offset, and return the record that should mirror it."""
    await broker.log.commit_offsets(group, {partition: Offset(offset)})
    return offset_key(group, partition), offset_value(
        broker.log.state.groups[group].committed[partition]
    )


def test_offset_record_matches_the_kafka_format() -> None:
    assert offset_key("g", B).hex(" ") == "00 01 00 01 67 00 01 74 00 00 00 01"
    expected = "0003" + f"{7:016x}" + "ffffffff" + "00016d" + f"{1000:016x}"
    assert offset_value(Committed(Offset(7), -1, "m", 1000)).hex() == expected


@pytest.mark.parametrize(
    ("group", "java_hash"),
    [("hello", 99162322), ("😀", 1772899), ("consumer", -567770122), ("polygenelubricants", 0)],
)
def test_partition_is_chosen_by_java_hash_code(group: str, java_hash: int) -> None:
    assert partition_of(group, 50) == abs(java_hash) % 50


@on_virtual_time
async def test_nothing_is_mirrored_without_the_offsets_topic() -> None:
    async with single_broker() as broker, mirroring(broker, creates=False):
        await commit(broker, "g", A, 1)
        next_slot = broker.log.state.next_slot
        await asyncio.sleep(CATCH_UP_S)
        assert (broker.log.state.next_slot, list(broker.log.state.topics)) == (next_slot, ["t"])


@on_virtual_time
async def test_earlier_commits_are_mirrored_once_the_offsets_topic_exists() -> None:
    async with single_broker() as broker, mirroring(broker, creates=False):
        record = await commit(broker, "hello", A, 1)
        await broker.log.create_topic(OFFSETS_TOPIC, 50)
        assert await records(broker, 22) == [record]


@on_virtual_time
async def test_commits_are_coalesced_and_deletions_become_tombstones() -> None:
    async with single_broker() as broker, mirroring(broker):
        assert await records(broker) == []
        await asyncio.sleep(INTERVAL_S / 2)
        commits = [await commit(broker, "g", A, offset) for offset in range(1, 50)]
        assert await records(broker) == [commits[-1]]
        await broker.log.delete_topic("t")
        assert await records(broker) == [commits[-1], (offset_key("g", A), None)]


@on_virtual_time
async def test_group_metadata_and_group_deletion_are_mirrored() -> None:
    async with single_broker(offsets_topic=True) as broker, asyncio.TaskGroup() as tasks:
        running = tasks.create_task(broker.run())
        member_id = await become_stable(broker)
        ((key, value),) = await records(broker)
        assert (key, member_id.encode() in value) == (group_key("g"), True)
        await broker.log.delete_group("g")
        assert (await records(broker))[1:] == [(key, None)]
        running.cancel()


@on_virtual_time
async def test_restarted_mirror_writes_only_changed_offsets() -> None:
    async with single_broker() as broker:
        async with mirroring(broker):
            first = [await commit(broker, group, A, 1) for group in ("same", "moved", "deleted")]
            assert await records(broker) == first
        moved = await commit(broker, "moved", A, 2)
        await broker.log.delete_group("deleted")
        async with mirroring(broker):
            assert await records(broker) == [*first, moved, (offset_key("deleted", A), None)]


@on_virtual_time
async def test_concurrent_mirrors_write_each_commit_once() -> None:
    async with single_broker() as broker, mirroring(broker), mirroring(broker):
        expected = []
        for offset in range(1, 4):
            expected.append(await commit(broker, "g", A, offset))
            await asyncio.sleep(RETRY_S)
            assert await records(broker) == expected


@on_virtual_time
async def test_offsets_are_mirrored_again_after_their_records_are_deleted() -> None:
    async with single_broker() as broker, mirroring(broker):
        record = await commit(broker, "g", A, 1)
        assert await records(broker) == [record]
        partition = TopicPartition(OFFSETS_TOPIC, 0)
        await broker.log.delete_records(partition, Offset(1))
        await asyncio.sleep(CATCH_UP_S)
        (batch,) = await broker.log.fetch(partition, Offset(1), 1000)
        assert [(fields.key, fields.value) for _, fields in decode_batch(batch.data)] == [record]


@on_virtual_time
async def test_oversized_group_id_does_not_block_other_groups() -> None:
    async with single_broker() as broker, mirroring(broker):
        await broker.log.commit_offsets("g" * 40_000, {A: Offset(1)})
        record = await commit(broker, "g", A, 1)
        assert await records(broker) == [record]
