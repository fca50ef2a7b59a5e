"""OffsetForLeaderEpoch, v2 to v4: the end offset of a leader epoch (KIP-320).

There is only one epoch and it never ends, so the response is the log end offset, and clients never
detect a truncation.

    v3  the replica id of a follower (Tidings has no followers)
"""

from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.core.state import State
from tidings.engine.log import Log
from tidings.errors import TidingsError
from tidings.kafka.broker import Broker, Context
from tidings.kafka.errors import code_of
from tidings.kafka.partitions import NO_LEADER_EPOCH, check_leader_epoch
from tidings.kafka.security.rights import CLUSTER_ACTION, DESCRIBE_TOPIC
from tidings.protocol.batches.record_batch import LEADER_EPOCH
from tidings.types import TopicPartition

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        OffsetForLeaderEpochRequest,
        OffsetForLeaderEpochRequestPartition,
        OffsetForLeaderEpochResponse,
        OffsetForLeaderEpochResponsePartition,
    )

_NO_OFFSET = -1


async def offset_for_leader_epoch(
    broker: Broker, context: Context, request: OffsetForLeaderEpochRequest
) -> OffsetForLeaderEpochResponse:
    """Return the end offset of an epoch for each partition of the request."""
    # As in Kafka, CLUSTER_ACTION suffices, because brokers send each other this request.
    is_broker = context.allows_silently(CLUSTER_ACTION)
    failure = await _barrier(broker.log)
    return {
        "topics": (
            {
                "topic": topic.topic,
                "partitions": (
                    _answer(
                        broker.log.state,
                        topic.topic,
                        partition,
                        failure
                        if is_broker or context.allows(DESCRIBE_TOPIC, topic.topic)
                        else DESCRIBE_TOPIC.refusal,
                    )
                    for partition in topic.partitions
                ),
            }
            for topic in request.topics
        )
    }


async def _barrier(log: Log) -> ErrorCode:
    try:
        await log.barrier()
    except TidingsError as error:
        return code_of(error)
    return ErrorCode.none


def _answer(
    state: State, topic: str, partition: OffsetForLeaderEpochRequestPartition, failure: ErrorCode
) -> OffsetForLeaderEpochResponsePartition:
    name = TopicPartition(topic, partition.partition)
    error_code = failure or check_leader_epoch(partition.current_leader_epoch)
    if not state.has_partition(name):
        error_code = failure or ErrorCode.unknown_topic_or_partition
    is_known = error_code == ErrorCode.none and partition.leader_epoch == LEADER_EPOCH
    return {
        "error_code": error_code,
        "partition": partition.partition,
        "leader_epoch": LEADER_EPOCH if is_known else NO_LEADER_EPOCH,
        "end_offset": state.end_offset(name) if is_known else _NO_OFFSET,
    }
