"""Administrative requests that Kafka's controllers handle.

Clients see the brokers as a quorum that replicates the journal, in which all live brokers are
caught up. In reality the order store holds the journal.

DescribeQuorum v0 to v2
    v1  the last fetch and caught-up times of each broker (KIP-836)
    v2  the brokers' listeners, and error messages (KIP-853)

UpdateFeatures v0 to v2 (KIP-584): brokers upgrade features automatically once all of them support a
level, so only the current levels are accepted.
    v2  one error for the whole request

UnregisterBroker v0 removes a stopped broker from the cluster. A live broker cannot be removed,
because it would register again immediately.
"""

from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.errors import TidingsError
from tidings.kafka.broker import Broker, Context
from tidings.kafka.handlers.api_versions import FEATURES
from tidings.kafka.handlers.refusal import NO_ERROR, REFUSALS, ItemError, check_right, error_fields
from tidings.kafka.security.rights import ALTER_CLUSTER, DESCRIBE_CLUSTER
from tidings.topics.names import METADATA_TOPIC

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        DescribeQuorumRequest,
        DescribeQuorumResponse,
        DescribeQuorumResponsePartition,
        UnregisterBrokerRequest,
        UnregisterBrokerResponse,
        UpdateFeaturesRequest,
        UpdateFeaturesResponse,
        UpdateFeaturesResponseResult,
    )

_EPOCH = 0
"""The leader epoch of the metadata log. It is constant, because there are no elections."""

_UNKNOWN = -1


async def describe_quorum(
    broker: Broker, context: Context, request: DescribeQuorumRequest
) -> DescribeQuorumResponse:
    """Describe the journal as Kafka's metadata log, with the brokers as its replicas."""
    try:
        check_right(context, DESCRIBE_CLUSTER)
        await broker.log.barrier()
    except REFUSALS as refusal:
        return {**error_fields(refusal), "topics": [], "nodes": []}
    # The Java client requires an uppercase listener name.
    listener = context.listener.name.upper() or "PLAINTEXT"
    return {
        **NO_ERROR,
        "topics": (
            {
                "topic_name": topic.topic_name,
                "partitions": (
                    _quorum(broker)
                    if (topic.topic_name, partition.partition_index) == (METADATA_TOPIC, 0)
                    else _no_quorum(topic.topic_name, partition.partition_index)
                    for partition in topic.partitions
                ),
            }
            for topic in request.topics
        ),
        "nodes": (
            {
                "node_id": node.node_id,
                "listeners": [{"name": listener, "host": node.host, "port": node.port}],
            }
            for node in broker.brokers.live(context.listener)
        ),
    }


def _quorum(broker: Broker) -> DescribeQuorumResponsePartition:
    end, now_ms = int(broker.log.state.next_slot), broker.clock.now_ms()
    voters = [(node_id, end, now_ms) for node_id in broker.brokers.node_ids]
    voters += [(node_id, _UNKNOWN, _UNKNOWN) for node_id in broker.brokers.absent_ids]
    return {
        **NO_ERROR,
        "partition_index": 0,
        "leader_id": broker.settings.node_id,
        "leader_epoch": _EPOCH,
        "high_watermark": end,
        "current_voters": [
            {
                "replica_id": node_id,
                "replica_directory_id": None,
                "log_end_offset": reached,
                "last_fetch_timestamp": seen_ms,
                "last_caught_up_timestamp": seen_ms,
            }
            for node_id, reached, seen_ms in sorted(voters)
        ],
        "observers": [],
    }


def _no_quorum(topic: str, partition: int) -> DescribeQuorumResponsePartition:
    text = f"partition {partition} of {topic} has no quorum; only {METADATA_TOPIC}-0 has one"
    return {
        "partition_index": partition,
        "error_code": ErrorCode.unknown_topic_or_partition,
        "error_message": text,
        "leader_id": _UNKNOWN,
        "leader_epoch": _UNKNOWN,
        "high_watermark": _UNKNOWN,
        "current_voters": [],
        "observers": [],
    }


async def update_features(
    broker: Broker, context: Context, request: UpdateFeaturesRequest
) -> UpdateFeaturesResponse:
    """Accept the current feature levels, and reject all others."""
    del broker
    try:
        check_right(context, ALTER_CLUSTER)
        for update in request.feature_updates:
            _check_feature(update.feature, update.max_version_level)
    except (ItemError, TidingsError) as refusal:
        return {**error_fields(refusal), "results": []}
    done: list[UpdateFeaturesResponseResult] = [
        {"feature": update.feature, **NO_ERROR} for update in request.feature_updates
    ]
    return {**NO_ERROR, "results": done}


async def unregister_broker(
    broker: Broker, context: Context, request: UnregisterBrokerRequest
) -> UnregisterBrokerResponse:
    """Remove the registration of a broker that is permanently gone."""
    node_id = request.broker_id
    try:
        check_right(context, ALTER_CLUSTER)
        if node_id in broker.brokers.node_ids:
            raise ItemError(ErrorCode.invalid_request, f"broker {node_id} is alive: stop it first")
        if node_id not in broker.brokers.absent_ids:
            raise ItemError(
                ErrorCode.broker_id_not_registered, f"no broker {node_id} is registered"
            )
        await broker.brokers.unregister(node_id)
    except REFUSALS as refusal:
        return error_fields(refusal)
    return NO_ERROR


def _check_feature(name: str, level: int) -> None:
    present = dict(FEATURES).get(name)
    # Scripts for Kafka before 4.4 turn share groups on with level 1.
    if level != present and (name, level) != ("share.version", 1):
        reason = "the feature is unknown" if present is None else f"its level is {present}"
        raise ItemError(
            ErrorCode.invalid_update_version,
            f"cannot set {name} to {level}: {reason}, and brokers upgrade features automatically",
        )
