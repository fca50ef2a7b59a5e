"""Encoding and decoding of etcd's messages, without a server."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tidings.errors import Corrupt
from tidings.stores.etcd.messages import (
    Fields,
    KeyValue,
    RangeResponse,
    TxnResponse,
    WatchResponse,
    _bytes,
    _number,
    is_below,
    range_request,
    transaction,
)

NUMBERS = st.integers(0, 2**64 - 1)


@given(st.dictionaries(st.integers(1, 100), NUMBERS))
def test_integer_fields_round_trip(numbers: dict[int, int]) -> None:
    fields = Fields(b"".join(_number(field, value) for field, value in numbers.items()))
    assert {field: fields.number(field) for field in numbers} == numbers
    assert fields.number(101) == 0


@given(st.lists(st.binary(max_size=300)))
def test_repeated_bytes_fields_round_trip_in_order(values: list[bytes]) -> None:
    fields = Fields(b"".join(_bytes(7, value) for value in values))
    assert fields.all(7) == values
    assert fields.one(7) == (values[-1] if values else b"")


@given(st.binary(max_size=100))
def test_arbitrary_response_is_parsed_or_rejected(data: bytes) -> None:
    for kind in (TxnResponse, RangeResponse, KeyValue, WatchResponse):
        try:
            kind.decode(data)
        except Corrupt:
            continue


def test_request_encoding_matches_etcd_protobuf() -> None:
    assert range_request(b"a", b"b", count_max=300) == b"\x0a\x01a\x12\x01b\x18\xac\x02"
    condition = is_below(b"k", b"v")
    assert condition == b"\x08\x02\x10\x03\x1a\x01k\x3a\x01v"
    assert transaction([condition], [], []) == b"\x0a\x0a" + condition


@pytest.mark.parametrize("cut", [b"\x0a", b"\x0a\x05abc", b"\x80", b"\x08"])
def test_truncated_response_is_detected(cut: bytes) -> None:
    with pytest.raises(Corrupt):
        Fields(cut)


def test_fixed32_and_fixed64_fields_are_skipped() -> None:
    fields = Fields(b"\x09" + bytes(8) + b"\x15" + bytes(4) + _number(3, 9))
    assert fields.number(3) == 9
