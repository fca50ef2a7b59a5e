"""ShareFetch and ShareAcknowledge, v1 to v2 (KIP-932).

v2  a member may request an exact number of records, and renew its locks

`tidings.kafka.groups.sharing` has the parts that do the work. This module handles sessions and wire
fields.
"""

import asyncio
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.core.membership.assignors import TopicIdPartition
from tidings.core.sharing import Acknowledgement, AcknowledgeType, Acquired
from tidings.kafka.broker import Broker, Context
from tidings.kafka.groups.live_group import loop_now_ms
from tidings.kafka.groups.share_delivery import FetchedShare, FetchLimits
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
from tidings.pacing import Pace, slices
from tidings.protocol.batches.stamping import stamp_batches

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        ShareAcknowledgeRequest,
        ShareAcknowledgeRequestAcknowledgementBatch,
        ShareAcknowledgeRequestPartition,
        ShareAcknowledgeResponse,
        ShareAcknowledgeResponsePartition,
        ShareFetchRequest,
        ShareFetchRequestAcknowledgementBatch,
        ShareFetchRequestForgottenTopicsData,
        ShareFetchRequestPartition,
        ShareFetchResponse,
        ShareFetchResponseCurrentLeader,
        ShareFetchResponsePartition,
    )

REFUSAL_DELAY_S_MAX = 5.0
"""How long a fetch that gets no session waits for that answer."""

_MILLISECOND = timedelta(milliseconds=1)
_STRICT = 1
_NO_RECORDS = FetchedShare()
_NO_LEADER: ShareFetchResponseCurrentLeader = {"leader_id": -1, "leader_epoch": -1}

type _Request = ShareFetchRequest | ShareAcknowledgeRequest

type Acknowledgements = dict[TopicIdPartition, list[Acknowledgement] | None]
"""Acknowledgements by partition; None if a partition's acknowledgements are invalid."""


async def share_fetch(
    broker: Broker, context: Context, request: ShareFetchRequest
) -> ShareFetchResponse:
    """Apply acknowledgements, and acquire records for the member."""
    session_key, acknowledgements = (
        SessionKey(request.group_id or "", request.member_id or ""),
        await _acknowledgements(request),
    )
    if (acknowledgements and request.share_session_epoch == BEGINS) or _renews_and_fetches(request):
        return await _answer(broker, request, error=ErrorCode.invalid_request)
    session = await _session(broker, context, request, session_key)
    if isinstance(session, ErrorCode):
        if session is ErrorCode.share_session_limit_reached:
            # Clients try again at once, so the response is delayed to limit their rate.
            await asyncio.sleep(min(request.max_wait.total_seconds(), REFUSAL_DELAY_S_MAX))
        return await _answer(broker, request, error=session)
    # As in Kafka, the response confirms new partitions, even if they have no records.
    added: dict[TopicIdPartition, FetchedShare] = {}
    async for chunk in slices(_each_partition(request)):
        added |= {name: _NO_RECORDS for name, _ in chunk if name not in session.partitions}
        session.partitions |= dict.fromkeys([name for name, _ in chunk])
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
    if request.share_session_epoch == ENDS:
        broker.sharing.keeper.end(session, is_lost=False)
    elif not getattr(request, "is_renew_ack", False):
        limits = FetchLimits(
            records_max=request.max_records,
            bytes_max=min(request.max_bytes, context.answer_bytes_max),
            min_bytes=request.min_bytes,
            wait_ms=0 if acknowledgements else request.max_wait // _MILLISECOND,
            is_strict=getattr(request, "share_acquire_mode", 0) == _STRICT,
            reading_s_max=READING_S_MAX,
        )
        names = [*session.partitions]
        if not added:
            may_read = partial(_may_read, broker, context)
            shares = await broker.sharing.delivery.fetch_backlog(session, names, limits, may_read)
        shares = shares or await _fetch_all(broker, context, session, names, limits)
        session.requeue([name for name, share in shares.items() if share.acquired])
        _note_moves(broker, session, ((name, share.error) for name, share in shares.items()))
        shares = {**added, **shares}
    return await _answer(broker, request, outcomes=outcomes, handed=shares)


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
    async for chunk in slices(names):
        for name in chunk:
            if _may_read(broker, context, name):
                allowed.append(name)
            else:
                refused[name] = FetchedShare(ErrorCode.topic_authorization_failed)
    return refused | await broker.sharing.delivery.fetch(session, allowed, limits)


async def share_acknowledge(
    broker: Broker, context: Context, request: ShareAcknowledgeRequest
) -> ShareAcknowledgeResponse:
    """Apply acknowledgements."""
    session_key, acknowledgements = (
        SessionKey(request.group_id or "", request.member_id or ""),
        await _acknowledgements(request),
    )
    session = await _session(broker, context, request, session_key)
    if isinstance(session, ErrorCode):
        return await _acknowledged(broker, request, {}, session)
    outcomes = await _acknowledge(broker, context, request, session, acknowledgements)
    if request.share_session_epoch == ENDS:
        broker.sharing.keeper.end(session, is_lost=False)
    return await _acknowledged(broker, request, outcomes, ErrorCode.none)


def _renews_and_fetches(request: ShareFetchRequest) -> bool:
    """Whether a request both renews locks and fetches records, which is invalid."""
    return getattr(request, "is_renew_ack", False) and bool(
        request.max_records or request.max_bytes or request.min_bytes or request.max_wait
    )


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


def _each_partition(
    request: _Request,
) -> Iterator[
    tuple[TopicIdPartition, ShareFetchRequestPartition | ShareAcknowledgeRequestPartition]
]:
    for topic in request.topics:
        topic_id = topic.topic_id.bytes if topic.topic_id else bytes(16)
        for partition in topic.partitions:
            yield (topic_id, partition.partition_index), partition


def _may_read(broker: Broker, context: Context, name: TopicIdPartition) -> bool:
    partition = broker.sharing.name_of(name)
    return partition is None or context.allows(READ_TOPIC, partition.topic)


# Acknowledgements -------------------------------------------------------------------------------


async def _acknowledgements(request: _Request) -> Acknowledgements:
    """Return the acknowledgements in a request."""
    acknowledgements: Acknowledgements = {}
    async for chunk in slices(_each_partition(request)):
        for name, partition in chunk:
            batches = [_acknowledgement(batch) for batch in partition.acknowledgement_batches]
            valid = [batch for batch in batches if batch is not None]
            ends = [-1, *(batch.last for batch in valid)]
            is_sound = len(valid) == len(batches) and all(
                batch.first > end for batch, end in zip(valid, ends, strict=False)
            )
            if batches:
                acknowledgements[name] = valid if is_sound else None
    return acknowledgements


def _acknowledgement(
    batch: ShareFetchRequestAcknowledgementBatch | ShareAcknowledgeRequestAcknowledgementBatch,
) -> Acknowledgement | None:
    types = batch.acknowledge_types
    size = batch.last_offset - batch.first_offset + 1
    if size < 1 or len(types) not in (1, size) or any(code not in _VERDICTS for code in types):
        return None
    verdicts = [AcknowledgeType(code) for code in types]
    return Acknowledgement(batch.first_offset, batch.last_offset, verdicts)


_VERDICTS = frozenset(int(verdict) for verdict in AcknowledgeType)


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
    async for name, batches in Pace().over(acknowledgements.items()):
        if not _may_read(broker, context, name):
            outcomes[name] = ErrorCode.topic_authorization_failed
        elif batches is None or (
            not may_renew and any(AcknowledgeType.RENEW in batch.verdicts for batch in batches)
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
    if moved := {name for name, code in codes if code is ErrorCode.not_leader_or_follower}:
        broker.sharing.keeper.note_dropped(session, moved)


# Responses --------------------------------------------------------------------------------------


async def _answer(
    broker: Broker,
    request: ShareFetchRequest,
    *,
    error: ErrorCode = ErrorCode.none,
    outcomes: Mapping[TopicIdPartition, ErrorCode] | None = None,
    handed: Mapping[TopicIdPartition, FetchedShare] | None = None,
) -> ShareFetchResponse:
    """Build a ShareFetch response."""
    acknowledgements, shares = outcomes or {}, handed or {}
    topics: dict[bytes, list[ShareFetchResponsePartition]] = {}
    async for name in Pace().over(dict.fromkeys((*acknowledgements, *shares))):
        outcome, share = (
            acknowledgements.get(name, ErrorCode.none),
            shares.get(name, FetchedShare()),
        )
        has_moved = ErrorCode.not_leader_or_follower in (outcome, share.error)
        topics.setdefault(name[0], []).append(
            {
                "partition_index": name[1],
                "error_code": share.error,
                "acknowledge_error_code": outcome,
                "current_leader": _leader_of(broker, name) if has_moved else _NO_LEADER,
                "records": _records(share),
                "acquired_records": [
                    {
                        "first_offset": acquired.first,
                        "last_offset": acquired.last,
                        "delivery_count": acquired.delivery_count,
                    }
                    for acquired in _merged(share.acquired, request.batch_size)
                ],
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


async def _acknowledged(
    broker: Broker,
    request: ShareAcknowledgeRequest,
    outcomes: Mapping[TopicIdPartition, ErrorCode],
    error: ErrorCode,
) -> ShareAcknowledgeResponse:
    """Build a ShareAcknowledge response."""
    topics: dict[bytes, list[ShareAcknowledgeResponsePartition]] = {}
    async for name, outcome in Pace().over(outcomes.items()):
        has_moved = outcome is ErrorCode.not_leader_or_follower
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


def _records(share: FetchedShare) -> bytes:
    buffers, _, _ = stamp_batches(share.batches, 0, sys.maxsize, sys.maxsize)
    return b"".join(buffers)
