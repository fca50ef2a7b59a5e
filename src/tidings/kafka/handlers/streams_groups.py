"""StreamsGroupHeartbeat and StreamsGroupDescribe, v0 to v1: Kafka Streams groups (KIP-1071).

`tidings.core.membership.streams_group` has the rules; this module maps the fields. The broker
creates the internal topics of an application before it responds, so that members get tasks at once.

As in Kafka 4.2, there are no static members, regular-expression sources or warm-up tasks, and
the topology of a group cannot change.

v1 names the assignor (KIP-1357), and can carry topology descriptions (KIP-1331). Like a Kafka
broker without a plug-in for them, this one never requests a description, and so has none to return.
"""

from collections.abc import Iterable
from datetime import timedelta
from typing import TYPE_CHECKING

import msgspec
from kio.schema.errors import ErrorCode

from tidings.core.membership.classic_group import GroupState
from tidings.core.membership.document import StreamsGroupDocument, StreamsMemberDocument
from tidings.core.membership.messages import (
    JOINS,
    LEAVES,
    GroupError,
    ProcessPartitions,
    StreamsAnswer,
    StreamsHeartbeat,
)
from tidings.core.membership.streams_members import planned, tasks_of
from tidings.core.membership.task_assignor import Role, Task
from tidings.core.membership.topology import (
    Status,
    StatusCode,
    Topology,
    fit,
)
from tidings.errors import TidingsError
from tidings.kafka.broker import Broker, Context
from tidings.kafka.groups.group_errors import code_of_failure, code_of_refusal
from tidings.kafka.handlers.consumer_groups import REASONS, WAITING_INTERVAL_MS
from tidings.kafka.handlers.group_admin import group_operations, not_found_text, shows_topics
from tidings.kafka.handlers.refusal import ItemError, check_right, error_fields
from tidings.kafka.handlers.streams_topology import (
    read_pairs,
    read_topology,
    topology_response,
    write_pairs,
)
from tidings.kafka.handlers.topics import create_internal_topics
from tidings.kafka.security.rights import DESCRIBE_GROUP, DESCRIBE_TOPIC, READ_GROUP
from tidings.types import TopicPartition

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        StreamsGroupDescribeRequest,
        StreamsGroupDescribeResponse,
        StreamsGroupDescribeResponseAssignment,
        StreamsGroupDescribeResponseGroup,
        StreamsGroupDescribeResponseMember,
        StreamsGroupHeartbeatRequest,
        StreamsGroupHeartbeatResponse,
        StreamsGroupHeartbeatResponseActivePartition,
        StreamsGroupHeartbeatResponseActiveTask,
        StreamsGroupHeartbeatResponsePartitionsByUserEndpoint,
        StreamsGroupHeartbeatResponseUserEndpoint,
    )

_MILLISECOND = timedelta(milliseconds=1)

ASSIGNOR_NAME = "sticky"
"""Kafka's name for the strategy of `tidings.core.membership.task_assignor`."""

_DESCRIPTION_NOT_REQUESTED, _DESCRIPTION_NOT_STORED = 0, 1


async def streams_group_heartbeat(
    broker: Broker, context: Context, request: StreamsGroupHeartbeatRequest
) -> StreamsGroupHeartbeatResponse:
    """Handle a StreamsGroupHeartbeat: join the group, get the assigned tasks, or leave."""
    try:
        check_right(context, READ_GROUP, request.group_id)
        _check_fields(request)
        topology = None if request.topology is None else read_topology(context, request.topology)
    except ItemError as refusal:
        return error_fields(refusal)
    settings = broker.group_configs.of(request.group_id)
    rebalance_timeout_ms = request.rebalance_timeout // _MILLISECOND
    endpoint = request.user_endpoint
    heartbeat = StreamsHeartbeat(
        member_id=request.member_id,
        epoch=request.member_epoch,
        rack_id=request.rack_id,
        client_id=context.client_id or "",
        client_host=f"/{context.client.host}",
        session_timeout_ms=settings.streams_session_timeout_ms,
        rebalance_timeout_ms=None if rebalance_timeout_ms < 0 else rebalance_timeout_ms,
        topology=topology,
        owned=_owned(request),
        process_id=request.process_id,
        endpoint=None if endpoint is None else (endpoint.host, endpoint.port),
        client_tags=None if request.client_tags is None else read_pairs(request.client_tags),
        partitions_epoch=request.endpoint_information_epoch,
        must_shut_down=request.shutdown_application,
        standby_count=settings.streams_standby_count,
        initial_delay_ms=settings.streams_initial_delay_ms,
    )
    try:
        result = await broker.coordinator.streams_heartbeat(request.group_id, heartbeat)
        if result.missing:
            result = await _provide(broker, context, request.group_id, heartbeat, result)
    except TidingsError as error:
        return {"error_code": code_of_failure(error), "error_message": str(error)}
    return _response(result, settings.streams_heartbeat_interval_ms)


async def _provide(
    broker: Broker,
    context: Context,
    group_id: str,
    heartbeat: StreamsHeartbeat,
    result: StreamsAnswer,
) -> StreamsAnswer:
    """Create the missing internal topics, then repeat the heartbeat."""
    refused = await create_internal_topics(broker, context, result.missing)
    if refused:
        text = "; ".join(f"{name}: {reason}" for name, reason in refused.items())
        statuses = [
            Status(code, f"{detail}. They cannot be created. {text}")
            if code is StatusCode.MISSING_INTERNAL_TOPICS
            else Status(code, detail)
            for code, detail in result.statuses
        ]
        return msgspec.structs.replace(result, statuses=tuple(statuses))
    again = msgspec.structs.replace(heartbeat, epoch=result.epoch, topology=None)
    later = await broker.coordinator.streams_heartbeat(group_id, again)
    if later.error is GroupError.NONE and later.tasks is None:
        return msgspec.structs.replace(later, tasks=result.tasks)
    return later


def _check_fields(request: StreamsGroupHeartbeatRequest) -> None:
    """Check the fields of a heartbeat.

    Raises:
        Refused: A field is invalid.
    """
    joins = request.member_epoch == JOINS
    tasks = (request.active_tasks, request.standby_tasks, request.warmup_tasks)
    wrong = {
        "GroupId is empty": not request.group_id,
        "MemberId is empty": not request.member_id,
        "RackId is empty": request.rack_id == "",
        "streams groups do not support static members: remove group.instance.id": (
            request.instance_id is not None
        ),
        "MemberEpoch is below -1": request.member_epoch < LEAVES,
        "RebalanceTimeoutMs is required when joining": (
            joins and request.rebalance_timeout < timedelta()
        ),
        "Topology is required when joining, and not allowed otherwise": (
            request.topology is None if joins else request.topology is not None
        ),
        "the task lists must be empty when joining": joins and any(tasks),
        "ActiveTasks, StandbyTasks and WarmupTasks must be all null or all set": (
            None in tasks and any(listed is not None for listed in tasks)
        ),
    }
    for text, is_wrong in wrong.items():
        if is_wrong:
            raise ItemError(ErrorCode.invalid_request, text)


# Tasks ------------------------------------------------------------------------------------------


def _owned(request: StreamsGroupHeartbeatRequest) -> tuple[Task, ...] | None:
    """Return the tasks that a member reports, or None. Warm-up tasks are not supported."""
    if request.active_tasks is None:
        return None
    by_role = {Role.ACTIVE: request.active_tasks, Role.STANDBY: request.standby_tasks}
    return tuple(
        Task(role, ids.subtopology_id, partition)
        for role, tasks in by_role.items()
        for ids in tasks or ()
        for partition in ids.partitions
    )


def _task_ids(tasks: Iterable[Task]) -> StreamsGroupDescribeResponseAssignment:
    """Return the task id fields that the heartbeat and describe responses have in common."""
    plan = planned(tasks)
    by_role: dict[Role, list[StreamsGroupHeartbeatResponseActiveTask]] = {
        role: [
            {"subtopology_id": name, "partitions": sorted(partitions)}
            for name, partitions in sorted(plan.get(role, {}).items())
        ]
        for role in Role
    }
    return {
        "active_tasks": by_role[Role.ACTIVE],
        "standby_tasks": by_role[Role.STANDBY],
        "warmup_tasks": [],
    }


def _response(result: StreamsAnswer, interval_ms: int) -> StreamsGroupHeartbeatResponse:
    """Return the response to a heartbeat."""
    return {
        "error_code": code_of_refusal(result.error),
        "error_message": result.reason or REASONS.get(result.error),
        "member_id": result.member_id,
        "member_epoch": result.epoch,
        "heartbeat_interval": (
            min(interval_ms, WAITING_INTERVAL_MS) if result.is_waiting else interval_ms
        ),
        "status": [{"status_code": code, "status_detail": text} for code, text in result.statuses],
        **(_task_ids(result.tasks) if result.tasks is not None else _UNCHANGED),
        "endpoint_information_epoch": result.partitions_epoch,
        "partitions_by_user_endpoint": (
            None
            if result.partitions is None
            else [_process(process) for process in result.partitions]
        ),
    }


_UNCHANGED: StreamsGroupHeartbeatResponse = {
    "active_tasks": None,
    "standby_tasks": None,
    "warmup_tasks": None,
}


def _process(process: ProcessPartitions) -> StreamsGroupHeartbeatResponsePartitionsByUserEndpoint:
    return {
        "user_endpoint": _endpoint(process.endpoint),
        "active_partitions": _by_topic(process.active),
        "standby_partitions": _by_topic(process.standby),
    }


def _endpoint(endpoint: tuple[str, int]) -> StreamsGroupHeartbeatResponseUserEndpoint:
    host, port = endpoint
    return {"host": host, "port": port}


def _by_topic(
    names: Iterable[TopicPartition],
) -> list[StreamsGroupHeartbeatResponseActivePartition]:
    by_topic: dict[str, list[int]] = {}
    for topic, partition in names:
        by_topic.setdefault(topic, []).append(partition)
    return [{"topic": topic, "partitions": partitions} for topic, partitions in by_topic.items()]


# Describing -------------------------------------------------------------------------------------


async def streams_group_describe(
    broker: Broker, context: Context, request: StreamsGroupDescribeRequest
) -> StreamsGroupDescribeResponse:
    """Describe streams groups with their topologies and members."""
    is_requested = getattr(request, "include_topology_description", False)
    status = _DESCRIPTION_NOT_STORED if is_requested else _DESCRIPTION_NOT_REQUESTED
    groups = (await _describe(broker, context, group_id) for group_id in request.group_ids)
    return {
        "groups": (
            {
                **group,
                "topology_description_status": status,
                "authorized_operations": group_operations(context, request, group),
            }
            async for group in groups
        )
    }


async def _describe(
    broker: Broker, context: Context, group_id: str
) -> StreamsGroupDescribeResponseGroup:
    try:
        state, document = await _find(broker, context, group_id)
    except ItemError as refusal:
        return {"group_id": group_id, **_NOTHING, **error_fields(refusal)}
    except TidingsError as error:
        code = code_of_failure(error)
        return {"group_id": group_id, **_NOTHING, "error_code": code, "error_message": str(error)}
    topology = document.topology or Topology(0, [])
    return {
        "error_code": ErrorCode.none,
        "error_message": None,
        "group_id": group_id,
        "group_state": state.value,
        "group_epoch": document.epoch,
        "assignment_epoch": document.target_epoch,
        "topology": topology_response(topology, fit(topology, broker.log.state.topics)),
        "assignor_name": ASSIGNOR_NAME,
        "members": [_member(topology, member) for member in document.members],
    }


async def _find(
    broker: Broker, context: Context, group_id: str
) -> tuple[GroupState, StreamsGroupDocument]:
    """Return a streams group.

    Raises:
        Refused: The group does not exist, or the client may not describe it.
    """
    check_right(context, DESCRIBE_GROUP, group_id)
    if not group_id:
        raise ItemError(ErrorCode.invalid_group_id, "GroupId is empty")
    description = await broker.coordinator.describe(group_id)
    if description is None or not isinstance(description.document, StreamsGroupDocument):
        text = not_found_text(group_id, "streams", exists=description is not None)
        raise ItemError(ErrorCode.group_id_not_found, text)
    if not shows_topics(broker, context, description.document):
        text = f"the group has a topic on which you lack {DESCRIBE_TOPIC}"
        raise ItemError(DESCRIBE_TOPIC.refusal, text)
    return description.state, description.document


_NOTHING: StreamsGroupDescribeResponseGroup = {
    "group_state": "",
    "group_epoch": 0,
    "assignment_epoch": 0,
    "topology": None,
    "members": [],
}


def _member(
    topology: Topology, member: StreamsMemberDocument
) -> StreamsGroupDescribeResponseMember:
    return {
        "member_id": member.member_id,
        "member_epoch": member.epoch,
        "instance_id": None,
        "rack_id": member.rack_id,
        "client_id": member.client_id,
        "client_host": member.client_host,
        "topology_epoch": topology.epoch,
        "process_id": member.process_id,
        "user_endpoint": None if member.endpoint is None else _endpoint(member.endpoint),
        "client_tags": write_pairs(member.client_tags),
        "task_offsets": [],
        "task_end_offsets": [],
        "assignment": _task_ids(tasks_of(member.assigned)),
        "target_assignment": _task_ids(tasks_of(member.target)),
        "is_classic": False,
    }
