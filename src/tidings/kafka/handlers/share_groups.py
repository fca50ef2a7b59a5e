"""The APIs for share group membership and offsets (KIP-932).

ShareGroupHeartbeat v1 and ShareGroupDescribe v1 are like those of consumer groups, with fewer
fields. DescribeShareGroupOffsets v0 to v1 (v1: lag), AlterShareGroupOffsets v0 and
DeleteShareGroupOffsets v0 are for tools; the last two need a group without members.
"""

import uuid
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.core.membership.classic_group import GroupState
from tidings.core.membership.document import ConsumerMemberDocument, ShareGroupDocument
from tidings.core.membership.messages import JOINS, LEAVES, ConsumerHeartbeat, GroupError
from tidings.errors import TidingsError
from tidings.kafka.broker import Broker, Context
from tidings.kafka.groups.group_errors import code_of_failure, code_of_refusal
from tidings.kafka.groups.share_sessions import MEMBER_ID_LENGTH_MAX
from tidings.kafka.handlers.consumer_groups import assignment_fields, describe, heartbeat_response
from tidings.kafka.handlers.group_admin import group_operations, not_found_text
from tidings.kafka.handlers.refusal import REFUSALS, ItemError, error_fields, lacking
from tidings.kafka.security.rights import (
    DELETE_GROUP,
    DESCRIBE_GROUP,
    DESCRIBE_TOPIC,
    READ_GROUP,
    READ_TOPIC,
    Right,
)
from tidings.pacing import Pace, slices
from tidings.topics.progress import progress_in
from tidings.topics.share_documents import (
    STORAGE_FULL,
    ShareKey,
    forget_partitions,
    is_storage_full,
    set_start_offsets,
    stored_keys,
)
from tidings.types import TopicPartition

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        AlterShareGroupOffsetsRequest,
        AlterShareGroupOffsetsResponse,
        DeleteShareGroupOffsetsRequest,
        DeleteShareGroupOffsetsResponse,
        DescribeShareGroupOffsetsRequest,
        DescribeShareGroupOffsetsRequestGroup,
        DescribeShareGroupOffsetsResponse,
        DescribeShareGroupOffsetsResponseGroup,
        DescribeShareGroupOffsetsResponsePartition,
        ShareGroupDescribeRequest,
        ShareGroupDescribeResponse,
        ShareGroupDescribeResponseMember,
        ShareGroupHeartbeatRequest,
        ShareGroupHeartbeatResponse,
    )

_NO_OFFSET = -1


async def share_group_heartbeat(
    broker: Broker, context: Context, request: ShareGroupHeartbeatRequest
) -> ShareGroupHeartbeatResponse:
    """Handle a ShareGroupHeartbeat: join the group, get the current assignment, or leave."""
    try:
        _check_heartbeat(context, request)
    except ItemError as refusal:
        return error_fields(refusal)
    is_new = request.member_epoch == JOINS and request.group_id not in broker.log.state.groups
    if is_new and is_storage_full(broker.log.state.shared):
        # Otherwise the group's members would silently wait for records forever.
        return error_fields(ItemError(ErrorCode.group_max_size_reached, STORAGE_FULL))
    settings = broker.group_configs.of(request.group_id)
    heartbeat = ConsumerHeartbeat(
        member_id=request.member_id,
        epoch=request.member_epoch,
        rack_id=request.rack_id,
        client_id=context.client_id or "",
        client_host=f"/{context.client.host}",
        session_timeout_ms=settings.share_session_timeout_ms,
        assignment_interval_ms=settings.share_assignment_interval_ms,
        topics=request.subscribed_topic_names,
        # With several leaders, a member would get a job from each, and all but one would wait.
        shares_all=bool(settings.sharing.member_locks_max) and len(broker.brokers.node_ids) == 1,
    )
    try:
        result = await broker.coordinator.share_heartbeat(request.group_id, heartbeat)
    except TidingsError as error:
        return {"error_code": code_of_failure(error), "error_message": str(error)}
    return heartbeat_response(result, settings.share_heartbeat_interval_ms)


def _check_heartbeat(context: Context, request: ShareGroupHeartbeatRequest) -> None:
    """Raise `ItemError` for an invalid heartbeat or a missing permission."""
    _check_right(context, READ_GROUP, request.group_id)
    for name in request.subscribed_topic_names or ():
        _check_right(context, DESCRIBE_TOPIC, name)
    joins = request.member_epoch == JOINS
    wrong = {
        "GroupId is empty": not request.group_id.strip(),
        "MemberId is empty": not request.member_id.strip(),
        "MemberId is too long": len(request.member_id) > MEMBER_ID_LENGTH_MAX,
        "MemberEpoch is below -1": request.member_epoch < LEAVES,
        "RackId is empty": request.rack_id is not None and not request.rack_id.strip(),
        "SubscribedTopicNames is required when joining": joins
        and not request.subscribed_topic_names,
    }
    for text, is_wrong in wrong.items():
        if is_wrong:
            raise ItemError(ErrorCode.invalid_request, text)


def _check_right(context: Context, right: Right, name: str) -> None:
    if not context.allows(right, name):
        raise lacking(right, name)


async def share_group_describe(
    broker: Broker, context: Context, request: ShareGroupDescribeRequest
) -> ShareGroupDescribeResponse:
    """Describe share groups with their members."""
    results = (
        await describe(broker, context, group_id, ShareGroupDocument)
        for group_id in request.group_ids
    )
    return {
        "groups": (
            {
                **group,
                "members": [_member(broker.log.state.topic_ids, member) for member in members],
                "authorized_operations": group_operations(context, request, group),
            }
            async for group, members in results
        )
    }


def _member(
    names: Mapping[bytes, str], member: ConsumerMemberDocument
) -> ShareGroupDescribeResponseMember:
    return {
        "member_id": member.member_id,
        "rack_id": member.rack_id,
        "member_epoch": member.epoch,
        "client_id": member.client_id,
        "client_host": member.client_host,
        "subscribed_topic_names": member.topics,
        # Members of a share group have their whole target at once.
        "assignment": assignment_fields(names, member.target),
    }


# Offsets ----------------------------------------------------------------------------------------


async def describe_share_group_offsets(
    broker: Broker, context: Context, request: DescribeShareGroupOffsetsRequest
) -> DescribeShareGroupOffsetsResponse:
    """Return the start offsets of share groups: the first unfinished record of each partition.

    An unknown group, topic or partition has offset -1 and no error.
    """
    await broker.log.barrier()
    stored: dict[str, list[ShareKey]] = {group.group_id: [] for group in request.groups}
    async for key in stored_keys(broker.log):
        if key.group_id in stored:
            stored[key.group_id].append(key)
    return {
        "groups": (
            _offsets_of(broker, context, group, stored[group.group_id]) for group in request.groups
        )
    }


def _offsets_of(
    broker: Broker,
    context: Context,
    group: DescribeShareGroupOffsetsRequestGroup,
    stored: Sequence[ShareKey],
) -> DescribeShareGroupOffsetsResponseGroup:
    try:
        _check_right(context, DESCRIBE_GROUP, group.group_id)
    except REFUSALS as refusal:
        return {"group_id": group.group_id, "topics": [], **error_fields(refusal)}
    requested: dict[str, list[int]] = {}
    if group.topics is None:
        for _, topic_id, number in stored:
            name = broker.log.state.topic_ids.get(topic_id)
            # Start offsets are stored before their partitions are added.
            if name is None or not broker.log.state.has_partition(TopicPartition(name, number)):
                continue
            if context.allows_silently(DESCRIBE_TOPIC, name):
                requested.setdefault(name, []).append(number)
    else:
        requested = {topic.topic_name: list(topic.partitions) for topic in group.topics}
    return {
        "group_id": group.group_id,
        "error_code": ErrorCode.none,
        "error_message": None,
        "topics": (
            {
                "topic_name": name,
                "topic_id": _topic_id(broker, name),
                "partitions": (
                    _offset_of(broker, context, group.group_id, TopicPartition(name, number))
                    for number in sorted(numbers)
                ),
            }
            for name, numbers in requested.items()
        ),
    }


def _offset_of(
    broker: Broker,
    context: Context,
    group_id: str,
    name: TopicPartition,
) -> DescribeShareGroupOffsetsResponsePartition:
    row: DescribeShareGroupOffsetsResponsePartition = {
        "partition_index": name.partition,
        "leader_epoch": 0,
        "start_offset": _NO_OFFSET,
        "lag": _NO_OFFSET,
    }
    if not context.allows(DESCRIBE_TOPIC, name.topic):
        refusal = lacking(DESCRIBE_TOPIC, name.topic)
        return {**row, **error_fields(refusal)}
    progress = progress_in(broker.log.state, group_id, name)
    if progress is not None and progress.is_share:
        row = {**row, "start_offset": progress.offset, "lag": progress.lag}
    return {**row, "error_code": ErrorCode.none, "error_message": None}


def _topic_id(broker: Broker, name: str) -> uuid.UUID | None:
    topic = broker.log.state.topics.get(name)
    return None if topic is None else uuid.UUID(bytes=topic.topic_id)


async def _check_group(broker: Broker, group_id: str, *, may_be_new: bool = False) -> None:
    """Raise `ItemError` unless this is an empty share group."""
    if not group_id:
        raise ItemError(ErrorCode.invalid_group_id, "GroupId is empty")
    description = await broker.coordinator.describe(group_id)
    if description is None and may_be_new:
        return
    if description is None or not isinstance(description.document, ShareGroupDocument):
        text = not_found_text(group_id, "share", exists=description is not None)
        raise ItemError(ErrorCode.group_id_not_found, text)
    if description.state is not GroupState.EMPTY:
        raise ItemError(
            ErrorCode.non_empty_group, f"share group {group_id} has members: stop them first"
        )


async def alter_share_group_offsets(
    broker: Broker, context: Context, request: AlterShareGroupOffsetsRequest
) -> AlterShareGroupOffsetsResponse:
    """Set the start offsets of an empty share group, creating the group if needed."""
    try:
        _check_right(context, READ_GROUP, request.group_id)
        await _check_group(broker, request.group_id, may_be_new=True)
        codes, offsets = await _altered(broker, context, request)
        if offsets:
            await _begin_group(broker, request.group_id)
            await set_start_offsets(broker.log, offsets)
    except REFUSALS as refusal:
        return {**error_fields(refusal), "responses": []}
    return {
        "error_code": ErrorCode.none,
        "error_message": None,
        "responses": (
            {
                "topic_name": topic.topic_name,
                "topic_id": _topic_id(broker, topic.topic_name),
                "partitions": (
                    {
                        "partition_index": partition.partition_index,
                        "error_code": codes[topic.topic_name, partition.partition_index],
                        "error_message": None,
                    }
                    for partition in topic.partitions
                ),
            }
            for topic in request.topics
        ),
    }


async def _begin_group(broker: Broker, group_id: str) -> None:
    """Create a share group if it is missing, so that its first members use the altered offsets."""
    if await broker.coordinator.describe(group_id) is None:
        result = await broker.coordinator.begin_share_group(group_id)
        if result.error is not GroupError.NONE:
            raise ItemError(code_of_refusal(result.error), result.reason or "try again")


async def _altered(
    broker: Broker, context: Context, request: AlterShareGroupOffsetsRequest
) -> tuple[dict[tuple[str, int], ErrorCode], dict[ShareKey, int]]:
    """Return an error code for each partition, and the start offsets of the valid ones."""
    codes: dict[tuple[str, int], ErrorCode] = {}
    offsets: dict[ShareKey, int] = {}
    state = broker.log.state
    requested = (
        (topic.topic_name, partition) for topic in request.topics for partition in topic.partitions
    )
    async for chunk in slices(requested):
        for topic, partition in chunk:
            name = TopicPartition(topic, partition.partition_index)
            codes[name] = ErrorCode.none
            if not context.allows(READ_TOPIC, name.topic):
                codes[name] = READ_TOPIC.refusal
            elif not state.has_partition(name):
                codes[name] = ErrorCode.unknown_topic_or_partition
            elif partition.start_offset < 0:
                codes[name] = ErrorCode.invalid_request
            else:
                key = ShareKey(request.group_id, state.topics[name.topic].topic_id, name.partition)
                # Otherwise the group would report the earlier records as lost.
                offsets[key] = max(partition.start_offset, state.log_start_offset(name))
    return codes, offsets


async def delete_share_group_offsets(
    broker: Broker, context: Context, request: DeleteShareGroupOffsetsRequest
) -> DeleteShareGroupOffsetsResponse:
    """Delete an empty share group's state for the requested topics."""
    try:
        _check_right(context, DELETE_GROUP, request.group_id)
        await _check_group(broker, request.group_id)
        codes: dict[str, ErrorCode] = {}
        topic_ids = set()
        async for topic in Pace().over(request.topics):
            topic_state = broker.log.state.topics.get(topic.topic_name)
            codes[topic.topic_name] = ErrorCode.none
            if not context.allows(READ_TOPIC, topic.topic_name):
                codes[topic.topic_name] = READ_TOPIC.refusal
            elif topic_state is None:
                codes[topic.topic_name] = ErrorCode.unknown_topic_or_partition
            else:
                topic_ids.add(topic_state.topic_id)
        await forget_partitions(
            broker.log, lambda key: key.group_id == request.group_id and key.topic_id in topic_ids
        )
    except REFUSALS as refusal:
        return {**error_fields(refusal), "responses": []}
    return {
        "error_code": ErrorCode.none,
        "error_message": None,
        "responses": (
            {
                "topic_name": name,
                "topic_id": _topic_id(broker, name),
                "error_code": code,
                "error_message": None,
            }
            for name, code in codes.items()
        ),
    }
