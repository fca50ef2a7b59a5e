"""Compare the codec with kio's readers and writers for every supported API version."""

import dataclasses
import io
import struct
import uuid
from collections.abc import AsyncIterator
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.kafka.broker_in_memory import request_frame
from tests.support.kafka.kio_codec import entity_reader, entity_writer, kio_class
from tests.support.sweeps import sample
from tidings.errors import InvalidRequest
from tidings.kafka.apis import APIS
from tidings.protocol.wire import codec
from tidings.protocol.wire.decoding import ITEMS_MAX, Cursor, reader_of
from tidings.protocol.wire.encoding import encode, write_uvarint
from tidings.protocol.wire.paced_encoding import encode_paced
from tidings.protocol.wire.schema import (
    ENTITY_KIND,
    Entity,
    Field,
    fields_of,
    request_class,
    response_class,
)
from tidings.testing.loop import run

VERSIONS = [
    pytest.param(api.module, version, id=f"{api.module}-{version}")
    for api in APIS
    for version in range(api.lowest, api.highest + 1)
]
EXAMPLES = sample(4, sweep=8)
"""Kept small, because there are hundreds of message versions."""

_INTEGERS = {
    "int8": 8,
    "int16": 16,
    "int32": 32,
    "int64": 64,
    "timedelta_i32": 32,
    # Limited to the range that kio represents exactly.
    "timedelta_i64": 40,
    "datetime_i64": 40,
}


def values_of(entity: Entity) -> st.SearchStrategy[dict[str, Any]]:
    """Return a strategy that sets a subset of the entity's fields."""
    return st.fixed_dictionaries(
        {}, optional={f.name: values_of_field(f) for f in fields_of(entity)}
    )


def values_of_field(field: Field) -> st.SearchStrategy[Any]:
    value = values_of_kind(field)
    if field.is_array:
        value = st.lists(value, max_size=3)
    return st.none() | value if field.is_nullable and field.tag is None else value


def values_of_kind(field: Field) -> st.SearchStrategy[Any]:
    match field.kind:
        case kind if kind == ENTITY_KIND:
            return values_of(field.entity)
        case "bool":
            return st.booleans()
        case "string":
            return st.text(max_size=5)
        case "bytes" | "records":
            return st.binary(max_size=5)
        case "uuid":
            return st.uuids()
        case "error_code":
            return st.integers(-1, 100)
        case "float64":
            return st.floats(allow_nan=False)
        case "uint16":
            return st.integers(0, 2**16 - 1)
        case "datetime_i64":
            return st.integers(0, 2**40)
        case kind:
            bits = _INTEGERS[kind]
            return st.integers(-(2 ** (bits - 1)), 2 ** (bits - 1) - 1)


def kio_round_trip(entity: Entity, data: bytes) -> bytes:
    """Decode and re-encode with kio, and assert that it consumes all input."""
    value, size = entity_reader(entity)(data, 0)
    assert size == len(data)
    out = io.BytesIO()
    entity_writer(entity)(out, value)
    return out.getvalue()


@pytest.mark.extended
@pytest.mark.parametrize(("module", "version"), VERSIONS)
def test_response_encoding_matches_kio(module: str, version: int) -> None:
    entity = response_class(module, version)

    @settings(max_examples=EXAMPLES, deadline=None)
    @given(values_of(entity))
    def check(values: dict[str, Any]) -> None:
        data = encode(entity, values)
        assert kio_round_trip(entity, data) == data
        assert run(encode_paced(entity, values)) == data
        assert run(encode_paced(entity, with_generators(entity, values))) == data

    check()


def with_generators(entity: Entity, values: dict[str, Any]) -> dict[str, Any]:
    """Replace arrays of structs with async generators that pre-encode every second item."""
    result = dict(values)
    for field in fields_of(entity):
        items = values.get(field.name)
        if field.is_array and field.entity is not None and field.tag is None and items is not None:
            result[field.name] = lazy_items(field.entity, items)
    return result


async def lazy_items(entity: Entity, items: list[Any]) -> AsyncIterator[Any]:
    for number, item in enumerate(items):
        yield encode(entity, item) if number % 2 else with_generators(entity, item)


def is_same(ours: Any, theirs: Any) -> bool:
    """Whether our decoded object equals kio's."""
    if dataclasses.is_dataclass(theirs):
        names = [field.name for field in dataclasses.fields(theirs)]
        return sorted(ours.__struct_fields__) == sorted(names) and all(
            is_same(getattr(ours, name), getattr(theirs, name)) for name in names
        )
    if isinstance(theirs, tuple):
        return len(ours) == len(theirs) and all(map(is_same, ours, theirs))
    return bool(ours == theirs)


@pytest.mark.extended
@pytest.mark.parametrize(("module", "version"), VERSIONS)
def test_request_decoding_matches_kio(module: str, version: int) -> None:
    entity = request_class(module, version)

    @settings(max_examples=EXAMPLES, deadline=None)
    @given(values_of(entity))
    def check(values: dict[str, Any]) -> None:
        data = encode(entity, values)
        theirs, _ = entity_reader(entity)(data, 0)
        cursor = Cursor(memoryview(data))
        ours = reader_of(entity)(cursor)
        assert cursor.position == len(data)
        assert is_same(ours, theirs), (ours, theirs)

    check()


# Unknown tagged fields ----------------------------------------------------------------------------


def tagged(*fields: tuple[int, bytes]) -> bytes:
    """Return an encoded section of tagged fields."""
    out = bytearray()
    write_uvarint(out, len(fields))
    for tag, content in fields:
        write_uvarint(out, tag)
        write_uvarint(out, len(content))
        out += content
    return bytes(out)


# ApiVersions v3 as sent by librdkafka 2.x, with empty tagged field sections.
API_VERSIONS_REQUEST = bytes.fromhex(
    "001200030000000100077264 6b61666b61000b6c696272646b61666b6107322e31352e3000"
)


def test_decode_librdkafka_api_versions_request() -> None:
    request = codec.decode("api_versions", 3, API_VERSIONS_REQUEST)
    assert request.client_id == "rdkafka"
    assert request.body.client_software_name == "librdkafka"
    assert request.body.client_software_version == "2.15.0"


@pytest.mark.parametrize("fields", [[(0, b"")], [(5, b"abc"), (300, bytes(200))]])
def test_decode_skips_unknown_tags_in_header_and_body(
    fields: list[tuple[int, bytes]],
) -> None:
    head, rest = API_VERSIONS_REQUEST[:17], API_VERSIONS_REQUEST[18:-1]
    request = codec.decode("api_versions", 3, head + tagged(*fields) + rest + tagged(*fields))
    assert request == codec.decode("api_versions", 3, API_VERSIONS_REQUEST)


def test_decode_skips_unknown_tags_in_nested_structs() -> None:
    """The first topic and the request have unknown tags; the second topic has none."""
    topic_id = uuid.UUID(int=3)
    topics = (
        b"\x03"
        + (topic_id.bytes + b"\x02a" + tagged((0, b"xyz"), (7, b"")))
        + (bytes(16) + b"\x02b" + tagged())
    )
    frame = request_frame("metadata", 12, {"topics": []})
    body = codec.decode("metadata", 12, frame[:-4] + topics + b"\x01\x00" + tagged((1, b"q"))).body
    assert [(t.topic_id, t.name) for t in body.topics] == [(topic_id, "a"), (None, "b")]
    assert (body.allow_auto_topic_creation, body.include_topic_authorized_operations) == (
        True,
        False,
    )


def test_decode_keeps_known_tags_next_to_unknown_tags() -> None:
    feature = b"\x02" + b"\x02f\x00\x01\x00\x02" + tagged((9, b"new"))
    epoch = (5).to_bytes(8, "big")
    data = bytes(2) + b"\x01" + bytes(4) + tagged((0, feature), (1, epoch), (99, b"zz"))
    response = reader_of(response_class("api_versions", 3))(Cursor(data))
    (decoded_feature,) = response.supported_features
    assert (decoded_feature.name, decoded_feature.min_version, decoded_feature.max_version) == (
        "f",
        1,
        2,
    )
    assert response.finalized_features_epoch == 5
    assert response.finalized_features == ()


# Invalid requests ---------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "frame",
    [
        pytest.param(b"", id="empty"),
        pytest.param(API_VERSIONS_REQUEST[:8], id="no client id"),
        pytest.param(API_VERSIONS_REQUEST[:12], id="half a client id"),
        pytest.param(API_VERSIONS_REQUEST[:17], id="no tags"),
        pytest.param(API_VERSIONS_REQUEST[:17] + b"\xff" * 6, id="unterminated varint"),
        pytest.param(API_VERSIONS_REQUEST[:17] + b"\x01\x05\xff\x7fab", id="header tag too long"),
        pytest.param(API_VERSIONS_REQUEST[:17] + b"\x7f\x00", id="too many tags"),
        pytest.param(API_VERSIONS_REQUEST[:-1], id="no body tags"),
        pytest.param(API_VERSIONS_REQUEST[:-1] + b"\x01\x63\x7fab", id="body tag too long"),
        pytest.param(API_VERSIONS_REQUEST[:20], id="half a body"),
        pytest.param(b"\0\x12\0\x03\0\0\0\1\0\1\xff\0\1\1\0", id="client id not in UTF-8"),
    ],
)
def test_decode_rejects_malformed_frame(frame: bytes) -> None:
    with pytest.raises(InvalidRequest):
        codec.decode("api_versions", 3, frame)


@given(st.binary(max_size=200))
def test_decode_raises_only_invalid_request_on_arbitrary_bytes(data: bytes) -> None:
    for version in (1, 12):
        try:
            codec.decode("metadata", version, API_VERSIONS_REQUEST[:18] + data)
        except InvalidRequest:
            continue


@pytest.mark.parametrize("count", [2**31 - 1, 100_001, -2])
@pytest.mark.parametrize("version", [1, 12])
def test_decode_rejects_impossible_array_length_before_reading_items(
    version: int, count: int
) -> None:
    """Some of these lengths make kio's own reader run out of memory."""
    frame = request_frame("metadata", version, {"topics": []})
    if version == 1:
        frame = frame[:-4] + struct.pack(">i", count)
    else:
        number = bytearray()
        write_uvarint(number, (count + 1) % 2**35)
        frame = frame[:-4] + number
    with pytest.raises(InvalidRequest, match="does not fit"):
        codec.decode("metadata", version, frame + bytes(100_000))


def test_decode_rejects_request_with_too_many_items() -> None:
    frame = request_frame("metadata", 1, {"topics": []})[:-4]
    too_many = ITEMS_MAX + 1
    with pytest.raises(InvalidRequest, match="items in one request"):
        codec.decode("metadata", 1, frame + struct.pack(">i", too_many) + bytes(2 * too_many))


def test_encode_rejects_none_for_non_nullable_field() -> None:
    with pytest.raises(ValueError, match="name cannot be None in this version"):
        codec.encode_response("metadata", 5, {"topics": [{"name": None}]})
    with pytest.raises(ValueError, match="brokers cannot be None"):
        codec.encode_response("metadata", 5, {"brokers": None})


def test_encode_omits_fields_absent_from_version() -> None:
    assert codec.encode_response("metadata", 0, {"cluster_id": "c"}) == bytes(8)


def test_decoded_request_has_only_the_fields_of_its_version() -> None:
    request = codec.decode("metadata", 1, request_frame("metadata", 1, {"topics": None})).body
    assert not hasattr(request, "allow_auto_topic_creation")
    assert request.topics is None


def test_loading_a_message_leaves_kio_classes_intact():
    copy = request_class("heartbeat", 4)
    original = kio_class(copy)
    assert original is not copy
    values = {"group_id": "a", "generation_id": 1, "member_id": "b"}
    assert original(**values) == original(**values)
    assert "group_id='a'" in repr(original(**values))
