"""DescribeLogDirs and AlterReplicaLogDirs. The broker reports partition sizes in a single log dir.

DescribeLogDirs v0 to v5
    v3  an error code for the whole response
    v4  total and usable bytes of the disk; always unknown here (KIP-827)
    v5  whether the log dir is cordoned; it never is (KIP-1066)

AlterReplicaLogDirs v1 to v2 accepts only moves to the current log dir.
"""

from collections.abc import AsyncIterator, Iterable
from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.core.topics import Topic
from tidings.kafka.broker import Broker, Context
from tidings.kafka.handlers.metadata import partition_row
from tidings.kafka.known_brokers import broker_count
from tidings.kafka.security.rights import ALTER_CLUSTER, DESCRIBE_CLUSTER
from tidings.pacing import Pace, slices
from tidings.types import TopicPartition

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        AlterReplicaLogDirsRequest,
        AlterReplicaLogDirsResponse,
        DescribeLogDirsRequest,
        DescribeLogDirsResponse,
        DescribeLogDirsResponsePartition,
        DescribeLogDirsResponseTopic,
    )

LOG_DIR = "tidings"
"""A placeholder name for the log dir, since clients do not need the real path."""

_UNKNOWN = -1


async def describe_log_dirs(
    broker: Broker, context: Context, request: DescribeLogDirsRequest
) -> DescribeLogDirsResponse:
    """Return the sizes of the partitions for which Metadata lists this broker as a replica."""
    if not context.allows(DESCRIBE_CLUSTER):
        return {"error_code": DESCRIBE_CLUSTER.refusal, "results": []}
    await broker.log.barrier()
    return {
        "error_code": ErrorCode.none,
        "results": [
            {
                "error_code": ErrorCode.none,
                "log_dir": LOG_DIR,
                "topics": _topics(broker, context, request),
                "total_bytes": _UNKNOWN,
                "usable_bytes": _UNKNOWN,
            }
        ],
    }


async def alter_replica_log_dirs(
    broker: Broker, context: Context, request: AlterReplicaLogDirsRequest
) -> AlterReplicaLogDirsResponse:
    """Accept moves to the only log dir, and reject all others."""
    is_allowed = context.allows(ALTER_CLUSTER)
    await broker.log.barrier()
    return {
        "results": (
            {
                "topic_name": topic.name,
                "partitions": (
                    {
                        "partition_index": partition,
                        "error_code": _move(broker, log_dir.path, topic.name, partition)
                        if is_allowed
                        else ALTER_CLUSTER.refusal,
                    }
                    for partition in topic.partitions
                ),
            }
            for log_dir in request.dirs
            for topic in log_dir.topics
        )
    }


def _move(broker: Broker, path: str, topic: str, partition: int) -> ErrorCode:
    if path != LOG_DIR:
        return ErrorCode.log_dir_not_found
    if not broker.log.state.has_partition(TopicPartition(topic, partition)):
        return ErrorCode.unknown_topic_or_partition
    return ErrorCode.none


async def _topics(
    broker: Broker, context: Context, request: DescribeLogDirsRequest
) -> AsyncIterator[DescribeLogDirsResponseTopic]:
    topics = broker.log.state.topics
    requested: Iterable[tuple[str, Iterable[int] | None]] = (
        ((name, None) for name in sorted(topics))
        if request.topics is None
        else ((topic.topic, topic.partitions) for topic in request.topics)
    )
    async for name, indexes in Pace().over(requested):
        if (topic := topics.get(name)) is None:
            continue
        partitions = [
            index
            async for chunk in slices(range(topic.partition_count) if indexes is None else indexes)
            for index in chunk
            if 0 <= index < topic.partition_count
            and _is_replica(broker, context, name, topic, index)
        ]
        if partitions:
            yield _topic(broker, name, partitions)


def _topic(broker: Broker, name: str, partitions: list[int]) -> DescribeLogDirsResponseTopic:
    return {"name": name, "partitions": (_partition(broker, name, index) for index in partitions)}


def _is_replica(broker: Broker, context: Context, name: str, topic: Topic, index: int) -> bool:
    """Whether this broker is listed as a replica of a partition.

    Tools sum the sizes over all brokers, so this must agree with Metadata.
    """
    if context.is_only_asked or broker_count(broker.brokers) == 1:
        return True
    replicas = partition_row(broker, context, name, topic, index)["replica_nodes"]
    return broker.settings.node_id in replicas


def _partition(broker: Broker, topic: str, index: int) -> DescribeLogDirsResponsePartition:
    partition = broker.log.state.partitions.get(TopicPartition(topic, index))
    return {
        "partition_index": index,
        "partition_size": partition.size_bytes if partition else 0,
        # The replica lag is always zero.
        "offset_lag": 0,
        "is_future_key": False,
    }
