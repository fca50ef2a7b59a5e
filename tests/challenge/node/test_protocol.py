"""Tests for the Maelstrom protocol: line splitting, messages, replies and error codes."""

from random import Random
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

import tidings.errors
from tidings.challenge.node import protocol
from tidings.challenge.node.protocol import (
    CODE_OF_ERROR,
    CommitOffsets,
    ErrorCode,
    Init,
    LineSplitter,
    ListCommittedOffsets,
    Malformed,
    Message,
    OutstandingCalls,
    Poll,
    RequestHeader,
    Send,
    decode,
    encode,
    error_of,
    parse,
)
from tidings.errors import InvalidRequest, TidingsError, Unavailable

any_json = st.recursive(
    st.none()
    | st.booleans()
    | st.integers(min_value=-(10**30), max_value=10**30)
    | st.floats(allow_nan=False, allow_infinity=False)
    | st.text(),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(), inner, max_size=4),
    max_leaves=12,
)


def line(body: str) -> bytes:
    return b'{"src":"c1","dest":"n1","body":' + body.encode() + b"}"


@given(st.lists(st.binary(max_size=6).filter(lambda part: b"\n" not in part)), st.data())
def test_splitter_is_independent_of_chunk_boundaries(
    parts: list[bytes], data: st.DataObject
) -> None:
    stream = b"\n".join(parts)
    cuts = sorted(data.draw(st.lists(st.integers(0, len(stream)))))
    splitter = LineSplitter()
    lines = []
    for start, end in zip([0, *cuts], [*cuts, len(stream)], strict=True):
        lines += splitter.feed(stream[start:end])
    lines.append(splitter.finish())
    assert [part for part in lines if part] == [part.strip() for part in parts if part.strip()]


def test_splitter_drops_only_overlong_lines() -> None:
    splitter = LineSplitter(line_bytes_max=4)
    assert splitter.feed(b"ab") == []
    assert splitter.feed(b"cdefgh") == []
    assert splitter.feed(b"ij\nklmn\n12345\n") == [b"klmn"]
    assert splitter.overlong_count == 2


@given(any_json)
def test_json_message_round_trip(value: Any) -> None:
    message = decode(encode("n1", "c1", {"type": "send", "msg": value}).strip())
    assert message == Message("n1", "c1", {"type": "send", "msg": value})
    assert repr(message.body["msg"]) == repr(value)


@pytest.mark.parametrize(
    "text",
    [b"", b"{", b"[]", b"null", b"\xff", b'"src"', b'{"src":"c1","dest":"n1"}', b"[" * 100_000],
)
def test_malformed_line_gets_no_reply(text: bytes) -> None:
    with pytest.raises(Malformed) as raised:
        decode(text)
    assert raised.value.request is None


@pytest.mark.parametrize("value", ["1e400", "1" * 5_000])
def test_out_of_range_number_error_identifies_the_request(value: str) -> None:
    with pytest.raises(Malformed, match="out of range") as raised:
        decode(line(f'{{"type":"send","msg_id":7,"key":"k","msg":{value}}}'))
    assert raised.value.request == RequestHeader("c1", "n1", 7)


def test_out_of_range_number_in_reply_gets_no_reply() -> None:
    with pytest.raises(Malformed) as raised:
        decode(line('{"type":"read_ok","msg_id":7,"in_reply_to":1,"value":1e400}'))
    assert raised.value.request is None


@pytest.mark.parametrize(
    ("body", "is_request"),
    [
        ('{"type":"send","msg_id":1}', True),
        ('{"type":"send","msg_id":1,"in_reply_to":null}', True),
        ('{"msg_id":1}', True),
        ('{"type":"send"}', False),
        ('{"type":"send","msg_id":true}', False),
        ('{"type":"send","msg_id":"1"}', False),
        ('{"type":"send","msg_id":1.0}', False),
        ('{"type":"send_ok","msg_id":1,"in_reply_to":2}', False),
        ('{"type":"send_ok","msg_id":1,"in_reply_to":"2"}', False),
    ],
)
def test_request_needs_an_integer_msg_id_and_no_in_reply_to(body: str, is_request: bool) -> None:
    assert (decode(line(body)).request is not None) == is_request


@pytest.mark.parametrize(
    ("request_type", "body", "error_pattern"),
    [
        (Send, {"msg": 1}, "key"),
        (Send, {"key": "k"}, "msg"),
        (Send, {"key": 1, "msg": 1}, r"\$\.key"),
        (Poll, {}, "offsets"),
        (Poll, {"offsets": []}, "object"),
        (Poll, {"offsets": {"k": -1}}, ">= 0"),
        (Poll, {"offsets": {"k": True}}, "bool"),
        (Poll, {"offsets": {"k": 1.0}}, "float"),
        (Poll, {"offsets": {"k": 2**63}}, "<="),
        (CommitOffsets, {"offsets": {"k": "1"}}, "str"),
        (ListCommittedOffsets, {"keys": "k"}, "array"),
        (ListCommittedOffsets, {"keys": [1]}, "str"),
        (Init, {"node_id": "n1"}, "node_ids"),
    ],
)
def test_parse_error_names_the_invalid_field(
    request_type: Any, body: dict[str, Any], error_pattern: str
) -> None:
    with pytest.raises(InvalidRequest, match=error_pattern):
        parse(body, request_type)


def test_parse_accepts_unknown_fields_and_empty_maps() -> None:
    assert parse({"offsets": {}, "extra": 1}, Poll) == Poll({})
    assert parse({"key": "", "msg": None}, Send) == Send("", None)


@pytest.mark.guarantee(name="node-definite-errors")
def test_definite_errors_map_to_definite_codes() -> None:
    error_types = [
        error_type
        for error_type in vars(tidings.errors).values()
        if isinstance(error_type, type)
        and issubclass(error_type, TidingsError)
        and error_type is not TidingsError
    ]
    assert set(error_types) == set(CODE_OF_ERROR)
    for error_type in error_types:
        assert CODE_OF_ERROR[error_type].definite == error_type.definite, error_type
        assert error_of(error_type("why")) == {
            "type": "error",
            "code": CODE_OF_ERROR[error_type],
            "text": "why",
        }


def test_unknown_error_type_maps_to_crash() -> None:
    class UnknownError(TidingsError):
        pass

    assert error_of(UnknownError("?"))["code"] == ErrorCode.CRASH


def test_outstanding_call_matches_one_reply_from_its_destination() -> None:
    calls: OutstandingCalls[str] = OutstandingCalls(Random(0))
    first, second = calls.open("lin-kv", "one"), calls.open("seq-kv", "two")
    assert first != second
    assert calls.match("seq-kv", first) is None
    assert calls.match("lin-kv", first) == "one"
    assert calls.match("lin-kv", first) is None
    calls.close(second)
    assert calls.match("seq-kv", second) is None


def test_calls_over_outstanding_limit_are_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(protocol, "CALLS_OUTSTANDING_MAX", 2)
    calls: OutstandingCalls[str] = OutstandingCalls(Random(0))
    calls.open("lin-kv", "one")
    last = calls.open("lin-kv", "two")
    with pytest.raises(Unavailable):
        calls.open("lin-kv", "three")
    calls.close(last)
    calls.open("lin-kv", "three")
