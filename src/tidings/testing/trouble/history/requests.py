"""Turns the requests of clients, and the answers, into events."""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any, NamedTuple

from kio.schema.errors import ErrorCode

from tidings.core.sharing import Verdict
from tidings.core.state import State
from tidings.kafka.partitions import named_topic
from tidings.protocol.batches.record_batch import HEADER_BYTES, BatchHeader, read_header
from tidings.protocol.batches.records import decode_batch
from tidings.protocol.wire.codec import field
from tidings.protocol.wire.schema import Entity
from tidings.testing.trouble import fetches
from tidings.testing.trouble.history.events import Content, Event, What, content_of
from tidings.types import TopicPartition

_LENGTH_PREFIX_BYTES = 12
_JOINING_EPOCH = 0

UNACKNOWLEDGED = "without acknowledgement (acks=0), so that the producer did not wait for it"
"""Why a write may be lost, or come later than what the application did next."""


class Asked(NamedTuple):
    """A request that was carried out, and its answer."""

    at: float
    state: State
    client: str
    request: Entity
    response: Entity


def events_of(module: str, asked: Asked) -> Iterator[Event]:
    """Yield what a request of an API did; nothing for an API that concerns no topic or group."""
    return _READERS[module](asked)


def is_told(module: str) -> bool:
    """Whether requests of this API are events."""
    return module in _READERS


def waiting(at: float, state: State, client: str, request: Entity) -> Iterator[Event]:
    """Yield the partitions of a Fetch request in which there is nothing to read yet."""
    for name, position in fetches.places(state, request):
        if position >= fetches.end_of(state, request, name):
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
    """What a response says of one partition."""

    name: TopicPartition
    answer: Entity
    event: Callable[..., Event]
    """Makes an event there."""


def _parts(
    asked: Asked,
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
    """Yield what a response says of each partition; an event if it is an error."""
    for topic in topics:
        known = named_topic(asked.state, topic, name_field).name
        for answer in getattr(topic, partitions):
            name = TopicPartition(known, getattr(answer, index))
            event = partial(
                Event,
                at=asked.at,
                client=asked.client,
                group=group,
                member=member,
                transaction=transaction,
                topic=name.topic,
                partition=name.partition,
            )
            if answer.error_code:
                yield event(what=What.REFUSED, words=_refusal(api, answer.error_code))
            else:
                yield _Part(name, answer, event)


def _produce(asked: Asked) -> Iterator[Event]:
    sent = {
        (named_topic(asked.state, topic, "name").name, data.index): data.records
        for topic in asked.request.topic_data
        for data in topic.partition_data
    }
    for part in _parts(
        asked,
        "Produce",
        asked.response.responses,
        partitions="partition_responses",
        index="index",
        transaction=asked.request.transactional_id or "",
    ):
        if isinstance(part, Event):
            yield part
        elif part.answer.base_offset >= 0:
            batch = bytes(sent[part.name])
            header = read_header(batch)
            yield part.event(
                what=What.PRODUCED,
                first=part.answer.base_offset,
                last=part.answer.base_offset + header.last_offset_delta,
                producer=header.producer_id,
                records=contents_of(batch),
                words="" if asked.request.acks else UNACKNOWLEDGED,
            )


def contents_of(batch: bytes) -> tuple[Content, ...]:
    """Return what is in the records of a valid batch."""
    return tuple(
        content_of(record.fields.key, record.fields.value, record.fields.headers)
        for record in decode_batch(batch)
    )


def _fetch(asked: Asked) -> Iterator[Event]:
    # A batch comes whole, also if the client asks for its end only.
    positions = dict(fetches.places(asked.state, asked.request))
    for part in _parts(asked, "Fetch", asked.response.responses, name_field="topic"):
        if isinstance(part, Event):
            yield part
            continue
        batches = [each for each in _headers(part.answer.records) if not each.is_control]
        if batches:
            last = batches[-1]
            yield part.event(
                what=What.FETCHED,
                first=max(batches[0].base_offset, positions.get(part.name, 0)),
                last=last.base_offset + last.last_offset_delta,
            )


def _headers(records: Any) -> Iterator[BatchHeader]:  # noqa: ANN401 -- as kio has it
    data = memoryview(records or b"")
    while len(data) >= HEADER_BYTES:
        header = read_header(bytes(data[:HEADER_BYTES]))
        yield header
        data = data[_LENGTH_PREFIX_BYTES + header.length_bytes :]


def _commit(asked: Asked, api: str) -> Iterator[Event]:
    request = asked.request
    offsets = {
        (named_topic(asked.state, topic, "name").name, one.partition_index): one.committed_offset
        for topic in request.topics
        for one in topic.partitions
    }
    for part in _parts(
        asked,
        api,
        asked.response.topics,
        group=request.group_id,
        member=field(request, "member_id", ""),
        transaction=field(request, "transactional_id", ""),
    ):
        if isinstance(part, Event):
            yield part
        else:
            offset = offsets[part.name]
            yield part.event(what=What.COMMITTED, first=offset, last=offset)


def _share(asked: Asked, api: str) -> Iterator[Event]:
    """Yield the records that a member of a share group has dealt with, and those that it gets."""
    request = asked.request
    group, member = request.group_id or "", request.member_id or ""
    batches = {
        (named_topic(asked.state, topic, "name").name, one.partition_index): one
        for topic in request.topics
        for one in topic.partitions
    }
    for part in _parts(asked, api, asked.response.responses, group=group, member=member):
        if isinstance(part, Event):
            yield part
            continue
        code = field(part.answer, "acknowledge_error_code", 0)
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
        got: Iterable[Entity] = field(part.answer, "acquired_records", ())
        for each in got:
            yield part.event(what=What.FETCHED, first=each.first_offset, last=each.last_offset)


def _verdict(code: int) -> str:
    return Verdict(code).name.lower()


def _join(asked: Asked) -> Iterator[Event]:
    response = asked.response
    event = partial(Event, at=asked.at, client=asked.client, group=asked.request.group_id)
    if not response.error_code:
        words = f"generation {response.generation_id}"
        yield event(what=What.JOINED, member=response.member_id, words=words)
    elif response.error_code != ErrorCode.member_id_required:
        words = _refusal("JoinGroup", response.error_code)
        yield event(what=What.REFUSED, member=asked.request.member_id, words=words)


def _leave(asked: Asked) -> Iterator[Event]:
    request = asked.request
    if asked.response.error_code:
        return
    for member in field(request, "members", (request,)):
        yield Event(
            at=asked.at,
            what=What.LEFT,
            client=asked.client,
            group=request.group_id,
            member=member.member_id,
        )


def _heartbeat(asked: Asked, api: str) -> Iterator[Event]:
    """Yield a heartbeat that was refused; others say nothing new."""
    request, code = asked.request, asked.response.error_code
    if code:
        yield Event(
            at=asked.at,
            what=What.REFUSED,
            client=asked.client,
            group=request.group_id,
            member=request.member_id,
            words=_refusal(api, code),
        )


def _heartbeat_of_all(asked: Asked, api: str) -> Iterator[Event]:
    """Yield what a heartbeat of a newer protocol does: it also joins and leaves."""
    request, response = asked.request, asked.response
    yield from _heartbeat(asked, api)
    if response.error_code or request.member_epoch > _JOINING_EPOCH:
        return
    yield Event(
        at=asked.at,
        what=What.JOINED if request.member_epoch == _JOINING_EPOCH else What.LEFT,
        client=asked.client,
        group=request.group_id,
        member=response.member_id or request.member_id,
    )


def _end_transaction(asked: Asked) -> Iterator[Event]:
    request, code = asked.request, asked.response.error_code
    event = partial(
        Event,
        at=asked.at,
        client=asked.client,
        transaction=request.transactional_id,
        producer=request.producer_id,
    )
    if not code:
        yield event(what=What.ENDED if request.committed else What.ABORTED)
    else:
        yield event(what=What.REFUSED, words=_refusal("EndTxn", code))


def _init_producer(asked: Asked) -> Iterator[Event]:
    """Yield the end of a transaction that another producer of the id may have left open."""
    request, response = asked.request, asked.response
    if request.transactional_id and not response.error_code:
        yield Event(
            at=asked.at,
            what=What.ABORTED,
            client=asked.client,
            transaction=request.transactional_id,
            producer=response.producer_id,
            words="by taking its place",
        )


def _refusal(api: str, code: int) -> str:
    return f"{api}: {ErrorCode(code).name.upper()}"


_READERS: dict[str, Callable[[Asked], Iterator[Event]]] = {
    "produce": _produce,
    "fetch": _fetch,
    "offset_commit": partial(_commit, api="OffsetCommit"),
    "txn_offset_commit": partial(_commit, api="TxnOffsetCommit"),
    "join_group": _join,
    "sync_group": partial(_heartbeat, api="SyncGroup"),
    "heartbeat": partial(_heartbeat, api="Heartbeat"),
    "leave_group": _leave,
    "consumer_group_heartbeat": partial(_heartbeat_of_all, api="ConsumerGroupHeartbeat"),
    "share_group_heartbeat": partial(_heartbeat_of_all, api="ShareGroupHeartbeat"),
    "share_fetch": partial(_share, api="ShareFetch"),
    "share_acknowledge": partial(_share, api="ShareAcknowledge"),
    "init_producer_id": _init_producer,
    "end_txn": _end_transaction,
}
