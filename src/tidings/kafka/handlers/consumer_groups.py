"""ConsumerGroupHeartbeat v0 to v1, ConsumerGroupDescribe v0 to v1: KIP-848 consumer groups.

`tidings.core.membership.consumer_group` has the rules; this module has fields and versions.

ConsumerGroupHeartbeat
    v0  a new member gets its id from the broker
    v1  the client chooses its id; subscriptions by regular expression

ConsumerGroupDescribe
    v1  the protocol of each member
"""

import asyncio
import uuid
from collections.abc import Mapping, Sequence
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.core.membership.assignors import choose_assignor
from tidings.core.membership.document import (
    ConsumerGroupDocument,
    ConsumerMemberDocument,
    Held,
    Planned,
    ShareGroupDocument,
    SubscribedGroupDocument,
)
from tidings.core.membership.messages import (
    JOINS,
    LEAVES_FOR_NOW,
    ConsumerAnswer,
    ConsumerHeartbeat,
    GroupError,
)
from tidings.errors import TidingsError
from tidings.kafka.broker import Broker, Context
from tidings.kafka.groups.group_errors import code_of_failure, code_of_refusal
from tidings.kafka.handlers.group_admin import group_operations, not_found_text, shows_topics
from tidings.kafka.handlers.refusal import ItemError, error_fields, lacking
from tidings.kafka.security.rights import DESCRIBE_GROUP, DESCRIBE_TOPIC, READ_GROUP

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        ConsumerGroupDescribeRequest,
        ConsumerGroupDescribeResponse,
        ConsumerGroupDescribeResponseAssignment,
        ConsumerGroupDescribeResponseMember,
        ConsumerGroupHeartbeatRequest,
        ConsumerGroupHeartbeatResponse,
        ConsumerGroupHeartbeatResponseAssignment,
        ShareGroupDescribeResponseGroup,
    )

WAITING_INTERVAL_MS = 1_000
"""The maximum heartbeat interval while a member waits for partitions that others still own."""

_MILLISECOND = timedelta(milliseconds=1)
_CLASSIC, _CONSUMER = 0, 1


async def consumer_group_heartbeat(
    broker: Broker, context: Context, request: ConsumerGroupHeartbeatRequest
) -> ConsumerGroupHeartbeatResponse:
    """Handle a ConsumerGroupHeartbeat: join the group, get the current assignment, or leave."""
    refusal = _refusal(context, request)
    if refusal is not None:
        return error_fields(refusal)
    violation = _invalid_field(context, request)
    if violation is not None:
        return {"error_code": ErrorCode.invalid_request, "error_message": violation}
    settings = broker.group_configs.of(request.group_id)
    member_id = request.member_id or broker.coordinator.new_member_id("")
    rebalance_timeout_ms = request.rebalance_timeout // _MILLISECOND
    heartbeat = ConsumerHeartbeat(
        member_id=member_id,
        epoch=request.member_epoch,
        instance_id=request.instance_id,
        rack_id=request.rack_id,
        client_id=context.client_id or "",
        client_host=f"/{context.client.host}",
        session_timeout_ms=settings.consumer_session_timeout_ms,
        assignment_interval_ms=settings.consumer_assignment_interval_ms,
        rebalance_timeout_ms=None if rebalance_timeout_ms < 0 else rebalance_timeout_ms,
        topics=request.subscribed_topic_names,
        pattern=getattr(request, "subscribed_topic_regex", None),
        assignor=request.server_assignor,
        owned=None
        if request.topic_partitions is None
        else tuple(
            (topic.topic_id.bytes, partition)
            for topic in request.topic_partitions
            if topic.topic_id is not None
            for partition in topic.partitions
        ),
        sees=partial(context.allows_silently, DESCRIBE_TOPIC) if broker.authorizer.is_on else None,
    )
    try:
        answer = await broker.coordinator.consumer_heartbeat(request.group_id, heartbeat)
    except TidingsError as error:
        return {"error_code": code_of_failure(error), "error_message": str(error)}
    return heartbeat_response(answer, settings.consumer_heartbeat_interval_ms)


def _refusal(context: Context, request: ConsumerGroupHeartbeatRequest) -> ItemError | None:
    if not context.allows(READ_GROUP, request.group_id):
        return lacking(READ_GROUP, request.group_id)
    for name in request.subscribed_topic_names or ():
        if not context.allows(DESCRIBE_TOPIC, name):
            return lacking(DESCRIBE_TOPIC, name)
    return None


def _invalid_field(context: Context, request: ConsumerGroupHeartbeatRequest) -> str | None:
    """Validate a heartbeat's fields. Return an error message, or None if they are valid."""
    joins = request.member_epoch == JOINS
    if not request.group_id:
        return "GroupId is empty"
    if not request.member_id and (context.api_version >= 1 or not joins):
        return "MemberId is empty"
    if request.member_epoch < LEAVES_FOR_NOW:
        return "MemberEpoch is below -2"
    if request.instance_id == "":
        return "InstanceId is empty"
    if request.rack_id == "":
        return "RackId is empty"
    if request.member_epoch == LEAVES_FOR_NOW and request.instance_id is None:
        return "MemberEpoch -2 requires an InstanceId"
    return _invalid_join_field(request) if joins else None


def _invalid_join_field(request: ConsumerGroupHeartbeatRequest) -> str | None:
    if request.rebalance_timeout < timedelta():
        return "RebalanceTimeoutMs is required when joining"
    pattern = getattr(request, "subscribed_topic_regex", None)
    if request.subscribed_topic_names is None and pattern is None:
        return "SubscribedTopicNames or SubscribedTopicRegex is required when joining"
    if request.topic_partitions is None or request.topic_partitions:
        return "TopicPartitions must be empty when joining"
    return None


REASONS = {
    GroupError.FENCED_INSTANCE_ID: "another member has taken over this group.instance.id",
    GroupError.FENCED_MEMBER_EPOCH: "the member epoch is outdated: the member must rejoin",
    GroupError.GROUP_MAX_SIZE_REACHED: "the group has reached its maximum size",
    GroupError.UNKNOWN_MEMBER_ID: "the member is not in the group: it must rejoin",
    GroupError.UNRELEASED_INSTANCE_ID: (
        "another member has this group.instance.id: close it, or wait until its session expires"
    ),
}
"""Default error messages, used when the coordinator gives no reason."""


def heartbeat_response(answer: ConsumerAnswer, interval_ms: int) -> ConsumerGroupHeartbeatResponse:
    """Build a ConsumerGroupHeartbeat or ShareGroupHeartbeat response."""
    assignment: ConsumerGroupHeartbeatResponseAssignment | None = None
    if answer.assignment is not None:
        partitions: Planned = {}
        for topic_id, partition in answer.assignment:
            partitions.setdefault(topic_id, []).append(partition)
        assignment = {
            "topic_partitions": [
                {"topic_id": uuid.UUID(bytes=topic_id), "partitions": numbers}
                for topic_id, numbers in partitions.items()
            ]
        }
    return {
        "error_code": code_of_refusal(answer.error),
        "error_message": answer.reason or REASONS.get(answer.error),
        "member_id": answer.member_id or None,
        "member_epoch": answer.epoch,
        "heartbeat_interval": (
            min(interval_ms, WAITING_INTERVAL_MS) if answer.is_waiting else interval_ms
        ),
        "assignment": assignment,
    }


# Describing -------------------------------------------------------------------------------------


async def consumer_group_describe(
    broker: Broker, context: Context, request: ConsumerGroupDescribeRequest
) -> ConsumerGroupDescribeResponse:
    """Describe consumer groups."""
    results = (
        await describe(broker, context, group_id, ConsumerGroupDocument)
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


type _Described = tuple[ShareGroupDescribeResponseGroup, Sequence[ConsumerMemberDocument]]


async def describe(
    broker: Broker, context: Context, group_id: str, kind: type[SubscribedGroupDocument]
) -> _Described:
    """Return the fields that consumer and share groups have in common, and the group's members."""
    # A request may name thousands of groups, and nothing below yields to the event loop.
    await asyncio.sleep(0)
    if not context.allows(DESCRIBE_GROUP, group_id):
        lack = lacking(DESCRIBE_GROUP, group_id)
        return _undescribed(group_id, lack.code, str(lack))
    if not group_id:
        return _undescribed(group_id, ErrorCode.invalid_group_id, "GroupId is empty")
    try:
        description = await broker.coordinator.describe(group_id)
    except TidingsError as error:
        return _undescribed(group_id, code_of_failure(error), str(error))
    if description is None or not isinstance(description.document, kind):
        group_type = "share" if kind is ShareGroupDocument else "consumer"
        text = not_found_text(group_id, group_type, exists=description is not None)
        return _undescribed(group_id, ErrorCode.group_id_not_found, text)
    document = description.document
    if not shows_topics(broker, context, document):
        text = f"the group reads a topic on which you lack {DESCRIBE_TOPIC}"
        return _undescribed(group_id, DESCRIBE_TOPIC.refusal, text)
    return {
        "error_code": ErrorCode.none,
        "error_message": None,
        "group_id": group_id,
        "group_state": description.state.value,
        "group_epoch": document.epoch,
        "assignment_epoch": document.target_epoch,
        "assignor_name": "simple"
        if isinstance(document, ShareGroupDocument)
        else choose_assignor(member.assignor for member in document.members),
    }, document.members


def _member(
    names: Mapping[bytes, str], member: ConsumerMemberDocument
) -> ConsumerGroupDescribeResponseMember:
    return {
        "member_id": member.member_id,
        "instance_id": member.instance_id,
        "rack_id": member.rack_id,
        "member_epoch": member.epoch,
        "client_id": member.client_id,
        "client_host": member.client_host,
        "subscribed_topic_names": member.topics,
        "subscribed_topic_regex": member.pattern,
        "assignment": assignment_fields(names, member.assigned),
        "target_assignment": assignment_fields(names, member.target),
        "member_type": _CLASSIC if member.protocols else _CONSUMER,
    }


def assignment_fields(
    names: Mapping[bytes, str], partitions: Held | Planned
) -> ConsumerGroupDescribeResponseAssignment:
    """Describe a member's partitions. `names` has the name of each existing topic, by its id."""
    return {
        "topic_partitions": [
            {
                "topic_id": uuid.UUID(bytes=topic_id),
                "topic_name": names[topic_id],
                "partitions": sorted(numbers),
            }
            for topic_id, numbers in partitions.items()
            if topic_id in names
        ]
    }


def _undescribed(group_id: str, code: ErrorCode, text: str) -> _Described:
    return {
        "error_code": code,
        "error_message": text,
        "group_id": group_id,
        "group_state": "",
        "group_epoch": 0,
        "assignment_epoch": 0,
        "assignor_name": "",
    }, ()
