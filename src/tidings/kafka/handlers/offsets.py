"""OffsetCommit v1 to v10, OffsetFetch v1 to v10, OffsetDelete v0: committed offsets.

A committed offset is the next one to read. It decreases when a client seeks backwards. A negative
offset is meaningful only to clients: kafkajs commits -1 for the end and -2 for the beginning. An
offset in an open transaction is not stable yet.

OffsetCommit
    v1   the commit timestamp is ignored; v0 stored offsets in ZooKeeper
    v2   up to v4, a retention time, which is honored if it is longer than the broker's
    v6   the leader epoch of the last record read
    v7   static members (KIP-345)
    v9   a missing group is GROUP_ID_NOT_FOUND; before, ILLEGAL_GENERATION. Members of consumer
         groups send their epoch (KIP-848)
    v10  topics by id

OffsetFetch
    v2   without topics, the offsets of all topics; an error code for the whole group
    v5   leader epochs
    v7   clients may request stable offsets only (KIP-447)
    v8   several groups in one request
    v9   members of consumer groups send their epoch, which is checked (KIP-848)
    v10  topics by id
"""

import uuid
from collections.abc import Collection, Hashable, Iterator, Mapping, Sequence
from datetime import timedelta
from itertools import groupby
from operator import attrgetter
from typing import TYPE_CHECKING

import msgspec
from kio.schema.errors import ErrorCode

from tidings.core.membership.messages import GroupError
from tidings.errors import TidingsError, Unavailable
from tidings.kafka.broker import Broker, Context
from tidings.kafka.groups.entry_parts import NAMES_PER_PART
from tidings.kafka.groups.group_errors import code_of_failure, code_of_refusal
from tidings.kafka.groups.group_log import Committed
from tidings.kafka.handlers.classic_groups import claim_of
from tidings.kafka.security.rights import (
    DELETE_GROUP,
    DESCRIBE_GROUP,
    DESCRIBE_TOPIC,
    READ_GROUP,
    READ_TOPIC,
)
from tidings.kafka.state.fast_paths import GROUP_CONFIGS_OF_BURSTS
from tidings.pacing import Pace, slices
from tidings.types import Offset, TopicPartition

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        OffsetCommitRequest,
        OffsetCommitRequestPartition,
        OffsetCommitRequestTopic,
        OffsetCommitResponse,
        OffsetCommitResponseTopic,
        OffsetDeleteRequest,
        OffsetDeleteResponse,
        OffsetFetchRequest,
        OffsetFetchRequestGroup,
        OffsetFetchRequestGroupTopic,
        OffsetFetchRequestTopic,
        OffsetFetchResponse,
        OffsetFetchResponseGroup,
        OffsetFetchResponsePartition,
        TxnOffsetCommitRequest,
        TxnOffsetCommitRequestPartition,
        TxnOffsetCommitRequestTopic,
    )

METADATA_CHARACTERS_MAX = 4096
"""The maximum length of a committed offset's metadata. Despite its name, Kafka's
offset.metadata.max.bytes counts the UTF-16 code units of a Java string.
"""

BURST_VERSION_MAX = 10
"""The highest OffsetCommit version whose fields `_shape_of` knows."""

NO_OFFSET: OffsetFetchResponsePartition = {
    "committed_offset": -1,
    "committed_leader_epoch": -1,
    "metadata": "",
}
"""The response fields for a partition without a committed offset."""

_MILLISECOND = timedelta(milliseconds=1)

_BEFORE_EPOCHS = {
    ErrorCode.group_id_not_found: ErrorCode.illegal_generation,
    ErrorCode.stale_member_epoch: ErrorCode.unsupported_version,
}
"""Replacement error codes for clients that predate member epochs."""

type Codes = dict[TopicPartition, ErrorCode]

type _CommitRequest = OffsetCommitRequest | TxnOffsetCommitRequest
type _CommittedTopic = OffsetCommitRequestTopic | TxnOffsetCommitRequestTopic
type _CommittedPartition = OffsetCommitRequestPartition | TxnOffsetCommitRequestPartition

type _FetchedGroup = OffsetFetchRequest | OffsetFetchRequestGroup
"""Before v8, the fields of the only group are at the top level of the request."""
type _TopicOffsets = tuple[str, uuid.UUID | bytes | None, Iterator[OffsetFetchResponsePartition]]
"""The name, the id and the partitions of a topic in an OffsetFetch response."""
type _GroupOffsets = tuple[ErrorCode, Iterator[_TopicOffsets]]
type _FetchedTopic = OffsetFetchRequestTopic | OffsetFetchRequestGroupTopic


# Topics by name or by id ------------------------------------------------------------------------


def _name_of(broker: Broker, topic: _CommittedTopic | _FetchedTopic) -> str | None:
    """Resolve a topic's name or id to its name. Return None for an unknown id."""
    topic_id = getattr(topic, "topic_id", None)
    name = getattr(topic, "name", None)
    if name is None and topic_id is not None:
        name = broker.log.state.topic_ids.get(topic_id.bytes)
    return name


# Committing -------------------------------------------------------------------------------------


async def offset_commit(
    broker: Broker, context: Context, request: OffsetCommitRequest
) -> OffsetCommitResponse:
    """Commit offsets."""
    (response,) = await _commit_for_member(broker, context, [request], Pace())
    return response


async def offset_commits(
    broker: Broker, context: Context, requests: Sequence[OffsetCommitRequest]
) -> list[OffsetCommitResponse]:
    """Handle a burst of OffsetCommit requests, with the same effect as handling them sequentially.

    A commit is skipped if a later commit differs only in its offsets. Both then get the same
    response.
    """
    shapes = [_shape_of(request) for request in requests]
    latest: dict[Hashable, OffsetCommitRequest] = {}
    for shape, request in zip(shapes, requests, strict=True):
        # The entry is removed first, so that the commits are in the order of their last occurrence.
        latest.pop(shape, None)
        latest[shape] = request
    pace = Pace()
    if not _may_merge(broker, context, latest.values()):
        return [await offset_commit(broker, context, item) async for item in pace.over(requests)]
    responses: list[OffsetCommitResponse] = []
    for _, of_member in groupby(latest.values(), _member_of):
        responses += await _commit_for_member(broker, context, list(of_member), pace)
    by_shape = dict(zip(latest, responses, strict=True))
    return [by_shape[shape] for shape in shapes]


def _may_merge(broker: Broker, context: Context, requests: Collection[OffsetCommitRequest]) -> bool:
    """Whether bursts handle the version and all configs concerned; see `fast_paths`."""
    groups = {request.group_id for request in requests}
    names = {_name_of(broker, topic) for request in requests for topic in request.topics}
    topics = (broker.log.state.topics.get(name) for name in names if name)
    return (
        context.api_version <= BURST_VERSION_MAX
        and all(broker.group_configs.own(name).keys() <= GROUP_CONFIGS_OF_BURSTS for name in groups)
        and all(broker.fast_paths.of(topic).commit_bursts for topic in topics if topic)
    )


def _member_of(request: OffsetCommitRequest) -> Hashable:
    """Return the fields that commits must share to be merged into one operation."""
    return (
        request.group_id,
        request.member_id,
        getattr(request, "group_instance_id", None),
        request.generation_id_or_member_epoch,
        getattr(request, "retention_time", None),
    )


def _shape_of(request: OffsetCommitRequest) -> Hashable:
    """Return a key made of all the request fields that affect the response."""
    shape = [_member_of(request)]
    for topic in request.topics:
        shape.append(getattr(topic, "name", None) or getattr(topic, "topic_id", None))
        for partition in topic.partitions:
            shape.append((partition.partition_index, partition.committed_metadata))  # noqa: PERF401
    return tuple(shape)


async def _commit_for_member(
    broker: Broker, context: Context, requests: Sequence[OffsetCommitRequest], pace: Pace
) -> list[OffsetCommitResponse]:
    """Handle commit requests that all have the same group, member and generation."""
    first = requests[0]
    refusal = None if context.allows(READ_GROUP, first.group_id) else READ_GROUP.refusal
    commits = []
    for request in requests:
        commits.append(await offsets_to_commit(broker, context, request, refusal))
        await pace.step()
    has_epochs = context.api_version >= 9
    if not has_epochs and broker.coordinator.has_member_epoch(first.group_id, first.member_id):
        codes = [ErrorCode.unsupported_version] * len(commits)
    else:
        codes = await _commit_in_order(broker, first, commits)
        if not has_epochs:
            codes = [_BEFORE_EPOCHS.get(code, code) for code in codes]
    return [
        {"topics": commit_results(broker, request, commit.refused, code)}
        for request, commit, code in zip(requests, commits, codes, strict=True)
    ]


class OffsetsToCommit(msgspec.Struct, frozen=True):
    """The offsets of a commit request, split into valid and rejected partitions."""

    refused: Codes
    """The error code of each rejected partition."""
    offsets: dict[TopicPartition, Offset]
    """The offsets of the valid partitions."""
    details: dict[TopicPartition, tuple[int, str]]
    """The leader epoch and metadata of each valid partition."""


async def offsets_to_commit(
    broker: Broker, context: Context, request: _CommitRequest, refusal: ErrorCode | None
) -> OffsetsToCommit:
    """Parse and validate the partitions of an offset commit request.

    `refusal` is the error of the whole request, if there is one.
    """
    result = OffsetsToCommit({}, {}, {})
    async for chunk in slices(_partitions_of(broker, request)):
        for name, partition in chunk:
            if refusal is None and not context.allows(READ_TOPIC, name.topic):
                result.refused[name] = READ_TOPIC.refusal
                continue
            code = refusal or _check_commit(broker, name, partition)
            if code is not ErrorCode.none:
                result.refused[name] = code
            else:
                result.offsets[name] = Offset(partition.committed_offset)
                leader_epoch = getattr(partition, "committed_leader_epoch", -1)
                result.details[name] = (leader_epoch, partition.committed_metadata or "")
    return result


def _partitions_of(
    broker: Broker, request: _CommitRequest
) -> Iterator[tuple[TopicPartition, _CommittedPartition]]:
    for topic in request.topics:
        topic_name = _name_of(broker, topic)
        if topic_name is not None:
            for partition in topic.partitions:
                yield TopicPartition(topic_name, partition.partition_index), partition


def _check_commit(
    broker: Broker, name: TopicPartition, partition: _CommittedPartition
) -> ErrorCode:
    if not broker.log.state.has_partition(name):
        return ErrorCode.unknown_topic_or_partition
    metadata = partition.committed_metadata
    if metadata and len(metadata.encode("utf-16-le")) > 2 * METADATA_CHARACTERS_MAX:
        return ErrorCode.offset_metadata_too_large
    return ErrorCode.none


async def _commit_in_order(
    broker: Broker, request: OffsetCommitRequest, commits: Sequence[OffsetsToCommit]
) -> list[ErrorCode]:
    """Apply one member's commits in order, merging them into one operation if possible."""
    if len(commits) > 1:
        merged = OffsetsToCommit({}, {}, {})
        for commit in commits:
            merged.offsets.update(commit.offsets)
            merged.details.update(commit.details)
        # With more partitions it might be split, and a commit could take effect only in part.
        if len(merged.offsets) <= NAMES_PER_PART:
            code = await _commit(broker, request, merged)
            # Other errors leave no effect, and may concern only some of the partitions.
            if code in (ErrorCode.none, ErrorCode.coordinator_not_available):
                return [code] * len(commits)
    return [await _commit(broker, request, commit) for commit in commits]


async def _commit(
    broker: Broker, request: OffsetCommitRequest, commit: OffsetsToCommit
) -> ErrorCode:
    if not commit.offsets:
        return ErrorCode.none
    retention = getattr(request, "retention_time", None)
    try:
        refusal = await broker.coordinator.commit(
            request.group_id,
            claim_of(request),
            request.generation_id_or_member_epoch,
            commit.offsets,
            commit.details,
            retention_ms=max(retention // _MILLISECOND, 0) if retention else 0,
        )
    except TidingsError as error:
        return code_of_failure(error)
    return code_of_refusal(refusal)


def commit_results(
    broker: Broker, request: _CommitRequest, refused: Codes, code: ErrorCode
) -> Iterator[OffsetCommitResponseTopic]:
    """Yield the response for each topic. Partitions that were not refused get `code`."""
    return (_topic_result(broker, topic, refused, code) for topic in request.topics)


def _topic_result(
    broker: Broker, topic: _CommittedTopic, refused: Codes, code: ErrorCode
) -> OffsetCommitResponseTopic:
    topic_name = _name_of(broker, topic)
    return {
        "name": topic_name or "",
        "topic_id": getattr(topic, "topic_id", None),
        "partitions": (
            {
                "partition_index": partition.partition_index,
                "error_code": ErrorCode.unknown_topic_id
                if topic_name is None
                else refused.get(TopicPartition(topic_name, partition.partition_index), code),
            }
            for partition in topic.partitions
        ),
    }


# Fetching ---------------------------------------------------------------------------------------


async def offset_fetch(
    broker: Broker, context: Context, request: OffsetFetchRequest
) -> OffsetFetchResponse:
    """Return the committed offsets of one group or several."""
    try:
        await broker.log.barrier()
    except Unavailable as error:
        return _not_fetched(context, request, code_of_failure(error))
    must_be_stable = getattr(request, "require_stable", False)
    if context.api_version >= 8:
        return {
            "groups": (
                _group(
                    group,
                    _fetch(broker, context, group, must_be_stable=must_be_stable)
                    if (code := await _check_member(broker, group)) is ErrorCode.none
                    else _failed(context, group, code),
                )
                for group in getattr(request, "groups", ())
            )
        }
    return _only_group(_fetch(broker, context, request, must_be_stable=must_be_stable))


def _group(requested: OffsetFetchRequestGroup, offsets: _GroupOffsets) -> OffsetFetchResponseGroup:
    code, topics = offsets
    return {
        "group_id": requested.group_id,
        "error_code": code,
        "topics": (
            {"name": name, "topic_id": topic_id, "partitions": partitions}
            for name, topic_id, partitions in topics
        ),
    }


def _only_group(offsets: _GroupOffsets) -> OffsetFetchResponse:
    """Return the response for a version before v8, which has no array of groups."""
    code, topics = offsets
    return {
        "error_code": code,
        "topics": ({"name": name, "partitions": partitions} for name, _, partitions in topics),
    }


async def _check_member(broker: Broker, group: OffsetFetchRequestGroup) -> ErrorCode:
    """Validate the request's member id and epoch, if it includes them."""
    member_id = getattr(group, "member_id", None)
    if member_id is None:
        return ErrorCode.none
    try:
        refusal = await broker.coordinator.check_fetch(
            group.group_id, member_id, getattr(group, "member_epoch", -1)
        )
    except TidingsError as error:
        return code_of_failure(error)
    return code_of_refusal(refusal)


def _not_fetched(
    context: Context, request: OffsetFetchRequest, code: ErrorCode
) -> OffsetFetchResponse:
    if context.api_version >= 8:
        groups = getattr(request, "groups", ())
        return {"groups": (_group(group, _failed(context, group, code)) for group in groups)}
    return _only_group(_failed(context, request, code))


def _failed(context: Context, group: _FetchedGroup, code: ErrorCode) -> _GroupOffsets:
    """Return a group's error. v1 has no error code for the group, so each partition gets it."""
    topics = getattr(group, "topics", None) if context.api_version < 2 else None
    return code, (
        (
            getattr(topic, "name", ""),
            None,
            (_offset(index, None, code) for index in topic.partition_indexes),
        )
        for topic in topics or ()
    )


def _fetch(
    broker: Broker, context: Context, group: _FetchedGroup, *, must_be_stable: bool
) -> _GroupOffsets:
    group_id, requested = getattr(group, "group_id", ""), getattr(group, "topics", None)
    if not context.allows(DESCRIBE_GROUP, group_id):
        return _failed(context, group, DESCRIBE_GROUP.refusal)
    stored = broker.log.state.groups.get(group_id)
    # The offsets are copied, because the group may commit while a large response is encoded.
    committed: dict[TopicPartition, Committed | None] = {**stored.committed} if stored else {}
    if stored and must_be_stable:
        # None means that a transaction may still change the offset.
        committed |= {name: None for pending in stored.pending.values() for name in pending}
    topics = (
        _all_topics(broker, context, committed)
        if requested is None
        else (_topic_to_fetch(broker, context, topic, committed) for topic in requested)
    )
    return ErrorCode.none, topics


def _all_topics(
    broker: Broker, context: Context, committed: Mapping[TopicPartition, Committed | None]
) -> Iterator[_TopicOffsets]:
    for topic, names in groupby(sorted(committed), attrgetter("topic")):
        stored = broker.log.state.topics.get(topic)
        if (stored or context.api_version < 10) and context.allows_silently(DESCRIBE_TOPIC, topic):
            topic_id = stored.topic_id if stored else None
            yield topic, topic_id, (_offset_of(name, committed) for name in names)


def _topic_to_fetch(
    broker: Broker,
    context: Context,
    topic: _FetchedTopic,
    committed: Mapping[TopicPartition, Committed | None],
) -> _TopicOffsets:
    name = _name_of(broker, topic)
    if name is None:
        partitions = (
            _offset(index, None, ErrorCode.unknown_topic_id) for index in topic.partition_indexes
        )
    elif not context.allows(DESCRIBE_TOPIC, name):
        partitions = (
            _offset(index, None, DESCRIBE_TOPIC.refusal) for index in topic.partition_indexes
        )
    else:
        partitions = (
            _offset_of(TopicPartition(name, index), committed) for index in topic.partition_indexes
        )
    return name or "", getattr(topic, "topic_id", None), partitions


def _offset_of(
    name: TopicPartition, committed: Mapping[TopicPartition, Committed | None]
) -> OffsetFetchResponsePartition:
    commit = committed.get(name)
    is_unstable = commit is None and name in committed
    code = ErrorCode.unstable_offset_commit if is_unstable else ErrorCode.none
    return _offset(name.partition, commit, code)


def _offset(
    partition: int, committed: Committed | None, code: ErrorCode
) -> OffsetFetchResponsePartition:
    fields = NO_OFFSET
    if committed is not None:
        fields = {
            "committed_offset": committed.offset,
            "committed_leader_epoch": committed.leader_epoch,
            "metadata": committed.metadata,
        }
    return {"partition_index": partition, "error_code": code, **fields}


# Deleting ---------------------------------------------------------------------------------------


async def offset_delete(
    broker: Broker, context: Context, request: OffsetDeleteRequest
) -> OffsetDeleteResponse:
    """Delete committed offsets of topics that no member of the group reads."""
    if not context.allows(DELETE_GROUP, request.group_id):
        return {"error_code": DELETE_GROUP.refusal, "topics": []}
    if not request.group_id:
        return {"error_code": ErrorCode.invalid_group_id, "topics": []}
    codes: Codes = {}
    existing: list[TopicPartition] = []
    async for chunk in slices(
        TopicPartition(topic.name, partition.partition_index)
        for topic in request.topics
        for partition in topic.partitions
    ):
        for name in chunk:
            if not context.allows(READ_TOPIC, name.topic):
                codes[name] = READ_TOPIC.refusal
            elif not broker.log.state.has_partition(name):
                codes[name] = ErrorCode.unknown_topic_or_partition
            else:
                existing.append(name)
    try:
        outcomes = await broker.coordinator.delete_offsets(request.group_id, existing)
    except TidingsError as error:
        return {"error_code": code_of_failure(error), "topics": []}
    if isinstance(outcomes, GroupError):
        return {"error_code": code_of_refusal(outcomes), "topics": []}
    async for changed in slices(outcomes.items()):
        codes |= {name: code_of_refusal(outcome) for name, outcome in changed}
    return {
        "error_code": ErrorCode.none,
        "topics": (
            {
                "name": topic.name,
                "partitions": (
                    {
                        "partition_index": partition.partition_index,
                        "error_code": codes[TopicPartition(topic.name, partition.partition_index)],
                    }
                    for partition in topic.partitions
                ),
            }
            for topic in request.topics
        ),
    }
