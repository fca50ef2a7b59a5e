"""Decodes, edits and re-encodes requests and responses on their way through a broker."""

import dataclasses
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from typing import Any, NamedTuple

import msgspec

from tidings.core.state import State
from tidings.kafka.partitions import named_topic
from tidings.kafka.server.request_handler import Pending, response
from tidings.protocol.wire.codec import Buffers, decode, is_flexible
from tidings.protocol.wire.decoding import Cursor, reader_of
from tidings.protocol.wire.encoding import encode
from tidings.protocol.wire.schema import Entity, request_class, response_class
from tidings.types import TopicPartition

_CLIENT_ID_POSITION = 8
_RESPONSE_HEADER_BYTES = 8
"""Size and correlation id. A flexible response has one more byte, for tagged fields."""

_MILLISECOND = timedelta(milliseconds=1)
_UNIX_EPOCH = datetime.fromtimestamp(0, UTC)


class ClientRequest(NamedTuple):
    """A decoded request."""

    module: str
    """kio's name for the API."""
    version: int
    client_id: str
    body: Entity


class Layout(NamedTuple):
    """The field names under which a message lists its topics and partitions."""

    topics: str = "topics"
    name: str = "name"
    partitions: str = "partitions"
    partition: str = "partition_index"


REQUEST_LAYOUTS = {
    "produce": Layout("topic_data", "name", "partition_data", "index"),
    "fetch": Layout(name="topic", partition="partition"),
    "list_offsets": Layout(),
    "offset_for_leader_epoch": Layout(name="topic", partition="partition"),
    "offset_commit": Layout(),
    "txn_offset_commit": Layout(),
}

RESPONSE_LAYOUTS = {
    "produce": Layout("responses", "name", "partition_responses", "index"),
    "fetch": Layout("responses", "topic"),
    "list_offsets": Layout(),
    "offset_for_leader_epoch": Layout(name="topic", partition="partition"),
    "metadata": Layout(),
}


def read_request(pending: Pending) -> ClientRequest:
    """Decode a request.

    Raises:
        InvalidRequest: The request is malformed.
    """
    module, version = pending.api.module, pending.prefix.api_version
    request = decode(module, version, pending.frame)
    return ClientRequest(module, version, request.client_id or "", request.body)


def with_body(pending: Pending, body: Entity) -> Pending:
    """Return a request with the same header and another body."""
    module, version = pending.api.module, pending.prefix.api_version
    cursor = Cursor(pending.frame, _CLIENT_ID_POSITION)
    cursor.take(max(0, int.from_bytes(cursor.take(2), signed=True)))
    if is_flexible(module, version):
        cursor.skip_tagged()
    header = bytes(pending.frame[: cursor.position])
    frame = header + encode(request_class(module, version), _values(body))
    return msgspec.structs.replace(pending, frame=frame)


def read_response(pending: Pending, buffers: Buffers) -> Entity:
    """Decode the body of the response to a request."""
    module, version = pending.api.module, pending.prefix.api_version
    tagged_fields_bytes = 1 if is_flexible(module, version) else 0
    cursor = Cursor(b"".join(buffers), _RESPONSE_HEADER_BYTES + tagged_fields_bytes)
    return reader_of(response_class(module, version))(cursor)


def write_response(pending: Pending, body: Entity) -> Buffers:
    """Encode a response body from `read_response`, with its header."""
    return response(pending.api, pending.prefix, _values(body))


def _values(value: Any) -> Any:  # noqa: ANN401 -- any field of any message
    """Convert a decoded value to the form that the encoder takes."""
    if isinstance(value, msgspec.Struct):
        return {name: _values(item) for name, item in msgspec.structs.asdict(value).items()}
    if isinstance(value, tuple | list):
        return [_values(item) for item in value]
    if isinstance(value, timedelta):
        return value // _MILLISECOND
    if isinstance(value, datetime):
        return (value - _UNIX_EPOCH) // _MILLISECOND
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return dataclasses.asdict(value)  # the default of an absent tagged field
    return value


def replace(entity: Entity, **changes: object) -> Entity:
    """Return a copy with other field values. Fields that this version lacks are ignored."""
    present = {name: value for name, value in changes.items() if hasattr(entity, name)}
    return msgspec.structs.replace(entity, **present)


def partitions_of(
    state: State, body: Entity, layout: Layout
) -> Iterator[tuple[TopicPartition, Entity]]:
    """Yield the partitions of a message, each with its entry."""
    for topic in getattr(body, layout.topics):
        name = named_topic(state, topic, layout.name).name
        for entry in getattr(topic, layout.partitions):
            yield TopicPartition(name, getattr(entry, layout.partition)), entry


def requested(state: State, request: ClientRequest) -> Iterator[tuple[TopicPartition, Entity]]:
    """Yield the partitions of a request whose API is in `REQUEST_LAYOUTS`."""
    return partitions_of(state, request.body, REQUEST_LAYOUTS[request.module])


def map_partitions(
    state: State,
    body: Entity,
    layout: Layout,
    edit: Callable[[TopicPartition, Entity], Entity | None],
) -> Entity:
    """Return a message with each partition's entry edited.

    An entry for which `edit` returns None is removed, and so is a topic that loses all entries.
    """
    topics = []
    for topic in getattr(body, layout.topics):
        name = named_topic(state, topic, layout.name).name
        entries = getattr(topic, layout.partitions)
        edited = [
            edit(TopicPartition(name, getattr(entry, layout.partition)), entry) for entry in entries
        ]
        remaining = [entry for entry in edited if entry is not None]
        if remaining or not entries:
            topics.append(replace(topic, **{layout.partitions: remaining}))
    return replace(body, **{layout.topics: topics})


def merge_partitions(body: Entity, other: Entity, layout: Layout) -> Entity:
    """Return `body` with the partitions of `other` added. Each topic is listed once."""
    topics: dict[object, Entity] = {}
    for topic in (*getattr(body, layout.topics), *getattr(other, layout.topics)):
        key = getattr(topic, layout.name, None) or getattr(topic, "topic_id", None)
        earlier = getattr(topics.get(key), layout.partitions, ())
        entries = [*earlier, *getattr(topic, layout.partitions)]
        topics[key] = replace(topic, **{layout.partitions: entries})
    return replace(body, **{layout.topics: list(topics.values())})
