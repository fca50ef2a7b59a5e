"""ShareFetch and ShareAcknowledge, v1 to v2 (KIP-932).

v2  a member may request an exact number of records, and renew its locks

`tidings.kafka.groups.sharing` has the parts that do the work. This module handles sessions and wire
fields.
"""

import asyncio
import sys
from collections.abc import Iterable, Mapping, Sequence
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.core.membership.assignors import TopicIdPartition
from tidings.core.sharing import Acknowledgement, AcknowledgeType, Acquired
from tidings.kafka.broker import Broker, Context
from tidings.kafka.groups.live_group import loop_now_ms
from tidings.kafka.groups.share_delivery import FEW_PARTITIONS, FetchedShare, FetchLimits
from tidings.kafka.groups.share_sessions import (
    BEGINS,
    ENDS,
    MEMBER_ID_LENGTH_MAX,
    SessionKey,
    ShareSession,
)
from tidings.kafka.handlers.fetch_planning import READING_S_MAX
from tidings.kafka.known_brokers import partition_key
from tidings.kafka.security.rights import READ_GROUP, READ_TOPIC
from tidings.pacing import ITEMS_PER_SLICE, STEPS_PER_TURN, Pace
from tidings.protocol.batches.stamping import stamp_batches
from tidings.protocol.wire.codec import Encoded, encode_response
from tidings.protocol.wire.paced_encoding import GROWTH_BYTES

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        ShareAcknowledgeRequest,
        ShareAcknowledgeRequestAcknowledgementBatch,
        ShareAcknowledgeResponse,
        ShareAcknowledgeResponsePartition,
        ShareFetchRequest,
        ShareFetchRequestAcknowledgementBatch,
        ShareFetchRequestForgottenTopicsData,
        ShareFetchResponse,
        ShareFetchResponseCurrentLeader,
        ShareFetchResponsePartition,
    )

REFUSAL_DELAY_S_MAX = 5.0
"""How long a fetch that gets no session waits for that answer."""

_MILLISECOND = timedelta(milliseconds=1)
_STRICT = 1
_RENEW, _MOVED = AcknowledgeType.RENEW, ErrorCode.not_leader_or_follower
_NO_RECORDS = FetchedShare()
_NO_LEADER: ShareFetchResponseCurrentLeader = {"leader_id": -1, "leader_epoch": -1}

type _Request = ShareFetchRequest | ShareAcknowledgeRequest

type Acknowledgements = dict[TopicIdPartition, list[Acknowledgement] | None]
"""Acknowledgements by partition; None if a partition's acknowledgements are invalid."""


async def share_fetch(
    broker: Broker, context: Context, request: ShareFetchRequest
) -> Encoded | ShareFetchResponse:
    """Apply acknowledgements, and acquire records for the member."""
    session_key = SessionKey(request.group_id or "", request.member_id or "")
    named, acknowledgements = await _partitions_in(request)
    epoch, is_renewal = request.share_session_epoch, getattr(request, "is_renew_ack", False)
    if (acknowledgements and epoch == BEGINS) or (is_renewal and _asks_for_records(request)):
        return await _answer(broker, context, request, error=ErrorCode.invalid_request)
    session = await _session(broker, context, request, session_key)
    if isinstance(session, ErrorCode):
        if session is ErrorCode.share_session_limit_reached:
            # Clients try again at once, so the response is delayed to limit their rate.
            await asyncio.sleep(min(request.max_wait.total_seconds(), REFUSAL_DELAY_S_MAX))
        return await _answer(broker, context, request, error=session)
    # As in Kafka, the response confirms new partitions, even if they have no records.
    added: dict[TopicIdPartition, FetchedShare] = {}
    for count, name in enumerate(named, 1):
        if name not in session.partitions:
            session.partitions[name], added[name] = None, _NO_RECORDS
        if not count % ITEMS_PER_SLICE:
            await asyncio.sleep(0)
    # Forgotten partitions are removed last, because they may also carry final acknowledgements.
    for topic in request.forgotten_topics_data:
        for name in _names(topic, topic.partitions):
            session.partitions.pop(name, None)
            added.pop(name, None)
    outcomes = await _acknowledge(broker, context, request, session, acknowledgements)
    if added and broker.group_configs.of(session_key.group_id).sharing.member_locks_max:
        # In Kafka such locks stay until they expire, but those of a queue last an hour.
        broker.sharing.keeper.note_dropped(session, added)
    shares: Mapping[TopicIdPartition, FetchedShare] = {}
    if epoch == ENDS:
        broker.sharing.keeper.end(session, is_lost=False)
    elif not is_renewal:
        limits = FetchLimits(
            records_max=request.max_records,
            bytes_max=min(request.max_bytes, context.answer_bytes_max),
            min_bytes=request.min_bytes,
            wait_ms=0 if acknowledgements else request.max_wait // _MILLISECOND,
            is_strict=getattr(request, "share_acquire_mode", 0) == _STRICT,
            reading_s_max=READING_S_MAX,
        )
        names = [*session.partitions]
        if not added and len(names) > FEW_PARTITIONS:
            may_read = partial(_may_read, broker, context)
            shares = await broker.sharing.delivery.fetch_backlog(session, names, limits, may_read)
        shares = shares or await _fetch_all(broker, context, session, names, limits)
        if len(names) > 1:
            session.requeue([name for name, share in shares.items() if share.acquired])
        _note_moves(broker, session, [(name, share.error) for name, share in shares.items()])
        shares = {**added, **shares}
    return await _answer(broker, context, request, outcomes=outcomes, handed=shares)


async def _fetch_all(
    broker: Broker,
    context: Context,
    session: ShareSession,
    names: Sequence[TopicIdPartition],
    limits: FetchLimits,
) -> dict[TopicIdPartition, FetchedShare]:
    """Check every partition of a session, and wait for records if necessary."""
    allowed: list[TopicIdPartition] = []
    refused: dict[TopicIdPartition, FetchedShare] = {}
    for count, name in enumerate(names, 1):
        if _may_read(broker, context, name):
            allowed.append(name)
        else:
            refused[name] = FetchedShare(ErrorCode.topic_authorization_failed)
        if not count % ITEMS_PER_SLICE:
            await asyncio.sleep(0)
    return refused | await broker.sharing.delivery.fetch(session, allowed, limits)


async def share_acknowledge(
    broker: Broker, context: Context, request: ShareAcknowledgeRequest
) -> ShareAcknowledgeResponse:
    """Apply acknowledgements."""
    session_key = SessionKey(request.group_id or "", request.member_id or "")
    _, acknowledgements = await _partitions_in(request)
    session = await _session(broker, context, request, session_key)
    if isinstance(session, ErrorCode):
        return await _acknowledged(broker, request, {}, session)
    outcomes = await _acknowledge(broker, context, request, session, acknowledgements)
    if request.share_session_epoch == ENDS:
        broker.sharing.keeper.end(session, is_lost=False)
    return await _acknowledged(broker, request, outcomes, ErrorCode.none)


def _asks_for_records(request: ShareFetchRequest) -> bool:
    """Whether a request fetches records, which is invalid if it renews locks."""
    return bool(request.max_records or request.max_bytes or request.min_bytes or request.max_wait)


async def _session(
    broker: Broker, context: Context, request: _Request, session_key: SessionKey
) -> ShareSession | ErrorCode:
    """Return the session of a request, or the error code."""
    epoch, keeper = request.share_session_epoch, broker.sharing.keeper
    if not session_key.group_id:
        return ErrorCode.invalid_request
    if not context.allows(READ_GROUP, session_key.group_id):
        return ErrorCode.group_authorization_failed
    if not 0 < len(session_key.member_id) <= MEMBER_ID_LENGTH_MAX:
        return ErrorCode.invalid_request
    if epoch != BEGINS:
        return keeper.sessions.find(session_key, epoch, loop_now_ms())
    if not hasattr(request, "max_records"):
        return ErrorCode.invalid_share_session_epoch
    return await keeper.begin(session_key, context.client, context.client_id or "")


def _names(
    topic: ShareFetchRequestForgottenTopicsData, partitions: Iterable[int]
) -> list[TopicIdPartition]:
    topic_id = topic.topic_id.bytes if topic.topic_id else bytes(16)
    return [(topic_id, partition) for partition in partitions]


def _may_read(broker: Broker, context: Context, name: TopicIdPartition) -> bool:
    partition = broker.sharing.name_of(name)
    return partition is None or context.allows(READ_TOPIC, partition.topic)


# Acknowledgements -------------------------------------------------------------------------------


async def _partitions_in(request: _Request) -> tuple[list[TopicIdPartition], Acknowledgements]:
    """Return the partitions that a request names, and its acknowledgements."""
    names: list[TopicIdPartition] = []
    acknowledgements: Acknowledgements = {}
    for topic in request.topics:
        topic_id = topic.topic_id.bytes if topic.topic_id else bytes(16)
        for partition in topic.partitions:
            names.append(name := (topic_id, partition.partition_index))
            if partition.acknowledgement_batches:
                acknowledgements[name] = _acknowledgements_of(partition.acknowledgement_batches)
            if not len(names) % ITEMS_PER_SLICE:
                await asyncio.sleep(0)
    return names, acknowledgements


def _acknowledgements_of(
    batches: Iterable[
        ShareFetchRequestAcknowledgementBatch | ShareAcknowledgeRequestAcknowledgementBatch
    ],
) -> list[Acknowledgement] | None:
    """Return None unless the ranges ascend, and have one valid verdict, or one for each offset."""
    valid: list[Acknowledgement] = []
    end = -1
    for batch in batches:
        first, last, codes = batch.first_offset, batch.last_offset, batch.acknowledge_types
        verdicts = [_VERDICTS[code] for code in codes if code in _VERDICTS]
        is_complete = len(verdicts) == len(codes) and len(codes) in (1, last - first + 1)
        if not (end < first <= last and is_complete):
            return None
        valid.append(Acknowledgement(first, end := last, verdicts))
    return valid


_VERDICTS = {int(verdict): verdict for verdict in AcknowledgeType}


async def _acknowledge(
    broker: Broker,
    context: Context,
    request: _Request,
    session: ShareSession,
    acknowledgements: Acknowledgements,
) -> dict[TopicIdPartition, ErrorCode]:
    may_renew = getattr(request, "is_renew_ack", False)
    outcomes: dict[TopicIdPartition, ErrorCode] = {}
    allowed: dict[TopicIdPartition, list[Acknowledgement]] = {}
    for count, (name, batches) in enumerate(acknowledgements.items(), 1):
        if not count % STEPS_PER_TURN:
            await asyncio.sleep(0)
        if not _may_read(broker, context, name):
            outcomes[name] = ErrorCode.topic_authorization_failed
        elif batches is None or (
            not may_renew and [batch for batch in batches if _RENEW in batch.verdicts]
        ):
            outcomes[name] = ErrorCode.invalid_request
        else:
            allowed[name] = batches
    outcomes |= await broker.sharing.acknowledge(session.key, allowed)
    _note_moves(broker, session, outcomes.items())
    return outcomes


def _note_moves(
    broker: Broker, session: ShareSession, codes: Iterable[tuple[TopicIdPartition, ErrorCode]]
) -> None:
    """End a member's locks in the partitions that have moved, because they may move back."""
    if moved := {name for name, code in codes if code is _MOVED}:
        broker.sharing.keeper.note_dropped(session, moved)


# Responses --------------------------------------------------------------------------------------


async def _answer(
    broker: Broker,
    context: Context,
    request: ShareFetchRequest,
    *,
    error: ErrorCode = ErrorCode.none,
    outcomes: Mapping[TopicIdPartition, ErrorCode] | None = None,
    handed: Mapping[TopicIdPartition, FetchedShare] | None = None,
) -> Encoded | ShareFetchResponse:
    """Build a ShareFetch response. A small one is encoded at once, which costs much less."""
    acknowledgements, shares = outcomes or {}, handed or {}
    topics: dict[bytes, list[ShareFetchResponsePartition]] = {}
    item_count = size_bytes = 0
    for count, name in enumerate({**acknowledgements, **shares}, 1):
        if not count % STEPS_PER_TURN:
            await asyncio.sleep(0)
        outcome, share = acknowledgements.get(name, ErrorCode.none), shares.get(name, _NO_RECORDS)
        has_moved = outcome is _MOVED or share.error is _MOVED
        records = b"".join(stamp_batches(share.batches, 0, sys.maxsize, sys.maxsize)[0])
        ranges = _merged(share.acquired, request.batch_size)
        item_count, size_bytes = item_count + 1 + len(ranges), size_bytes + len(records)
        topics.setdefault(name[0], []).append(
            {
                "partition_index": name[1],
                "error_code": share.error,
                "acknowledge_error_code": outcome,
                "current_leader": _leader_of(broker, name) if has_moved else _NO_LEADER,
                "records": records,
                "acquired_records": [
                    {"first_offset": first, "last_offset": last, "delivery_count": delivery_count}
                    for first, last, delivery_count in ranges
                ],
            }
        )
    response: ShareFetchResponse = {
        "error_code": error,
        "acquisition_lock_timeout": _lock_timeout_ms(broker, request, error),
        "responses": [
            {"topic_id": topic_id, "partitions": partitions}
            for topic_id, partitions in topics.items()
        ],
        "node_endpoints": [],
    }
    if item_count > STEPS_PER_TURN or size_bytes > GROWTH_BYTES:
        return response
    return Encoded([encode_response("share_fetch", context.api_version, response)])


async def _acknowledged(
    broker: Broker,
    request: ShareAcknowledgeRequest,
    outcomes: Mapping[TopicIdPartition, ErrorCode],
    error: ErrorCode,
) -> ShareAcknowledgeResponse:
    """Build a ShareAcknowledge response."""
    topics: dict[bytes, list[ShareAcknowledgeResponsePartition]] = {}
    async for name, outcome in Pace().over(outcomes.items()):
        has_moved = outcome is _MOVED
        topics.setdefault(name[0], []).append(
            {
                "partition_index": name[1],
                "error_code": outcome,
                "current_leader": _leader_of(broker, name) if has_moved else _NO_LEADER,
            }
        )
    return {
        "error_code": error,
        "acquisition_lock_timeout": _lock_timeout_ms(broker, request, error),
        "responses": [
            {"topic_id": topic_id, "partitions": partitions}
            for topic_id, partitions in topics.items()
        ],
        "node_endpoints": [],
    }


def _lock_timeout_ms(broker: Broker, request: _Request, error: ErrorCode) -> int:
    if error is not ErrorCode.none:
        return 0
    return broker.group_configs.of(request.group_id or "").sharing.lock_ms


def _merged(ranges: Sequence[Acquired], batch_size: int) -> list[Acquired]:
    """Merge adjacent ranges that have the same delivery count, until they reach `batch_size`."""
    merged: list[Acquired] = []
    for acquired in ranges:
        previous = merged[-1] if merged else None
        if (
            previous is not None
            and previous.last + 1 == acquired.first
            and previous.delivery_count == acquired.delivery_count
            and acquired.first - previous.first < batch_size
        ):
            merged[-1] = previous._replace(last=acquired.last)
        else:
            merged.append(acquired)
    return merged


def _leader_of(broker: Broker, name: TopicIdPartition) -> ShareFetchResponseCurrentLeader:
    """Return a partition's leader without an epoch.

    The epoch never rises, so with it Java's client 4.4 would keep the former leader.
    """
    partition = broker.sharing.name_of(name)
    if partition is None:
        return _NO_LEADER
    return {**_NO_LEADER, "leader_id": broker.brokers.preferred(partition_key(*partition))}
