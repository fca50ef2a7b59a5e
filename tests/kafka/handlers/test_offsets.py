"""Offset commit and fetch in every version, with full encoding and decoding."""

from types import SimpleNamespace
from typing import Any

from kio.schema.errors import ErrorCode

from tests.kafka.handlers.test_transactions import TransactionalProducer, with_broker
from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.group_requests import (
    T_ID,
    TopicsAndGroupsLog,
    become_stable,
    commit,
    fetch,
    in_every_version,
    run_once,
    serving,
    topic_of,
)
from tidings.errors import Unavailable
from tidings.kafka.broker import Broker
from tidings.kafka.handlers.offsets import METADATA_CHARACTERS_MAX, offset_fetch


@in_every_version(8)
async def test_offset_commit_in_every_version(version: int) -> None:
    async with serving() as broker:
        response = await commit(broker, version)
        (partition,) = response.topics[0].partitions
        assert partition.error_code is ErrorCode.none
        fetched = await fetch(broker, 9, [topic_of(9, "t", [1, 0], "partition_indexes")])
        committed, missing = fetched.topics[0].partitions
        assert (committed.committed_offset, committed.metadata) == (7, "mine")
        assert committed.committed_leader_epoch == (3 if version >= 6 else -1)
        assert (missing.committed_offset, missing.error_code) == (-1, ErrorCode.none)


@in_every_version(8)
async def test_offset_commit_rejects_only_the_unknown_partitions(version: int) -> None:
    async with serving() as broker:
        partitions = [{"partition_index": number, "committed_offset": 1} for number in (1, 2)]
        for partition in partitions:
            partition["committed_metadata"] = ""  # type: ignore[assignment]  # values of mixed types
        response = await call(
            broker,
            "offset_commit",
            version,
            group_id="g",
            retention_time=-1,
            topics=[
                topic_of(version, "t", partitions, "partitions"),
                topic_of(version, "other", partitions[:1], "partitions"),
            ],
        )
        codes = [
            [partition.error_code for partition in topic.partitions] for topic in response.topics
        ]
        unknown = ErrorCode.unknown_topic_or_partition
        unknown_topic = ErrorCode.unknown_topic_id if version >= 10 else unknown
        assert codes == [[ErrorCode.none, unknown], [unknown_topic]]


@run_once
async def test_committed_offset_can_decrease_and_be_negative() -> None:
    """KafkaJS commits -1 for latest and -2 for earliest, and reads them back."""
    async with serving() as broker:
        for offset in (9, 2, -1, -2):
            response = await commit(broker, 9, offset)
            assert response.topics[0].partitions[0].error_code is ErrorCode.none
            fetched = await fetch(broker, 9, None)
            assert fetched.topics[0].partitions[0].committed_offset == offset


@run_once
async def test_offset_commit_with_oversized_metadata_is_rejected() -> None:
    async with serving() as broker:
        for size, code in ((0, ErrorCode.none), (1, ErrorCode.offset_metadata_too_large)):
            response = await commit(broker, 9, metadata="x" * (METADATA_CHARACTERS_MAX + size))
            assert response.topics[0].partitions[0].error_code is code
        response = await commit(broker, 9, metadata=None)
        assert response.topics[0].partitions[0].error_code is ErrorCode.none


@in_every_version(8)
async def test_offset_commit_checks_the_generation_in_every_version(version: int) -> None:
    async with serving() as broker:
        member_id = await become_stable(broker, None)
        for generation, code in ((1, ErrorCode.none), (0, ErrorCode.illegal_generation)):
            response = await commit(
                broker,
                version,
                member_id=member_id,
                generation_id_or_member_epoch=generation,
            )
            assert response.topics[0].partitions[0].error_code is code


@in_every_version(8)
async def test_member_commit_to_an_unknown_group_is_rejected(version: int) -> None:
    async with serving() as broker:
        response = await commit(broker, version, member_id="a", generation_id_or_member_epoch=1)
        assert response.topics[0].partitions[0].error_code is (
            ErrorCode.group_id_not_found if version >= 9 else ErrorCode.illegal_generation
        )


@run_once
async def test_offset_commit_storage_failure_returns_coordinator_not_available() -> None:
    class FullLog(TopicsAndGroupsLog):
        async def commit_offsets(self, *_: Any, **__: Any) -> None:
            raise Unavailable("a full disk")

    async with serving(FullLog()) as broker:
        response = await commit(broker, 9)
        (partition,) = response.topics[0].partitions
        assert partition.error_code is ErrorCode.coordinator_not_available


@in_every_version(9)
async def test_offset_fetch_in_every_version(version: int) -> None:
    async with serving() as broker:
        await commit(broker, 9)
        topics = [topic_of(version, "t", [0, 1], "partition_indexes")]
        fetched = await fetch(broker, version, topics)
        offsets = [partition.committed_offset for partition in fetched.topics[0].partitions]
        assert offsets == [-1, 7]
        if version >= 2:
            assert fetched.error_code is ErrorCode.none
            all_offsets = await fetch(broker, version, None)
            (topic,) = all_offsets.topics
            assert [partition.partition_index for partition in topic.partitions] == [1]
            assert version < 10 or topic.topic_id == T_ID
        if version >= 5:
            assert fetched.topics[0].partitions[1].committed_leader_epoch == 3


@in_every_version(9)
async def test_offset_fetch_of_an_unknown_topic_returns_no_offset(version: int) -> None:
    async with serving() as broker:
        topics = [topic_of(version, "other", [0], "partition_indexes")]
        fetched = await fetch(broker, version, topics)
        (partition,) = fetched.topics[0].partitions
        assert (partition.committed_offset, partition.metadata) == (-1, "")
        expected = ErrorCode.unknown_topic_id if version >= 10 else ErrorCode.none
        assert partition.error_code is expected
        if version >= 2:
            assert (await fetch(broker, version, None)).topics == ()


@run_once
async def test_offset_fetch_returns_a_consistent_snapshot() -> None:
    """A large response is encoded lazily, while the log updates offsets in place."""
    async with serving() as broker:
        await commit(broker, 9)
        context = SimpleNamespace(api_version=9, allows=lambda *_: True)
        group = SimpleNamespace(
            group_id="g",
            member_id=None,
            topics=[SimpleNamespace(name="t", partition_indexes=[1])],
        )
        request = SimpleNamespace(groups=[group], require_stable=False)
        response = await offset_fetch(broker, context, request)
        (group_result,) = [result async for result in response["groups"]]
        broker.log.state.groups["g"].committed.clear()
        (partition,) = next(group_result["topics"])["partitions"]
        assert partition["committed_offset"] == 7


@run_once
async def test_offset_delete_rejects_subscribed_topics() -> None:
    async with serving() as broker:
        topics = [
            {"name": "t", "partitions": [{"partition_index": 1}]},
            {"name": "other", "partitions": [{"partition_index": 0}]},
        ]
        response = await call(broker, "offset_delete", 0, group_id="g", topics=topics)
        assert response.error_code is ErrorCode.group_id_not_found
        member_id = await become_stable(broker, None)
        await commit(broker, 9, member_id=member_id, generation_id_or_member_epoch=1)
        response = await call(broker, "offset_delete", 0, group_id="g", topics=topics)
        codes = [topic.partitions[0].error_code for topic in response.topics]
        assert codes == [
            ErrorCode.group_subscribed_to_topic,
            ErrorCode.unknown_topic_or_partition,
        ]
        members = [{"member_id": member_id}]
        await call(broker, "leave_group", 5, group_id="g", members=members)
        response = await call(broker, "offset_delete", 0, group_id="g", topics=topics[:1])
        assert response.topics[0].partitions[0].error_code is ErrorCode.none
        assert (await fetch(broker, 9, None)).topics == ()


def test_only_non_transactional_commits_may_have_an_empty_group_id() -> None:
    """Kafka accepts an empty group id in OffsetCommit, for very old clients."""

    async def scenario(broker: Broker) -> None:
        producer = TransactionalProducer(broker)
        assert await producer.init() is ErrorCode.none
        assert await producer.commit_offset(1, group_id="") is ErrorCode.invalid_group_id
        partition = {"partition_index": 0, "committed_offset": 1, "committed_metadata": ""}
        topics = [{"name": "a", "partitions": [partition]}]
        response = await call(broker, "offset_commit", 8, group_id="", topics=topics)
        assert response.topics[0].partitions[0].error_code is ErrorCode.none
        topics = [{"name": "a", "partitions": [{"partition_index": 0}]}]
        response = await call(broker, "offset_delete", 0, group_id="", topics=topics)
        assert response.error_code is ErrorCode.invalid_group_id

    with_broker(scenario)


@run_once
async def test_offset_metadata_limit_counts_utf16_code_units() -> None:
    async with serving() as broker:
        for character, count_max in (("é", 4096), ("€", 4096), ("😀", 2048)):
            codes = []
            for count in (count_max, count_max + 1):
                response = await commit(broker, 9, metadata=character * count)
                codes.append(response.topics[0].partitions[0].error_code)
            assert codes == [ErrorCode.none, ErrorCode.offset_metadata_too_large]
