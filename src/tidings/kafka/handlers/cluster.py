"""DescribeCluster v0 to v2, DescribeTopicPartitions v0.

DescribeCluster
    v1  the client names the kind of endpoint, broker or controller (KIP-919)
    v2  fenced brokers: here, those that stopped and may come back (KIP-1073)

DescribeTopicPartitions returns topics by name, a limited number of partitions at a time, with a
cursor for the next request (KIP-966).
"""

from typing import TYPE_CHECKING

import msgspec
from kio.schema.errors import ErrorCode

from tidings.core.topics import Topic
from tidings.kafka.broker import Broker, Context
from tidings.kafka.handlers.metadata import (
    OPERATIONS_NOT_REQUESTED,
    cluster_operations,
    partition_row,
    topic_operations,
)
from tidings.kafka.security.rights import DESCRIBE_TOPIC
from tidings.pacing import Pace
from tidings.topics.names import INTERNAL_TOPICS, name_refusal

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        DescribeClusterRequest,
        DescribeClusterResponse,
        DescribeTopicPartitionsRequest,
        DescribeTopicPartitionsResponse,
        DescribeTopicPartitionsResponseNextCursor,
        DescribeTopicPartitionsResponseTopic,
    )

PARTITIONS_PER_RESPONSE_MAX = 2000
"""The maximum page size of DescribeTopicPartitions. Clients may request fewer partitions."""

_ENDPOINT_BROKER = 1
_ENDPOINT_CONTROLLER = 2


async def describe_cluster(
    broker: Broker, context: Context, request: DescribeClusterRequest
) -> DescribeClusterResponse:
    """Return the cluster's id and its brokers."""
    endpoint_type = getattr(request, "endpoint_type", _ENDPOINT_BROKER)
    if endpoint_type != _ENDPOINT_BROKER:
        return _wrong_endpoint(endpoint_type)
    wants_fenced = getattr(request, "include_fenced_brokers", False)
    fenced = broker.brokers.absent(context.listener) if wants_fenced else ()
    return {
        "error_code": ErrorCode.none,
        "endpoint_type": _ENDPOINT_BROKER,
        "cluster_id": broker.cluster_id,
        "controller_id": broker.controller_id,
        "brokers": [
            {
                "broker_id": node.node_id,
                "host": node.host,
                "port": node.port,
                "rack": node.rack,
                "is_fenced": node in fenced,
            }
            for node in (*broker.brokers.live(context.listener), *fenced)
        ],
        "cluster_authorized_operations": (
            cluster_operations(context)
            if request.include_cluster_authorized_operations
            else OPERATIONS_NOT_REQUESTED
        ),
    }


def _wrong_endpoint(endpoint_type: int) -> DescribeClusterResponse:
    is_controller = endpoint_type == _ENDPOINT_CONTROLLER
    return {
        "error_code": (
            ErrorCode.mismatched_endpoint_type
            if is_controller
            else ErrorCode.unsupported_endpoint_type
        ),
        "error_message": "this endpoint is a broker, not a controller; request endpoint type 1",
        "endpoint_type": _ENDPOINT_BROKER,
        "controller_id": -1,
        "cluster_authorized_operations": OPERATIONS_NOT_REQUESTED,
    }


class _Place(msgspec.Struct, frozen=True):
    """The position of a partition in the results of DescribeTopicPartitions."""

    topic: str
    partition: int


async def describe_topic_partitions(
    broker: Broker, context: Context, request: DescribeTopicPartitionsRequest
) -> DescribeTopicPartitionsResponse:
    """Return one page of partition metadata for the requested topics, or for all topics."""
    await broker.catch_up()
    names = sorted({topic.name for topic in request.topics}) or [
        name
        for name in sorted(broker.log.state.topics)
        if context.allows_silently(DESCRIBE_TOPIC, name)
    ]
    start = _Place("", 0)
    if request.cursor is not None:
        start = _Place(request.cursor.topic_name, request.cursor.partition_index)
        if start.partition < 0 or (request.topics and start.topic not in names):
            return {"topics": [_refused(name, ErrorCode.invalid_request) for name in names]}
    limit = min(max(1, request.response_partition_limit), PARTITIONS_PER_RESPONSE_MAX)
    return await _from_place(
        broker, context, [name for name in names if name >= start.topic], start, limit
    )


def _refused(name: str, error_code: ErrorCode) -> DescribeTopicPartitionsResponseTopic:
    return {
        "error_code": error_code,
        "name": name,
        "topic_authorized_operations": OPERATIONS_NOT_REQUESTED,
    }


async def _from_place(
    broker: Broker, context: Context, names: list[str], start: _Place, limit: int
) -> DescribeTopicPartitionsResponse:
    topics: list[DescribeTopicPartitionsResponseTopic] = []
    async for name in Pace().over(names):
        if limit == 0:
            return {"topics": topics, "next_cursor": _cursor(_Place(name, 0))}
        if not context.allows(DESCRIBE_TOPIC, name):
            topics.append(_refused(name, DESCRIBE_TOPIC.refusal))
            continue
        first = start.partition if name == start.topic else 0
        topic = broker.log.state.topics.get(name)
        if topic is None:
            topics.append(_unknown_topic(context, name))
            continue
        end = min(topic.partition_count, first + limit)
        topics.append(_topic(broker, context, name, topic, range(first, end)))
        if end < topic.partition_count:
            return {"topics": topics, "next_cursor": _cursor(_Place(name, end))}
        limit -= max(0, end - first)
    return {"topics": topics, "next_cursor": None}


def _cursor(position: _Place) -> DescribeTopicPartitionsResponseNextCursor:
    return {"topic_name": position.topic, "partition_index": position.partition}


def _unknown_topic(context: Context, name: str) -> DescribeTopicPartitionsResponseTopic:
    invalid = name_refusal(name) is not None
    return {
        "error_code": (
            ErrorCode.invalid_topic_exception if invalid else ErrorCode.unknown_topic_or_partition
        ),
        "name": name,
        "topic_authorized_operations": topic_operations(context, name),
    }


def _topic(
    broker: Broker, context: Context, name: str, topic: Topic, partitions: range
) -> DescribeTopicPartitionsResponseTopic:
    return {
        "error_code": ErrorCode.none,
        "name": name,
        "topic_id": topic.topic_id,
        "is_internal": name in INTERNAL_TOPICS,
        "topic_authorized_operations": topic_operations(context, name),
        "partitions": (
            {
                **partition_row(broker, context, name, topic, partition),
                "eligible_leader_replicas": [],
                "last_known_elr": [],
            }
            for partition in partitions
        ),
    }
