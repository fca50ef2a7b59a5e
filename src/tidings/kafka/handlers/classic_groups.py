"""JoinGroup v0 to v9, SyncGroup v0 to v5, Heartbeat v0 to v4, LeaveGroup v0 to v5.

These APIs form the classic group protocol. `tidings.core.membership` has the rules; this module
handles fields and versions.

JoinGroup
    v1  a rebalance timeout; before, the session timeout applies
    v4  a new client gets its member id first and joins with it (KIP-394)
    v5  static members (KIP-345)
    v7  the response has the protocol type, and null for a missing protocol (KIP-559)
    v9  a returning leader may skip the assignment (KIP-814)

SyncGroup
    v3  static members
    v5  the client names protocol type and protocol, which are checked (KIP-559)

Heartbeat
    v3  static members

LeaveGroup
    v3  several members at once, static ones by instance id; before, the response has the error of
        the one member
"""

from collections.abc import Sequence
from datetime import timedelta
from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.core.membership.document import MemberProtocol
from tidings.core.membership.messages import (
    Claim,
    GroupError,
    JoinAnswer,
    JoinRequest,
    LeaveAnswer,
    SyncAnswer,
    SyncRequest,
)
from tidings.errors import TidingsError
from tidings.kafka.broker import Broker, Context
from tidings.kafka.groups.group_errors import code_of_failure, code_of_refusal
from tidings.kafka.security.rights import READ_GROUP
from tidings.pacing import slices

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        HeartbeatRequest,
        HeartbeatResponse,
        JoinGroupRequest,
        JoinGroupResponse,
        LeaveGroupRequest,
        LeaveGroupRequestMember,
        LeaveGroupResponse,
        OffsetCommitRequest,
        SyncGroupRequest,
        SyncGroupResponse,
        TxnOffsetCommitRequest,
    )

_MILLISECOND = timedelta(milliseconds=1)

type _FromMember = (
    HeartbeatRequest
    | JoinGroupRequest
    | LeaveGroupRequest
    | LeaveGroupRequestMember
    | OffsetCommitRequest
    | SyncGroupRequest
    | TxnOffsetCommitRequest
)


async def join_group(
    broker: Broker, context: Context, request: JoinGroupRequest
) -> JoinGroupResponse:
    """Wait until the member has joined the next generation."""
    if not context.allows(READ_GROUP, request.group_id):
        return _joined(context, READ_GROUP.refusal, JoinAnswer())
    if not request.group_id:
        return _joined(context, ErrorCode.invalid_group_id, JoinAnswer())
    session_timeout_ms = request.session_timeout // _MILLISECOND
    rebalance_timeout = getattr(request, "rebalance_timeout", request.session_timeout)
    client_id = context.client_id or ""
    claim = claim_of(request)
    join = JoinRequest(
        member_id=claim.member_id,
        new_member_id=broker.coordinator.new_member_id(claim.instance_id or client_id),
        instance_id=claim.instance_id,
        client_id=client_id,
        client_host=f"/{context.client.host}",
        session_timeout_ms=session_timeout_ms,
        rebalance_timeout_ms=max(0, rebalance_timeout // _MILLISECOND),
        protocol_type=request.protocol_type,
        protocols=tuple(
            MemberProtocol(protocol.name, protocol.metadata) for protocol in request.protocols
        ),
        must_know_id=context.api_version >= 4,
        can_skip_assignment=context.api_version >= 9,
        initial_delay_ms_min=broker.early_joiners.initial_delay_ms(
            context.client.host, context.client_id
        ),
    )
    try:
        answer = await broker.coordinator.join(request.group_id, join)
    except TidingsError as error:
        return _joined(context, code_of_failure(error), JoinAnswer(member_id=request.member_id))
    return _joined(context, code_of_refusal(answer.error), answer)


def _joined(context: Context, code: ErrorCode, answer: JoinAnswer) -> JoinGroupResponse:
    no_name = None if context.api_version >= 7 else ""
    return {
        "error_code": code,
        "generation_id": answer.generation,
        "protocol_type": answer.protocol_type,
        "protocol_name": no_name if answer.protocol is None else answer.protocol,
        "leader": answer.leader,
        "skip_assignment": answer.skip_assignment,
        "member_id": answer.member_id,
        "members": [
            {
                "member_id": member.member_id,
                "group_instance_id": member.instance_id,
                "metadata": member.metadata,
            }
            for member in answer.members
        ],
    }


async def sync_group(
    broker: Broker, context: Context, request: SyncGroupRequest
) -> SyncGroupResponse:
    """Wait for the member's assignment."""
    if not context.allows(READ_GROUP, request.group_id):
        return _synced(READ_GROUP.refusal, SyncAnswer())
    if not request.group_id:
        return _synced(ErrorCode.invalid_group_id, SyncAnswer())
    protocol_type = getattr(request, "protocol_type", None)
    protocol = getattr(request, "protocol_name", None)
    if context.api_version >= 5 and (protocol_type is None or protocol is None):
        return _synced(ErrorCode.inconsistent_group_protocol, SyncAnswer())
    sync = SyncRequest(
        claim=claim_of(request),
        generation=request.generation_id,
        protocol_type=protocol_type,
        protocol=protocol,
        assignments=tuple(
            (assigned.member_id, assigned.assignment) for assigned in request.assignments
        ),
    )
    try:
        answer = await broker.coordinator.sync(request.group_id, sync)
    except TidingsError as error:
        return _synced(code_of_failure(error), SyncAnswer())
    return _synced(code_of_refusal(answer.error), answer)


def _synced(code: ErrorCode, answer: SyncAnswer) -> SyncGroupResponse:
    return {
        "error_code": code,
        "protocol_type": answer.protocol_type,
        "protocol_name": answer.protocol,
        "assignment": answer.assignment,
    }


async def heartbeat(
    broker: Broker, context: Context, request: HeartbeatRequest
) -> HeartbeatResponse:
    """Extend the session of a member."""
    if not context.allows(READ_GROUP, request.group_id):
        return {"error_code": READ_GROUP.refusal}
    if not request.group_id:
        return {"error_code": ErrorCode.invalid_group_id}
    try:
        refusal = await broker.coordinator.heartbeat(
            request.group_id, claim_of(request), request.generation_id
        )
    except TidingsError as error:
        return {"error_code": code_of_failure(error)}
    return {"error_code": code_of_refusal(refusal)}


async def leave_group(
    broker: Broker, context: Context, request: LeaveGroupRequest
) -> LeaveGroupResponse:
    """Remove members from the group."""
    if not context.allows(READ_GROUP, request.group_id):
        return {"error_code": READ_GROUP.refusal}
    if not request.group_id:
        return {"error_code": ErrorCode.invalid_group_id}
    is_single = context.api_version < 3
    members: list[tuple[Claim, GroupError]] = []
    refusal = GroupError.NONE
    leaving: Sequence[_FromMember] = getattr(request, "members", (request,))
    async for chunk in slices(leaving):
        claims = [claim_of(member) for member in chunk]
        try:
            answer: LeaveAnswer = await broker.coordinator.leave(request.group_id, claims)
        except TidingsError as error:
            return {"error_code": code_of_failure(error)}
        refusal = answer.error
        if refusal is not GroupError.NONE:
            break
        members += answer.members
    if is_single and refusal is GroupError.NONE:
        ((_, refusal),) = members
    return {
        "error_code": code_of_refusal(refusal),
        "members": (
            {
                "member_id": claim.member_id,
                "group_instance_id": claim.instance_id,
                "error_code": code_of_refusal(outcome),
            }
            for claim, outcome in members
        ),
    }


def claim_of(request: _FromMember) -> Claim:
    """Return the member identity that a request claims."""
    return Claim(getattr(request, "member_id", ""), getattr(request, "group_instance_id", None))
