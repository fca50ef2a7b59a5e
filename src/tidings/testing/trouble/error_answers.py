"""Builds responses that contain only an error code.

A response repeats the items of its request: `_SHAPES` has the lists of the response, those of the
request, and their common fields. The innermost items contain the code.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

from kio.schema.errors import ErrorCode

from tidings.errors import InvalidRequest
from tidings.kafka.broker import Broker
from tidings.kafka.handlers.produce import PASSING, note_refused
from tidings.kafka.partitions import named_topic
from tidings.kafka.server.request_handler import Pending, response
from tidings.protocol.wire.codec import Buffers, decode
from tidings.protocol.wire.schema import Entity

Values = dict[str, Any]

_WHOLE = ""
"""For a field of the request's item: the item itself, which is a string."""


class _Items(NamedTuple):
    """A list in a response, and the list in the request of which it repeats each item."""

    response: str
    request: str
    fields: Mapping[str, str]
    """Fields of the request's items, and their names in the response."""
    inner: "_Items | None" = None
    code: str = "error_code"
    """The name of the field with the code, in the innermost items."""


def _same(*names: str) -> dict[str, str]:
    return {name: name for name in names}


_BY_PARTITION = (
    _Items(
        "topics",
        "topics",
        _same("name", "topic_id"),
        _Items("partitions", "partitions", _same("partition_index")),
    ),
)

_SHAPES: dict[str, tuple[_Items, ...]] = {
    "produce": (
        _Items(
            "responses",
            "topic_data",
            _same("name", "topic_id"),
            _Items("partition_responses", "partition_data", _same("index")),
        ),
    ),
    "fetch": (
        _Items(
            "responses",
            "topics",
            _same("topic", "topic_id"),
            _Items("partitions", "partitions", {"partition": "partition_index"}),
        ),
    ),
    "list_offsets": _BY_PARTITION,
    "offset_commit": _BY_PARTITION,
    "offset_fetch": (_Items("groups", "groups", _same("group_id")),),
    "find_coordinator": (_Items("coordinators", "coordinator_keys", {_WHOLE: "key"}),),
    "join_group": (),
    "sync_group": (),
    "heartbeat": (),
    "leave_group": (),
    "init_producer_id": (),
    "add_partitions_to_txn": (
        _Items(
            "results_by_topic_v3_and_below",
            "v3_and_below_topics",
            _same("name"),
            _Items(
                "results_by_partition",
                "partitions",
                {_WHOLE: "partition_index"},
                code="partition_error_code",
            ),
        ),
    ),
    "add_offsets_to_txn": (),
    "txn_offset_commit": _BY_PARTITION,
    "end_txn": (),
    "create_topics": (_Items("topics", "topics", _same("name")),),
    "delete_topics": (
        _Items("responses", "topics", _same("name", "topic_id")),
        _Items("responses", "topic_names", {_WHOLE: "name"}),
    ),
}
"""The APIs with such responses; for others a test can cut the connection."""


def check_answerable(module: str) -> None:
    """Raise InvalidRequest for an API without such responses."""
    if module not in _SHAPES:
        raise InvalidRequest(
            f"{module} cannot be answered with an error here; cut the connection, or choose one of "
            f"{', '.join(_SHAPES)}"
        )


def refuse(broker: Broker, pending: Pending, code: ErrorCode) -> Buffers:
    """Return the whole response to a request that is answered with this code."""
    api, prefix, frame = pending.api, pending.prefix, pending.frame
    request = decode(api.module, prefix.api_version, frame).body
    if api.module == "produce":
        if code in PASSING:
            for topic in request.topic_data:
                known = named_topic(broker.log.state, topic, "name")
                for data in topic.partition_data:
                    note_refused(broker, known, data)
        if request.acks == 0:
            return ()
    return response(api, prefix, error_answer(api.module, request, code))


def error_answer(module: str, request: Entity, code: ErrorCode) -> Values:
    """Return the body of a response with this code for every item of the request."""
    answer: Values = {}
    for items in _SHAPES[module]:
        if hasattr(request, items.request):
            answer[items.response] = _repeated(items, request, code)
    # In versions without such a list, the code is at the top.
    return answer or {"error_code": code}


def _repeated(items: _Items, owner: Entity, code: ErrorCode) -> list[Values]:
    return [_item(items, one, code) for one in getattr(owner, items.request) or ()]


def _item(items: _Items, asked: Entity, code: ErrorCode) -> Values:
    answer = {
        there: asked if here == _WHOLE else getattr(asked, here)
        for here, there in items.fields.items()
        if here == _WHOLE or hasattr(asked, here)
    }
    if items.inner is None:
        return {**answer, items.code: code}
    return {**answer, items.inner.response: _repeated(items.inner, asked, code)}
