"""DescribeGroups v0 to v6, ListGroups v0 to v5, DeleteGroups v0 to v3.

DescribeGroups
    v3  the client's authorized operations on a group
    v4  static members have their instance id
    v6  a missing group is an error; before, its state is Dead (KIP-1043). So is a group of another
        protocol, which has requests of its own. Older clients see such a group as a classic one

ListGroups
    v4  filters by state (KIP-518)
    v5  filters by type (KIP-848)

DeleteGroups
    v3  an error message for each group; always null here
"""

from collections.abc import Iterable, Mapping
from itertools import starmap
from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.core.membership.classic_group import GroupState
from tidings.core.membership.document import (
    ConsumerGroupDocument,
    GroupDocument,
    MemberDocument,
    ShareGroupDocument,
    StreamsGroupDocument,
    SubscribedGroupDocument,
)
from tidings.core.membership.messages import GroupError
from tidings.core.membership.mixed_group import classic_document
from tidings.core.membership.subscription import (
    PROTOCOL_TYPE,
    SHARE_PROTOCOL_TYPE,
    STREAMS_PROTOCOL_TYPE,
)
from tidings.core.membership.task_partitions import as_classic
from tidings.core.membership.topology import names_of
from tidings.errors import TidingsError
from tidings.kafka.broker import Broker, Context
from tidings.kafka.groups.group_coordinator import Description
from tidings.kafka.groups.group_errors import code_of_failure, code_of_refusal
from tidings.kafka.security.rights import (
    DELETE_GROUP,
    DESCRIBE_CLUSTER,
    DESCRIBE_GROUP,
    DESCRIBE_TOPIC,
)
from tidings.pacing import Pace
from tidings.protocol.security.acls import ResourceType
from tidings.topics.share_documents import forget_partitions

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        ConsumerGroupDescribeRequest,
        ConsumerGroupDescribeResponseGroup,
        DeleteGroupsRequest,
        DeleteGroupsResponse,
        DescribeGroupsRequest,
        DescribeGroupsResponse,
        DescribeGroupsResponseGroup,
        DescribeGroupsResponseMember,
        ListGroupsRequest,
        ListGroupsResponse,
        ListGroupsResponseGroup,
        ShareGroupDescribeRequest,
        StreamsGroupDescribeRequest,
        StreamsGroupDescribeResponseGroup,
    )

_TYPES = {
    GroupDocument: "classic",
    ConsumerGroupDocument: "consumer",
    ShareGroupDocument: "share",
    StreamsGroupDocument: "streams",
}
"""Kafka's names of the group types."""

_PROTOCOL_TYPES = {
    ConsumerGroupDocument: PROTOCOL_TYPE,
    ShareGroupDocument: SHARE_PROTOCOL_TYPE,
    StreamsGroupDocument: STREAMS_PROTOCOL_TYPE,
}

_OLDER_STATES = {
    GroupState.NOT_READY: GroupState.PREPARING_REBALANCE,
    GroupState.ASSIGNING: GroupState.PREPARING_REBALANCE,
    GroupState.RECONCILING: GroupState.COMPLETING_REBALANCE,
}
"""Maps newer group states to the closest classic state, for older clients."""

_OPERATIONS_NOT_REQUESTED = -(2**31)


type _DescribeRequest = (
    ConsumerGroupDescribeRequest
    | DescribeGroupsRequest
    | ShareGroupDescribeRequest
    | StreamsGroupDescribeRequest
)
type _DescribedGroup = (
    ConsumerGroupDescribeResponseGroup
    | DescribeGroupsResponseGroup
    | StreamsGroupDescribeResponseGroup
)


def group_operations(context: Context, request: _DescribeRequest, group: _DescribedGroup) -> int:
    """Return the client's authorized operations on a described group, if they were requested."""
    if group["error_code"] == ErrorCode.none and getattr(
        request, "include_authorized_operations", False
    ):
        return context.authorizer.operations(context.client, ResourceType.GROUP, group["group_id"])
    return _OPERATIONS_NOT_REQUESTED


async def describe_groups(
    broker: Broker, context: Context, request: DescribeGroupsRequest
) -> DescribeGroupsResponse:
    """Describe groups with their members."""
    groups = (
        await _describe(broker, context, group_id) for group_id in dict.fromkeys(request.groups)
    )
    return {
        "groups": (
            {**group, "authorized_operations": group_operations(context, request, group)}
            async for group in groups
        )
    }


async def _describe(broker: Broker, context: Context, group_id: str) -> DescribeGroupsResponseGroup:
    if not context.allows(DESCRIBE_GROUP, group_id):
        return _undescribed(group_id, DESCRIBE_GROUP.refusal, None)
    try:
        description = await broker.coordinator.describe(group_id)
    except TidingsError as error:
        return _undescribed(group_id, code_of_failure(error), str(error))
    knows_types = context.api_version >= 6
    if description is not None:
        state, document = description
        if isinstance(document, GroupDocument):
            return _described(group_id, state, document)
        if not knows_types:
            if not shows_topics(broker, context, document):
                text = f"the group reads a topic on which you lack {DESCRIBE_TOPIC}"
                return _undescribed(group_id, DESCRIBE_TOPIC.refusal, text)
            topics = broker.log.state
            classic = (
                as_classic(document, topics)
                if isinstance(document, StreamsGroupDocument)
                else classic_document(document, topics)
            )
            return _described(group_id, _OLDER_STATES.get(state, state), classic)
    if knows_types:
        text = not_found_text(group_id, "classic", exists=description is not None)
        return _undescribed(group_id, ErrorCode.group_id_not_found, text)
    return _undescribed(group_id, ErrorCode.none, None)


def not_found_text(group_id: str, group_type: str, *, exists: bool) -> str:
    """Return Kafka's GROUP_ID_NOT_FOUND message for a missing group or one of the wrong type."""
    problem = f"is not a {group_type} group" if exists else "not found"
    return f"Group {group_id} {problem}."


def shows_topics(
    broker: Broker,
    context: Context,
    document: SubscribedGroupDocument | StreamsGroupDocument,
) -> bool:
    """Whether a client may describe all topics of a consumer, share or streams group."""
    names: Iterable[str] = ()
    if not isinstance(document, StreamsGroupDocument):
        names = _topic_names(broker.log.state.topic_ids, document)
    elif document.topology is not None:
        names = names_of(document.topology)
    return all(context.allows_silently(DESCRIBE_TOPIC, name) for name in names)


def _topic_names(names: Mapping[bytes, str], document: SubscribedGroupDocument) -> set[str]:
    """Return the topics that the members of a group subscribe to or read."""
    topics = set()
    for member in document.members:
        topics.update(member.topics)
        topics.update(
            names[topic_id] for topic_id in (*member.assigned, *member.target) if topic_id in names
        )
    return topics


def _described(
    group_id: str, state: GroupState, document: GroupDocument
) -> DescribeGroupsResponseGroup:
    is_stable = state is GroupState.STABLE
    return {
        "error_code": ErrorCode.none,
        "error_message": None,
        "group_id": group_id,
        "group_state": state.value,
        "protocol_type": document.protocol_type,
        "protocol_data": (document.protocol or "") if is_stable else "",
        "members": [_member(document, member, is_stable=is_stable) for member in document.members],
    }


def _member(
    document: GroupDocument, member: MemberDocument, *, is_stable: bool
) -> DescribeGroupsResponseMember:
    metadata = [
        protocol.metadata for protocol in member.protocols if protocol.name == document.protocol
    ]
    return {
        "member_id": member.member_id,
        "group_instance_id": member.instance_id,
        "client_id": member.client_id,
        "client_host": member.client_host,
        "member_metadata": metadata[0] if metadata and is_stable else b"",
        "member_assignment": member.assignment,
    }


def _undescribed(group_id: str, code: ErrorCode, text: str | None) -> DescribeGroupsResponseGroup:
    return {
        "error_code": code,
        "error_message": text,
        "group_id": group_id,
        "group_state": GroupState.DEAD.value,
        "protocol_type": "",
        "protocol_data": "",
        "members": [],
    }


async def list_groups(
    broker: Broker, context: Context, request: ListGroupsRequest
) -> ListGroupsResponse:
    """List the groups that this broker coordinates.

    If the client queries only this broker, list all groups.
    """
    shows_all = context.allows_silently(DESCRIBE_CLUSTER)
    states = [state.lower() for state in getattr(request, "states_filter", ())]
    types = [kind.lower() for kind in getattr(request, "types_filter", ())]
    try:
        descriptions = await broker.coordinator.list_groups(with_others=context.is_only_asked)
    except TidingsError as error:
        return {"error_code": code_of_failure(error), "groups": []}
    return {
        "error_code": ErrorCode.none,
        "groups": (
            group
            for group in starmap(_listed, sorted(descriptions.items()))
            if (not states or group["group_state"].lower() in states)
            and (not types or group["group_type"] in types)
            and (shows_all or context.allows_silently(DESCRIBE_GROUP, group["group_id"]))
        ),
    }


def _listed(group_id: str, description: Description) -> ListGroupsResponseGroup:
    state, document = description
    return {
        "group_id": group_id,
        "protocol_type": document.protocol_type
        if isinstance(document, GroupDocument)
        else _PROTOCOL_TYPES[type(document)],
        "group_state": state.value,
        "group_type": _TYPES[type(document)],
    }


async def delete_groups(
    broker: Broker, context: Context, request: DeleteGroupsRequest
) -> DeleteGroupsResponse:
    """Delete groups that have no members, with their committed offsets."""
    codes: dict[str, ErrorCode] = {}
    deleted: set[str] = set()
    async for group_id in Pace().over(dict.fromkeys(request.groups_names)):
        if not context.allows(DELETE_GROUP, group_id):
            codes[group_id] = DELETE_GROUP.refusal
            continue
        try:
            refusal = await broker.coordinator.delete(group_id)
        except TidingsError as error:
            codes[group_id] = code_of_failure(error)
            continue
        codes[group_id] = code_of_refusal(refusal)
        if refusal in (GroupError.NONE, GroupError.GROUP_ID_NOT_FOUND):
            # A missing group may have left share partitions behind, after a partial deletion.
            deleted.add(group_id)
    try:
        if deleted:
            await forget_partitions(broker.log, lambda key: key.group_id in deleted)
    except TidingsError as error:
        codes |= {name: code_of_failure(error) for name in codes if name in deleted}
    return {
        "results": ({"group_id": name, "error_code": code} for name, code in codes.items()),
    }
