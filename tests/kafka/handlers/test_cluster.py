"""DescribeCluster, DescribeTopicPartitions and DescribeLogDirs, matching Kafka 4.2."""

from collections.abc import Awaitable, Callable
from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import CLUSTER_ID, call
from tests.support.kafka.single_broker import single_broker
from tests.support.kafka.supported_versions import versions_of
from tidings.kafka.broker import Broker
from tidings.kafka.handlers.cluster import PARTITIONS_PER_RESPONSE_MAX
from tidings.testing.loop import run
from tidings.types import TopicPartition

Cursor = tuple[str, int]


def with_topics(scenario: Callable[[Broker], Awaitable[None]], **counts: int) -> None:
    async def main() -> None:
        async with single_broker() as broker:
            for name, count in counts.items():
                await broker.log.create_topic(name, count)
            await scenario(broker)

    run(main())


@pytest.mark.parametrize("version", range(3))
def test_describe_cluster_returns_this_broker_in_every_version(version: int) -> None:
    async def scenario(broker: Broker) -> None:
        response = await call(
            broker, "describe_cluster", version, include_cluster_authorized_operations=True
        )
        assert (response.error_code, response.cluster_id) == (ErrorCode.none, CLUSTER_ID)
        assert response.controller_id == 1
        (node,) = response.brokers
        assert (node.broker_id, node.host, node.port) == (1, "broker.test", 9092)
        assert response.cluster_authorized_operations == 8096

    with_topics(scenario)


@pytest.mark.parametrize(
    ("endpoint", "code"),
    [(2, ErrorCode.mismatched_endpoint_type), (3, ErrorCode.unsupported_endpoint_type)],
)
def test_describe_cluster_rejects_other_endpoint_types(endpoint: int, code: ErrorCode) -> None:
    async def scenario(broker: Broker) -> None:
        response = await call(broker, "describe_cluster", 2, endpoint_type=endpoint)
        assert (response.error_code, response.brokers, response.controller_id) == (code, (), -1)

    with_topics(scenario)


async def describe_partitions(
    broker: Broker, *names: str, limit: int = 2000, cursor: Cursor | None = None
) -> tuple[list[tuple[str, str, list[int]]], Cursor | None]:
    """Return each topic's name, error code and partitions, and the next cursor."""
    response = await call(
        broker,
        "describe_topic_partitions",
        0,
        topics=[{"name": name} for name in names],
        response_partition_limit=limit,
        cursor=cursor and {"topic_name": cursor[0], "partition_index": cursor[1]},
    )
    topics = [
        (
            topic.name,
            topic.error_code.name,
            [partition.partition_index for partition in topic.partitions],
        )
        for topic in response.topics
    ]
    next_cursor = response.next_cursor
    return topics, next_cursor and (next_cursor.topic_name, next_cursor.partition_index)


def test_describe_partitions_sorts_topics_by_name() -> None:
    async def scenario(broker: Broker) -> None:
        topics, cursor = await describe_partitions(broker)
        assert topics == [("a", "none", [0]), ("b", "none", [0, 1])]
        assert cursor is None

    with_topics(scenario, b=2, a=1)


def test_describe_partitions_reports_this_broker_as_leader() -> None:
    async def scenario(broker: Broker) -> None:
        response = await call(broker, "describe_topic_partitions", 0, topics=[{"name": "a"}])
        (topic,) = response.topics
        (partition,) = topic.partitions
        assert topic.topic_id.bytes == broker.log.state.topics["a"].topic_id
        assert topic.topic_authorized_operations == 3576
        assert (partition.leader_id, partition.leader_epoch) == (1, 0)
        assert partition.replica_nodes == partition.isr_nodes == (1,)
        assert partition.eligible_leader_replicas == partition.offline_replicas == ()

    with_topics(scenario, a=1)


@pytest.mark.parametrize(
    ("names", "limit", "cursor", "expected", "expected_cursor"),
    [
        ("cab", 2, None, [("a", [0]), ("b", [0])], ("b", 1)),
        ("cab", 5, None, [("a", [0]), ("b", [0, 1, 2, 3])], ("c", 0)),
        ("cab", 6, None, [("a", [0]), ("b", [0, 1, 2, 3]), ("c", [0])], None),
        ("bc", 2, ("b", 2), [("b", [2, 3])], ("c", 0)),
        ("", 2, ("b", 1), [("b", [1, 2])], ("b", 3)),
        ("b", 2, ("b", 9), [("b", [])], None),
        ("b", 0, None, [("b", [0])], ("b", 1)),
        ("b", -1, None, [("b", [0])], ("b", 1)),
        ("bb", 9, None, [("b", [0, 1, 2, 3])], None),
    ],
)
def test_describe_partitions_paginates_with_a_cursor(
    names: str, limit: int, cursor: Cursor | None, expected: Any, expected_cursor: Cursor | None
) -> None:
    async def scenario(broker: Broker) -> None:
        topics, next_cursor = await describe_partitions(broker, *names, limit=limit, cursor=cursor)
        assert [(name, indexes) for name, code, indexes in topics if code == "none"] == expected
        assert next_cursor == expected_cursor

    with_topics(scenario, a=1, b=4, c=1)


@pytest.mark.parametrize("cursor", [("b", 0), ("a", -1)])
def test_describe_partitions_rejects_an_invalid_cursor(cursor: Cursor) -> None:
    async def scenario(broker: Broker) -> None:
        topics, next_cursor = await describe_partitions(broker, "a", "c", cursor=cursor)
        assert topics == [("a", "invalid_request", []), ("c", "invalid_request", [])]
        assert next_cursor is None

    with_topics(scenario, a=1, b=4, c=1)


def test_describe_partitions_reports_invalid_and_unknown_topics() -> None:
    async def scenario(broker: Broker) -> None:
        topics, _ = await describe_partitions(broker, "a b", "nope")
        assert topics == [
            ("a b", "invalid_topic_exception", []),
            ("nope", "unknown_topic_or_partition", []),
        ]

    with_topics(scenario)


def test_describe_partitions_caps_the_page_size() -> None:
    async def scenario(broker: Broker) -> None:
        topics, next_cursor = await describe_partitions(broker, limit=2**31 - 1)
        assert [len(indexes) for _, _, indexes in topics] == [PARTITIONS_PER_RESPONSE_MAX]
        assert next_cursor == ("a", PARTITIONS_PER_RESPONSE_MAX)

    with_topics(scenario, a=PARTITIONS_PER_RESPONSE_MAX + 1)


async def partition_sizes(
    broker: Broker, topics: Any, version: int = 4
) -> dict[TopicPartition, int]:
    response = await call(broker, "describe_log_dirs", version, topics=topics)
    (log_dir,) = response.results
    assert log_dir.error_code == ErrorCode.none
    return {
        TopicPartition(topic.name, partition.partition_index): partition.partition_size
        for topic in log_dir.topics
        for partition in topic.partitions
    }


@pytest.mark.parametrize("version", versions_of("describe_log_dirs"))
def test_describe_log_dirs_returns_partition_sizes_in_every_version(version: int) -> None:
    async def scenario(broker: Broker) -> None:
        await broker.log.append(TopicPartition("b", 1), bytes(100))
        assert await partition_sizes(broker, None, version) == {
            ("a", 0): 0,
            ("b", 0): 0,
            ("b", 1): 100,
        }

    with_topics(scenario, b=2, a=1)


def test_describe_log_dirs_omits_unknown_partitions() -> None:
    async def scenario(broker: Broker) -> None:
        topics = [
            {"topic": "b", "partitions": [1, 2, -1]},
            {"topic": "a", "partitions": []},
            {"topic": "nope", "partitions": [0]},
        ]
        assert await partition_sizes(broker, topics) == {("b", 1): 0}
        assert await partition_sizes(broker, []) == {}

    with_topics(scenario, b=2, a=1)
