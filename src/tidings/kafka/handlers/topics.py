"""CreateTopics v0 to v7, DeleteTopics v0 to v6, CreatePartitions v0 to v3.

The topics of one request are independent: one may be refused while others are created.

The stores replicate every record, and any broker serves any partition. The replication
factor is the number of brokers that clients see for each partition. It has the same limits as in a
Kafka cluster of the same size.

CreateTopics
    v1  requests that only validate, and error messages
    v4  -1 stands for the default partition count and replication factor (KIP-464)
    v5  the response has partition count, replication factor and configs (KIP-525)
    v7  the response has the topic's id

DeleteTopics
    v5  error messages
    v6  topics by id

CreatePartitions differs between versions only in its encoding.
"""

import logging
import uuid
from collections.abc import Container, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING

import msgspec
from kio.schema.errors import ErrorCode

from tidings.core.membership.topology import InternalTopic
from tidings.core.topics import SimilarNames, Topic
from tidings.errors import TidingsError, UnknownTopicOrPartition
from tidings.inputs.config_type import check_release
from tidings.inputs.topic_configs import TOPIC_CONFIGS
from tidings.kafka.broker import Broker, Context
from tidings.kafka.handlers.concurrency import together
from tidings.kafka.handlers.configs import new_topic_configs
from tidings.kafka.handlers.reassignments import check_brokers
from tidings.kafka.handlers.refusal import (
    REFUSALS,
    ItemError,
    Refusal,
    check_right,
    error_fields,
    lacking,
    refusal_code,
    repeated,
)
from tidings.kafka.known_brokers import broker_count, partition_key, replicas
from tidings.kafka.security.quota_limits import Limit
from tidings.kafka.security.rights import (
    ALTER_TOPIC,
    CREATE_ON_CLUSTER,
    CREATE_TOPIC,
    DELETE_TOPIC,
    DESCRIBE_TOPIC,
    DESCRIBE_TOPIC_CONFIGS,
)
from tidings.kafka.settings import PARTITION_COUNT_MAX
from tidings.kafka.state.assignments import PLACES_MAX
from tidings.pacing import Pace
from tidings.topics.configs import (
    EARLIER_COUNTS,
    earlier_counts,
    parse_configs,
    replication_factor,
)
from tidings.topics.creation import create_topic
from tidings.topics.names import METADATA_TOPIC, CollidingName, check_new_name
from tidings.topics.share_documents import start_added_partitions

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        CreatePartitionsRequest,
        CreatePartitionsRequestTopic,
        CreatePartitionsResponse,
        CreatePartitionsResponseResult,
        CreateTopicsRequest,
        CreateTopicsRequestAssignment,
        CreateTopicsRequestTopic,
        CreateTopicsResponse,
        CreateTopicsResponseTopic,
        DeleteTopicsRequest,
        DeleteTopicsRequestTopic,
        DeleteTopicsResponse,
        DeleteTopicsResponseResponse,
    )

logger = logging.getLogger(__name__)

_DEFAULT = -1
_NO_ID = uuid.UUID(int=0)


class _InternalConfig(msgspec.Struct, frozen=True):
    name: str
    value: str


class _InternalRequest(msgspec.Struct, frozen=True):
    """An application's internal topic, with the fields of a topic in a CreateTopics request."""

    name: str
    num_partitions: int
    replication_factor: int
    configs: Sequence[_InternalConfig]
    assignments: tuple[CreateTopicsRequestAssignment, ...] = ()


type _RequestedTopic = CreateTopicsRequestTopic | _InternalRequest


class _NewTopic(msgspec.Struct, frozen=True):
    name: str
    partition_count: int
    replication_factor: int
    configs: Mapping[str, str]
    assigned: Mapping[int, Sequence[int]]
    """The replica assignment of each partition, if the client specified one."""


async def create_topics(
    broker: Broker, context: Context, request: CreateTopicsRequest
) -> CreateTopicsResponse:
    """Create topics, or only validate the request."""
    await broker.log.barrier()
    refusals, plans = await _create_all(
        broker,
        context,
        request.topics,
        validate_only=getattr(request, "validate_only", False),
    )
    return {
        "topics": (
            {"name": name, **error_fields(refusals[name])}
            if name in refusals
            else _created(broker, context, plans[name])
            for name in dict.fromkeys(topic.name for topic in request.topics)
        )
    }


async def create_internal_topics(
    broker: Broker, context: Context, topics: Sequence[InternalTopic]
) -> dict[str, str]:
    """Create an application's internal topics, and return the error messages by topic.

    A topic that already exists is not an error: another client may have created it.
    """
    requested = [
        _InternalRequest(
            name=topic.name,
            num_partitions=topic.partition_count,
            replication_factor=topic.replication_factor or _DEFAULT,
            configs=[_InternalConfig(key, text) for key, text in topic.configs.items()],
        )
        for topic in topics
    ]
    refusals, _ = await _create_all(broker, context, requested, validate_only=False)
    return {
        name: str(refusal)
        for name, refusal in refusals.items()
        if refusal_code(refusal) is not ErrorCode.topic_already_exists
    }


async def _create_all(
    broker: Broker, context: Context, topics: Sequence[_RequestedTopic], *, validate_only: bool
) -> tuple[dict[str, Refusal], dict[str, _NewTopic]]:
    """Create topics, and return the errors and the plans by topic name."""
    duplicates = await repeated(topic.name for topic in topics)
    refusals: dict[str, Refusal] = dict.fromkeys(duplicates, _NAMED_TWICE)
    plans = _Plans()
    async for topic in Pace().over(topics):
        if topic.name not in refusals:
            try:
                plans.add(_plan_topic(broker, context, topic, plans))
            except REFUSALS as refusal:
                refusals[topic.name] = refusal
    create = partial(_create, broker, context, validate_only=validate_only)
    outcomes = await together(create, plans.by_name.values())
    results = zip(plans.by_name, outcomes, strict=True)
    refusals |= {name: refusal for name, refusal in results if refusal is not None}
    return refusals, plans.by_name


_NAMED_TWICE = ItemError(
    ErrorCode.invalid_request, "the topic appears more than once in the request"
)


class _Plans:
    """The topics that one request is about to create."""

    def __init__(self) -> None:
        self.by_name: dict[str, _NewTopic] = {}
        self.names = SimilarNames()
        self.partition_count = 0

    def add(self, plan: _NewTopic) -> None:
        self.by_name[plan.name] = plan
        self.names.add(plan.name)
        self.partition_count += plan.partition_count


def _plan_topic(
    broker: Broker, context: Context, topic: _RequestedTopic, planned: _Plans
) -> _NewTopic:
    """Validate a new topic, running the checks in the same order as Kafka.

    Raises:
        Refused: The topic cannot be created.
        InvalidConfig: One of its configs is refused.
    """
    if topic.name == METADATA_TOPIC:
        raise ItemError(
            ErrorCode.invalid_request, f"Creation of internal topic {topic.name} is prohibited."
        )
    if not context.allows_silently(CREATE_ON_CLUSTER):
        check_right(context, CREATE_TOPIC, topic.name)
    _check_name(broker, context, topic.name, planned.names)
    configs = parse_configs({config.name: config.value for config in topic.configs})
    check_release(TOPIC_CONFIGS, configs, broker.brokers.oldest_release)
    if topic.assignments:
        count, factor = _assigned(broker, topic)
    else:
        count, factor = _partition_count(broker, topic), _replication_factor(broker, topic)
    if count + planned.partition_count > PARTITION_COUNT_MAX:
        raise ItemError(
            ErrorCode.policy_violation,
            f"a request may create at most {PARTITION_COUNT_MAX} partitions; request fewer",
        )
    assigned = {
        assignment.partition_index: assignment.broker_ids for assignment in topic.assignments
    }
    return _NewTopic(topic.name, count, factor, configs, assigned)


def _check_name(broker: Broker, context: Context, name: str, planned: SimilarNames) -> None:
    if name in broker.log.state.topics:
        raise _already_exists(name)
    try:
        check_new_name(name, broker.log.state.topic_table.similar_names, planned)
    except CollidingName as error:
        if not context.allows_silently(DESCRIBE_TOPIC, error.other):
            raise CollidingName(name, "another topic") from None
        raise


def _already_exists(name: str) -> ItemError:
    # Kafka's wording, which scripts match in the output of kafka-topics.
    return ItemError(ErrorCode.topic_already_exists, f"Topic '{name}' already exists.")


def _partition_count(broker: Broker, topic: _RequestedTopic) -> int:
    if topic.num_partitions == _DEFAULT:
        return broker.configs.num_partitions
    if topic.num_partitions < 1:
        raise ItemError(
            ErrorCode.invalid_partitions,
            f"the partition count must be at least 1 (-1: default), not {topic.num_partitions}",
        )
    return topic.num_partitions


def _replication_factor(broker: Broker, topic: _RequestedTopic) -> int:
    """Validate and return a new topic's replication factor. The error messages match Kafka's."""
    factor = topic.replication_factor
    if factor == _DEFAULT:
        factor = broker.configs.replication_factor
    if factor < 1:
        raise ItemError(
            ErrorCode.invalid_replication_factor,
            "Replication factor must be larger than 0, or -1 to use the default value.",
        )
    count = broker_count(broker.brokers)
    if factor > count:
        broker.refused_replicas = factor
        raise ItemError(
            ErrorCode.invalid_replication_factor,
            f"Unable to replicate the partition {factor} time(s): The target replication factor of "
            f"{factor} cannot be reached because only {count} broker(s) are registered.",
        )
    return factor


def _assigned(broker: Broker, topic: _RequestedTopic) -> tuple[int, int]:
    """Return the partition count and replication factor of a manual assignment."""
    if topic.num_partitions != _DEFAULT or topic.replication_factor != _DEFAULT:
        raise ItemError(
            ErrorCode.invalid_request,
            "with a manual assignment, partition count and replication factor must be -1",
        )
    partitions = sorted(assignment.partition_index for assignment in topic.assignments)
    if partitions != list(range(len(partitions))):
        raise ItemError(
            ErrorCode.invalid_replica_assignment,
            "a manual assignment must list each partition from 0 exactly once",
        )
    factor = len(topic.assignments[0].broker_ids)
    for assignment in topic.assignments:
        _check_assignment(broker, assignment.broker_ids, factor)
    return len(partitions), factor


def _check_assignment(broker: Broker, broker_ids: Sequence[int], factor: int) -> None:
    """Check that an assignment lists existing brokers and matches the replication factor."""
    check_brokers(broker, broker_ids)
    if len(broker_ids) != factor:
        raise ItemError(
            ErrorCode.invalid_replica_assignment,
            f"every partition of the topic has {factor} replica(s), not {len(broker_ids)}",
        )


async def _create(
    broker: Broker, context: Context, plan: _NewTopic, *, validate_only: bool
) -> Refusal | None:
    """Create a topic, or only validate it if `validate_only` is set. Return the error, if any."""
    if validate_only:
        return None
    name = plan.name
    try:
        _spend_partitions(broker, context, plan.partition_count, strict_from=6)
        count, factor = plan.partition_count, plan.replication_factor
        if not await create_topic(broker.log, name, count, plan.configs, replicas=factor):
            return _already_exists(name)
    except CollidingName:
        # Another request has just created that topic, and its name may be hidden from this user.
        return CollidingName(name, "another topic")
    except REFUSALS as refusal:
        return refusal
    topic = broker.log.state.topics.get(name)
    if topic is not None:
        await _assign(broker, topic, plan.assigned)
    return None


def _created(broker: Broker, context: Context, plan: _NewTopic) -> CreateTopicsResponseTopic:
    topic = broker.log.state.topics.get(plan.name)
    created: CreateTopicsResponseTopic = {
        "name": plan.name,
        "topic_id": topic.topic_id if topic else None,
        "error_code": ErrorCode.none,
        "error_message": None,
    }
    if not context.allows_silently(DESCRIBE_TOPIC_CONFIGS, plan.name):
        return {**created, "topic_config_error_code": DESCRIBE_TOPIC_CONFIGS.refusal}
    return {
        **created,
        "num_partitions": plan.partition_count,
        "replication_factor": plan.replication_factor,
        "configs": new_topic_configs(broker, plan.configs),
    }


def _spend_partitions(broker: Broker, context: Context, count: int, *, strict_from: int) -> None:
    """Charge created or deleted partitions to the client's quota (KIP-599).

    Raises:
        Refused: The quota is exhausted, and the request's version is at least `strict_from`.
    """

    def spend(count: int) -> float:
        return broker.quotas.spend(Limit.PARTITIONS, context.client, context.client_id, count)

    delay_s = spend(0)
    if delay_s and context.api_version >= strict_from:
        raise ItemError(
            ErrorCode.throttling_quota_exceeded,
            f"your partition quota is exhausted; try again in {delay_s:.1f} s",
        )
    spend(count)


async def _assign(broker: Broker, topic: Topic, assigned: Mapping[int, Sequence[int]]) -> None:
    """Store the client's assignment of new partitions, if the cluster has several brokers."""
    if not assigned or broker_count(broker.brokers) == 1:
        return
    try:
        await broker.assignments.assign(topic, assigned)
    except TidingsError as error:
        # The partitions exist, and any other broker can serve them.
        logger.warning("the assignment of new partitions was not saved: %s", error)


async def delete_topics(
    broker: Broker, context: Context, request: DeleteTopicsRequest
) -> DeleteTopicsResponse:
    """Delete topics by name or, from v6 on, by id."""
    await broker.log.barrier()
    requested = [(topic.name, _id(topic)) for topic in getattr(request, "topics", ())]
    requested += [(name, None) for name in getattr(request, "topic_names", ())]
    duplicates = await repeated(requested)
    responses = [
        _not_deleted(*reference, _NAMED_TWICE)
        for reference in duplicates
        if reference != (None, None)
    ]
    resolved: dict[str, Topic] = {}
    async for reference in Pace().over(requested):
        if reference in duplicates and reference != (None, None):
            continue
        try:
            name = _resolve(broker, context, *reference, resolved)
            resolved[name] = broker.log.state.topics[name]
        except REFUSALS as refusal:
            responses.append(_not_deleted(*reference, refusal))
    delete = partial(_delete, broker, context, resolved)
    return {"responses": responses + await together(delete, resolved)}


def _id(topic: DeleteTopicsRequestTopic) -> uuid.UUID | None:
    return None if topic.topic_id in (None, _NO_ID) else topic.topic_id


def _not_deleted(
    name: str | None, topic_id: uuid.UUID | None, refusal: Refusal
) -> DeleteTopicsResponseResponse:
    return {"name": name, "topic_id": topic_id, **error_fields(refusal)}


def _resolve(
    broker: Broker,
    context: Context,
    name: str | None,
    topic_id: uuid.UUID | None,
    resolved: Container[str],
) -> str:
    """Return the name of a topic to delete.

    Raises:
        Refused: The topic is unknown or ambiguous, or the client is not authorized.
    """
    if (name is None) == (topic_id is None):
        raise ItemError(ErrorCode.invalid_request, "specify either the name or the id of a topic")
    state = broker.log.state
    if topic_id is not None:
        name = state.topic_ids.get(topic_id.bytes)
        if name is None:
            raise ItemError(ErrorCode.unknown_topic_id, f"no topic has the id {topic_id}")
    assert name is not None, "the request has a name or a known id"
    # A client that may not describe the topic must learn neither its name nor whether it exists.
    shown = name if topic_id is None else str(topic_id)
    if not context.allows(DESCRIBE_TOPIC, name):
        raise lacking(DESCRIBE_TOPIC, shown)
    if name not in state.topics:
        raise ItemError(ErrorCode.unknown_topic_or_partition, f"topic {name} does not exist")
    if not context.allows(DELETE_TOPIC, name):
        raise lacking(DELETE_TOPIC, shown)
    if name in resolved:
        raise ItemError(
            ErrorCode.invalid_request, f"{name} appears in the request both by name and by id"
        )
    return name


async def _delete(
    broker: Broker, context: Context, resolved: Mapping[str, Topic], name: str
) -> DeleteTopicsResponseResponse:
    topic = resolved[name]
    response: DeleteTopicsResponseResponse = {"name": name, "topic_id": topic.topic_id}
    try:
        _spend_partitions(broker, context, topic.partition_count, strict_from=5)
        # The id protects a topic of the same name that has been created since the check.
        await broker.log.delete_topic(name, topic_id=topic.topic_id)
        await broker.assignments.forget(topic)
    except REFUSALS as refusal:
        return {**response, **error_fields(refusal)}
    return {**response, "error_code": ErrorCode.none, "error_message": None}


async def create_partitions(
    broker: Broker, context: Context, request: CreatePartitionsRequest
) -> CreatePartitionsResponse:
    """Add partitions to topics, or only validate the request."""
    await broker.log.barrier()
    duplicates = await repeated(topic.name for topic in request.topics)
    requested = [topic for topic in request.topics if topic.name not in duplicates]
    grow = partial(_create_partitions, broker, context, validate_only=request.validate_only)
    refused: list[CreatePartitionsResponseResult] = [
        {"name": name, **error_fields(_NAMED_TWICE)} for name in duplicates
    ]
    return {"results": refused + await together(grow, requested)}


async def _create_partitions(
    broker: Broker, context: Context, topic: CreatePartitionsRequestTopic, *, validate_only: bool
) -> CreatePartitionsResponseResult:
    try:
        check_right(context, ALTER_TOPIC, topic.name)
        _check_growth(broker, topic)
        if not validate_only:
            stored = broker.log.state.topics[topic.name]
            _spend_partitions(broker, context, topic.count - stored.partition_count, strict_from=3)
            await _keep_leaders(broker, topic.name, stored)
            await start_added_partitions(broker.log, stored, topic.count)
            await broker.log.create_partitions(topic.name, topic.count, topic_id=stored.topic_id)
            await _assign(broker, stored, await _added_replicas(broker, context, stored, topic))
    except REFUSALS as refusal:
        return {"name": topic.name, **error_fields(refusal)}
    return {"name": topic.name, "error_code": ErrorCode.none, "error_message": None}


async def _keep_leaders(broker: Broker, name: str, topic: Topic) -> None:
    """Store a topic's partition count before it grows, so that no partition changes its leader."""
    counts = earlier_counts(topic.configs)
    is_needed = broker_count(broker.brokers) > 1 and topic.partition_count < PLACES_MAX
    if is_needed and topic.partition_count not in counts:
        text = " ".join(map(str, [*counts, topic.partition_count]))
        await broker.log.alter_topic(name, {EARLIER_COUNTS: text}, topic_id=topic.topic_id)


def _current_factor(broker: Broker, topic: Topic) -> int:
    """Return the replication factor for new partitions: that of the first one."""
    return len(broker.assignments.of(topic).get(0, ())) or replication_factor(topic.configs)


async def _added_replicas(
    broker: Broker, context: Context, before: Topic, requested: CreatePartitionsRequestTopic
) -> Mapping[int, Sequence[int]]:
    """Return the assignments to store for new partitions."""
    if requested.assignments:
        added = enumerate(requested.assignments, before.partition_count)
        return {number: assignment.broker_ids for number, assignment in added}
    factor, assigned = _current_factor(broker, before), {}
    # Without an assignment, a partition has the factor that its topic was created with.
    if factor != replication_factor(before.configs):
        async for number in Pace().over(range(before.partition_count, requested.count)):
            leader_id = broker.brokers.preferred(partition_key(requested.name, number))
            alive, offline = replicas(broker.brokers, context.listener, leader_id, factor)
            assigned[number] = [*alive, *offline]
    return assigned


def _check_growth(broker: Broker, requested: CreatePartitionsRequestTopic) -> None:
    topic = broker.log.state.topics.get(requested.name)
    if topic is None:
        raise UnknownTopicOrPartition(f"topic {requested.name} does not exist")
    if not topic.partition_count < requested.count <= PARTITION_COUNT_MAX:
        raise ItemError(
            ErrorCode.invalid_partitions,
            f"{requested.name} has {topic.partition_count} partitions; request a new total above "
            f"that and at most {PARTITION_COUNT_MAX}, not {requested.count}",
        )
    if requested.assignments is None:
        return
    added = requested.count - topic.partition_count
    if len(requested.assignments) != added:
        raise ItemError(
            ErrorCode.invalid_replica_assignment,
            f"{added} partitions would be added, but {len(requested.assignments)} are assigned",
        )
    factor = _current_factor(broker, topic)
    for assignment in requested.assignments:
        _check_assignment(broker, assignment.broker_ids, factor)
