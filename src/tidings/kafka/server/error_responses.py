"""Builds error responses with the field values that Apache Kafka sends.

An error response repeats the items of its request. `_SHAPES` maps the arrays of each request to
those of its response; the innermost items carry the error code.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from kio.schema.errors import ErrorCode

from tidings.errors import InvalidRequest
from tidings.kafka.broker import Broker
from tidings.kafka.handlers.produce import note_refused
from tidings.kafka.partitions import named_topic
from tidings.kafka.server.request_handler import Peer, Pending, response
from tidings.protocol.wire.codec import Buffers, decode
from tidings.protocol.wire.schema import Entity

if TYPE_CHECKING:
    from tidings.kafka.messages import ProduceRequest

type Values = dict[str, Any]

_ITEM = ""
"""In place of a field name: the request's item itself, which is a string or an integer."""

_NULL_PROTOCOL_VERSION = 7
"""From this version of JoinGroup on, a missing protocol name is null instead of empty."""


class _Array(NamedTuple):
    """A response array that has one item for each item of a request array."""

    response: str
    request: str
    fields: Mapping[str, str]
    """The fields that are copied: request name to response name."""
    inner: _Array | None = None
    code: str = "error_code"
    """The field for the error code, in the innermost items."""


def _same(*names: str) -> dict[str, str]:
    return {name: name for name in names}


def _topics(partition_fields: Mapping[str, str], request: str = "partitions") -> _Array:
    partitions = _Array("partitions", request, partition_fields)
    return _Array("topics", "topics", _same("name", "topic", "topic_id"), partitions)


_BY_PARTITION = (_topics(_same("partition_index")),)

_SHAPES: dict[str, tuple[_Array, ...]] = {
    "produce": (
        _Array(
            "responses",
            "topic_data",
            _same("name", "topic_id"),
            _Array("partition_responses", "partition_data", _same("index")),
        ),
    ),
    "fetch": (_topics({"partition": "partition_index"})._replace(response="responses"),),
    "list_offsets": _BY_PARTITION,
    "offset_for_leader_epoch": (_topics(_same("partition")),),
    "offset_commit": _BY_PARTITION,
    "offset_fetch": (_Array("groups", "groups", _same("group_id")),),
    "find_coordinator": (_Array("coordinators", "coordinator_keys", {_ITEM: "key"}),),
    "join_group": (),
    "sync_group": (),
    "heartbeat": (),
    "leave_group": (),
    "consumer_group_heartbeat": (),
    "init_producer_id": (),
    "add_partitions_to_txn": (
        _Array(
            "results_by_topic_v3_and_below",
            "v3_and_below_topics",
            _same("name"),
            _Array(
                "results_by_partition",
                "partitions",
                {_ITEM: "partition_index"},
                code="partition_error_code",
            ),
        ),
    ),
    "add_offsets_to_txn": (),
    "txn_offset_commit": _BY_PARTITION,
    "end_txn": (),
    "create_topics": (_Array("topics", "topics", _same("name")),),
    "delete_topics": (
        _Array("responses", "topics", _same("name", "topic_id")),
        _Array("responses", "topic_names", {_ITEM: "name"}),
    ),
}

_OFFSET_FETCH_1 = (_topics({_ITEM: "partition_index"}, "partition_indexes"),)
"""Version 1 has no error code at the top level."""

_ABSENT: Values = {
    "base_offset": -1,
    "high_watermark": -1,
    "committed_offset": -1,
    "node_id": -1,
    "port": -1,
    "producer_id": -1,
    "producer_epoch": -1,
    "metadata": "",
    # The records are empty instead of null, because librdkafka cannot parse null records.
    "records": b"",
}
"""Values that accompany an error code, where they differ from the schema's defaults."""


def check_has_errors(module: str) -> None:
    """Raise InvalidRequest if error responses cannot be built for an API."""
    if module not in _SHAPES:
        raise InvalidRequest(
            f"cannot inject an error code into {module}: cut the connection instead, or choose one "
            f"of {', '.join(_SHAPES)}"
        )


def refuse(broker: Broker, peer: Peer, pending: Pending, code: ErrorCode) -> Buffers:
    """Return the error response to a whole request; nothing if it has acks=0."""
    body = decode(pending.api.module, pending.prefix.api_version, pending.frame).body
    note_rejected_batches(broker, peer, pending, body)
    return error_response(pending, body, code) if getattr(body, "acks", -1) else ()


def note_rejected_batches(broker: Broker, peer: Peer, pending: Pending, body: Entity) -> None:
    """Record a rejected Produce request, so that later idempotent batches cannot overtake it."""
    if pending.api.module == "produce":
        request: ProduceRequest = body
        for topic in request.topic_data:
            name = named_topic(broker.log.state, topic, "name")
            for partition in topic.partition_data:
                note_refused(broker, name, partition, peer.turn)


def error_response(pending: Pending, body: Entity, code: ErrorCode) -> Buffers:
    """Return a response with `code` for every item in the request body."""
    module, version = pending.api.module, pending.prefix.api_version
    shapes = _OFFSET_FETCH_1 if (module, version) == ("offset_fetch", 1) else _SHAPES[module]
    values: Values = {
        array.response: _items(array, body, code)
        for array in shapes
        if hasattr(body, array.request)
    }
    values = values or {**_ABSENT, "error_code": code}
    if module == "join_group":
        values["member_id"] = body.member_id
        values["protocol_name"] = None if version >= _NULL_PROTOCOL_VERSION else ""
    return response(pending.api, pending.prefix, values)


def _items(array: _Array, parent: Entity, code: ErrorCode) -> list[Values]:
    return [_item(array, item, code) for item in getattr(parent, array.request) or ()]


def _item(array: _Array, item: Entity, code: ErrorCode) -> Values:
    values = {
        target: item if source == _ITEM else getattr(item, source)
        for source, target in array.fields.items()
        if source == _ITEM or hasattr(item, source)
    }
    if array.inner is None:
        return {**_ABSENT, **values, array.code: code}
    return {**values, array.inner.response: _items(array.inner, item, code)}
