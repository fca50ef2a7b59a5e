"""Turns requests and their responses into events."""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

import msgspec
from kio.schema.errors import ErrorCode

from tidings.core.sharing import AcknowledgeType
from tidings.core.state import State
from tidings.kafka.partitions import named_topic
from tidings.protocol.batches.record_batch import HEADER_BYTES, BatchHeader, read_header
from tidings.protocol.batches.records import decode_batch
from tidings.protocol.wire.schema import Entity
from tidings.trouble.history.events import NO_OFFSET, Content, Event, What, content_of
from tidings.trouble.wire import fetches
from tidings.types import TopicPartition

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        ConsumerGroupHeartbeatRequest,
        EndTxnRequest,
        FetchRequest,
        HeartbeatRequest,
        InitProducerIdRequest,
        JoinGroupRequest,
        LeaveGroupRequest,
        OffsetCommitRequest,
        ProduceRequest,
        ShareAcknowledgeRequest,
        ShareFetchRequest,
        ShareGroupHeartbeatRequest,
        SyncGroupRequest,
        TxnOffsetCommitRequest,
    )

_LENGTH_PREFIX_BYTES = 12
_JOINING_EPOCH = 0

UNACKNOWLEDGED = "with acks=0, so the producer did not wait for it"
"""Explains why a write may arrive after the application's next request."""

type _MembershipHeartbeat = ConsumerGroupHeartbeatRequest | ShareGroupHeartbeatRequest


class RoundTrip[Request = Entity](NamedTuple):
    """A request and its response."""

    at: float
    state: State
    client: str
    request: Request
    response: Entity
    connection: int = 0


def events_of(module: str, call: RoundTrip) -> Iterator[Event]:
    """Yield the events of a request for which `is_recorded` is true."""
    return _READERS[module](call)


def is_recorded(module: str) -> bool:
    """Whether requests of this API produce events."""
    return module in _READERS


def empty_fetches(at: float, state: State, client: str, request: FetchRequest) -> Iterator[Event]:
    """Yield an event for each partition of a Fetch request that has nothing to read yet."""
    for name, position in fetches.fetch_offsets(state, request):
        if position >= fetches.readable_end(state, request, name):
            yield Event(
                at=at,
                what=What.FETCHED,
                client=client,
                topic=name.topic,
                partition=name.partition,
                first=position,
                last=position - 1,
            )


class _Part(NamedTuple):
    """A partition's entry in a response."""

    name: TopicPartition
    entry: Entity
    event: Callable[..., Event]
    """Creates an event for the partition."""


def _parts(
    call: RoundTrip,
    api: str,
    topics: Iterable[Entity],
    *,
    name_field: str = "name",
    partitions: str = "partitions",
    index: str = "partition_index",
    group: str = "",
    member: str = "",
    transaction: str = "",
) -> Iterator[_Part | Event]:
    """Yield each partition's entry in a response, or an event if the entry is an error."""
    for topic in topics:
        topic_name = named_topic(call.state, topic, name_field).name
        for entry in getattr(topic, partitions):
            name = TopicPartition(topic_name, getattr(entry, index))
            event = partial(
                Event,
                at=call.at,
                client=call.client,
                group=group,
                member=member,
                transaction=transaction,
                topic=name.topic,
                partition=name.partition,
            )
            if entry.error_code:
                yield event(what=What.REFUSED, words=_refusal(api, entry.error_code))
            else:
                yield _Part(name, entry, event)


def _produce(call: RoundTrip[ProduceRequest]) -> Iterator[Event]:
    sent = {
        (named_topic(call.state, topic, "name").name, data.index): data.records
        for topic in call.request.topic_data
        for data in topic.partition_data
    }
    for part in _parts(
        call,
        "Produce",
        call.response.responses,
        partitions="partition_responses",
        index="index",
        transaction=call.request.transactional_id or "",
    ):
        if isinstance(part, Event):
            yield part
        elif part.entry.base_offset >= 0:
            batch = sent[part.name] or b""
            header = read_header(batch)
            yield part.event(
                what=What.PRODUCED,
                first=part.entry.base_offset,
                last=part.entry.base_offset + header.last_offset_delta,
                producer=header.producer_id,
                connection=call.connection,
                records=contents_of(batch),
                words="" if call.request.acks else UNACKNOWLEDGED,
            )


def contents_of(batch: bytes) -> tuple[Content, ...]:
    """Return the contents of the records in a valid batch."""
    return tuple(
        content_of(record.fields.key, record.fields.value, record.fields.headers)
        for record in decode_batch(batch)
    )


def _fetch(call: RoundTrip[FetchRequest]) -> Iterator[Event]:
    # A batch is returned whole, even if the fetch offset is in its middle.
    positions = dict(fetches.fetch_offsets(call.state, call.request))
    for part in _parts(call, "Fetch", call.response.responses, name_field="topic"):
        if isinstance(part, Event):
            yield part
            continue
        batches = [header for header in _headers(part.entry.records) if not header.is_control]
        if batches:
            last = batches[-1]
            yield part.event(
                what=What.FETCHED,
                first=max(batches[0].base_offset, positions.get(part.name, 0)),
                last=last.base_offset + last.last_offset_delta,
            )


def _headers(records: bytes | None) -> Iterator[BatchHeader]:
    data = memoryview(records or b"")
    while len(data) >= HEADER_BYTES:
        header = read_header(bytes(data[:HEADER_BYTES]))
        yield header
        data = data[_LENGTH_PREFIX_BYTES + header.length_bytes :]


def _commit(
    call: RoundTrip[OffsetCommitRequest | TxnOffsetCommitRequest], api: str
) -> Iterator[Event]:
    request = call.request
    offsets = {
        (named_topic(call.state, topic, "name").name, item.partition_index): item.committed_offset
        for topic in request.topics
        for item in topic.partitions
    }
    for part in _parts(
        call,
        api,
        call.response.topics,
        group=request.group_id,
        member=getattr(request, "member_id", ""),
        transaction=getattr(request, "transactional_id", ""),
    ):
        if isinstance(part, Event):
            offset = offsets.get((part.topic, part.partition), NO_OFFSET)
            yield msgspec.structs.replace(part, first=offset, last=offset)
        else:
            offset = offsets[part.name]
            yield part.event(what=What.COMMITTED, first=offset, last=offset)


def _share(
    call: RoundTrip[ShareFetchRequest | ShareAcknowledgeRequest], api: str
) -> Iterator[Event]:
    """Yield the records that a share consumer acknowledges, and those that it acquires."""
    request = call.request
    group, member = request.group_id or "", request.member_id or ""
    batches = {
        (named_topic(call.state, topic, "name").name, item.partition_index): item
        for topic in request.topics
        for item in topic.partitions
    }
    for part in _parts(call, api, call.response.responses, group=group, member=member):
        if isinstance(part, Event):
            yield part
            continue
        code = getattr(part.entry, "acknowledge_error_code", 0)
        if code:
            yield part.event(what=What.REFUSED, words=_refusal("ShareAcknowledge", code))
        elif part.name in batches:
            for batch in batches[part.name].acknowledgement_batches:
                yield part.event(
                    what=What.ACKNOWLEDGED,
                    first=batch.first_offset,
                    last=batch.last_offset,
                    words=", ".join(dict.fromkeys(map(_verdict, batch.acknowledge_types))),
                )
        acquired: Iterable[Entity] = getattr(part.entry, "acquired_records", ())
        for span in acquired:
            yield part.event(what=What.FETCHED, first=span.first_offset, last=span.last_offset)


def _verdict(code: int) -> str:
    return AcknowledgeType(code).name.lower()


def _join(call: RoundTrip[JoinGroupRequest]) -> Iterator[Event]:
    response = call.response
    event = partial(Event, at=call.at, client=call.client, group=call.request.group_id)
    if not response.error_code:
        words = f"generation {response.generation_id}"
        yield event(what=What.JOINED, member=response.member_id, words=words)
    elif response.error_code != ErrorCode.member_id_required:
        words = _refusal("JoinGroup", response.error_code)
        yield event(what=What.REFUSED, member=call.request.member_id, words=words)


def _leave(call: RoundTrip[LeaveGroupRequest]) -> Iterator[Event]:
    request = call.request
    if call.response.error_code:
        return
    for member in getattr(request, "members", (request,)):
        yield Event(
            at=call.at,
            what=What.LEFT,
            client=call.client,
            group=request.group_id,
            member=getattr(member, "member_id", ""),
        )


def _heartbeat[Request: HeartbeatRequest | SyncGroupRequest | _MembershipHeartbeat](
    call: RoundTrip[Request], api: str
) -> Iterator[Event]:
    """Yield an event only if the request failed."""
    request, code = call.request, call.response.error_code
    if code:
        yield Event(
            at=call.at,
            what=What.REFUSED,
            client=call.client,
            group=request.group_id,
            member=request.member_id,
            words=_refusal(api, code),
        )


def _membership_heartbeat(call: RoundTrip[_MembershipHeartbeat], api: str) -> Iterator[Event]:
    """Yield the events of a heartbeat in the newer group protocols.

    In those protocols, a member also joins and leaves with a heartbeat.
    """
    request, response = call.request, call.response
    yield from _heartbeat(call, api)
    if response.error_code or request.member_epoch > _JOINING_EPOCH:
        return
    yield Event(
        at=call.at,
        what=What.JOINED if request.member_epoch == _JOINING_EPOCH else What.LEFT,
        client=call.client,
        group=request.group_id,
        member=response.member_id or request.member_id,
    )


def _end_transaction(call: RoundTrip[EndTxnRequest]) -> Iterator[Event]:
    request, code = call.request, call.response.error_code
    event = partial(
        Event,
        at=call.at,
        client=call.client,
        transaction=request.transactional_id,
        producer=request.producer_id,
    )
    if not code:
        yield event(what=What.ENDED if request.committed else What.ABORTED)
    else:
        yield event(what=What.REFUSED, words=_refusal("EndTxn", code))


def _init_producer(call: RoundTrip[InitProducerIdRequest]) -> Iterator[Event]:
    """Yield an abort, because InitProducerId aborts the previous producer's open transaction."""
    request, response = call.request, call.response
    if request.transactional_id and not response.error_code:
        yield Event(
            at=call.at,
            what=What.ABORTED,
            client=call.client,
            transaction=request.transactional_id,
            producer=response.producer_id,
            words="if the previous producer left one open",
        )


def _refusal(api: str, code: int) -> str:
    return f"{api}: {ErrorCode(code).name.upper()}"


_READERS: dict[str, Callable[[RoundTrip], Iterator[Event]]] = {
    "produce": _produce,
    "fetch": _fetch,
    "offset_commit": partial(_commit, api="OffsetCommit"),
    "txn_offset_commit": partial(_commit, api="TxnOffsetCommit"),
    "join_group": _join,
    "sync_group": partial(_heartbeat, api="SyncGroup"),
    "heartbeat": partial(_heartbeat, api="Heartbeat"),
    "leave_group": _leave,
    "consumer_group_heartbeat": partial(_membership_heartbeat, api="ConsumerGroupHeartbeat"),
    "share_group_heartbeat": partial(_membership_heartbeat, api="ShareGroupHeartbeat"),
    "share_fetch": partial(_share, api="ShareFetch"),
    "share_acknowledge": partial(_share, api="ShareAcknowledge"),
    "init_producer_id": _init_producer,
    "end_txn": _end_transaction,
}
