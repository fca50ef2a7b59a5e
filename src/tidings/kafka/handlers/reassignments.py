"""ElectLeaders, AlterPartitionReassignments and ListPartitionReassignments.

Any broker can serve any partition, so a reassignment copies no data and is never in progress. Once
it is stored, clients are directed to its first live broker.

ElectLeaders v0 to v2
    v1  unclean elections (KIP-460)

AlterPartitionReassignments v0 to v1
    v1  the client may forbid a change of the replication factor (KIP-860)

ListPartitionReassignments v0 (KIP-455)
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.core.topics import Topic
from tidings.errors import TidingsError
from tidings.kafka.broker import Broker, Context
from tidings.kafka.handlers.metadata import partition_row
from tidings.kafka.handlers.refusal import (
    NO_ERROR,
    REFUSALS,
    ItemError,
    check_right,
    error_fields,
    refusal_code,
)
from tidings.kafka.security.rights import ALTER_CLUSTER, DESCRIBE_CLUSTER
from tidings.pacing import Pace

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        AlterPartitionReassignmentsRequest,
        AlterPartitionReassignmentsRequestTopic,
        AlterPartitionReassignmentsResponse,
        AlterPartitionReassignmentsResponsePartition,
        ElectLeadersRequest,
        ElectLeadersResponse,
        ErrorFields,
        ListPartitionReassignmentsRequest,
        ListPartitionReassignmentsResponse,
    )


async def elect_leaders(
    broker: Broker, context: Context, request: ElectLeadersRequest
) -> ElectLeadersResponse:
    """Report that no election is needed: a partition's first live broker always leads it."""
    try:
        check_right(context, ALTER_CLUSTER)
        await broker.log.barrier()
    except REFUSALS as refusal:
        return {"error_code": refusal_code(refusal), "replica_election_results": []}
    return {
        "error_code": ErrorCode.none,
        # A request for all partitions returns only those whose leader changed.
        "replica_election_results": (
            {
                "topic": topic.topic,
                "partition_result": (
                    {
                        "partition_id": partition,
                        **error_fields(_election(broker, context, topic.topic, partition)),
                    }
                    for partition in topic.partitions
                ),
            }
            for topic in request.topic_partitions or ()
        ),
    }


def _election(broker: Broker, context: Context, name: str, partition: int) -> ItemError:
    topic = broker.log.state.topics.get(name)
    if topic is None or not 0 <= partition < topic.partition_count:
        return _unknown(name, partition)
    row = partition_row(broker, context, name, topic, partition)
    if row["leader_id"] != row["replica_nodes"][0]:
        return ItemError(
            ErrorCode.preferred_leader_not_available,
            f"broker {row['replica_nodes'][0]} is offline; it will lead when it is back",
        )
    return ItemError(ErrorCode.election_not_needed, "the preferred broker is already the leader")


def _unknown(name: str, partition: int) -> ItemError:
    return ItemError(
        ErrorCode.unknown_topic_or_partition, f"partition {partition} of {name} does not exist"
    )


async def alter_partition_reassignments(
    broker: Broker, context: Context, request: AlterPartitionReassignmentsRequest
) -> AlterPartitionReassignmentsResponse:
    """Store new replica assignments, which determine the brokers that clients connect to."""
    try:
        check_right(context, ALTER_CLUSTER)
        await broker.log.barrier()
    except REFUSALS as refusal:
        return {**error_fields(refusal), "responses": []}
    may_resize = getattr(request, "allow_replication_factor_change", True)
    return {
        **NO_ERROR,
        "allow_replication_factor_change": may_resize,
        "responses": (
            {
                "name": topic.name,
                "partitions": await _reassign(broker, context, topic, may_resize=may_resize),
            }
            for topic in request.topics
        ),
    }


async def _reassign(
    broker: Broker,
    context: Context,
    requested: AlterPartitionReassignmentsRequestTopic,
    *,
    may_resize: bool,
) -> list[AlterPartitionReassignmentsResponsePartition]:
    """Reassign a topic's partitions in one write, and return the result of each."""
    topic = broker.log.state.topics.get(requested.name)
    outcomes: dict[int, ErrorFields] = {}
    valid: dict[int, Sequence[int]] = {}
    async for partition in Pace().over(requested.partitions):
        index = partition.partition_index
        try:
            if topic is None or not 0 <= index < topic.partition_count:
                raise _unknown(requested.name, index)
            row = partition_row(broker, context, requested.name, topic, index)
            valid[index] = _checked(
                broker, partition.replicas, row["replica_nodes"], may_resize=may_resize
            )
        except ItemError as refusal:
            outcomes[index] = error_fields(refusal)
    outcomes |= await _assign(broker, topic, valid)
    return [{"partition_index": index, **outcome} for index, outcome in outcomes.items()]


def _checked(
    broker: Broker, replicas: Sequence[int] | None, present: Sequence[int], *, may_resize: bool
) -> Sequence[int]:
    """Validate and return the assignment of a partition.

    Raises:
        Refused: The assignment is invalid, or the request cancels a reassignment.
    """
    if replicas is None:
        raise ItemError(
            ErrorCode.no_reassignment_in_progress,
            "nothing to cancel: reassignments complete immediately",
        )
    check_brokers(broker, replicas)
    if not may_resize and len(replicas) != len(present):
        raise ItemError(
            ErrorCode.invalid_replication_factor,
            f"the partition has {len(present)} replicas, and the request forbids changing that",
        )
    return replicas


def check_brokers(broker: Broker, node_ids: Sequence[int]) -> None:
    """Validate the brokers of an assignment.

    Raises:
        Refused: The list is empty, or has an unknown or duplicate broker.
    """
    registered = sorted([*broker.brokers.node_ids, *broker.brokers.absent_ids])
    distinct = set(node_ids)
    if not distinct or len(distinct) != len(node_ids) or not distinct.issubset(registered):
        raise ItemError(
            ErrorCode.invalid_replica_assignment,
            f"invalid assignment {list(node_ids)}: choose distinct brokers from {registered}",
        )


async def _assign(
    broker: Broker, topic: Topic | None, good: dict[int, Sequence[int]]
) -> dict[int, ErrorFields]:
    if topic is None or not good:
        return {}
    try:
        await broker.assignments.assign(topic, good)
    except TidingsError as error:
        return dict.fromkeys(good, error_fields(error))
    return dict.fromkeys(good, NO_ERROR)


async def list_partition_reassignments(
    broker: Broker, context: Context, request: ListPartitionReassignmentsRequest
) -> ListPartitionReassignmentsResponse:
    """Return an empty list, because no reassignment is ever in progress."""
    del broker, request
    try:
        check_right(context, DESCRIBE_CLUSTER)
    except ItemError as refusal:
        return {**error_fields(refusal), "topics": []}
    return {**NO_ERROR, "topics": []}
