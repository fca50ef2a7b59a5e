"""Decoding a produce request in slices gives the same result as decoding it at once."""

import json
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tidings.services.rest_proxy import produce_body
from tidings.services.rest_proxy.messages import Failure, decode_body
from tidings.services.rest_proxy.produce_body import (
    RECORDS_MAX,
    SLICE_BYTES,
    NewRecords,
    decode_records,
    estimate_records,
)

TEXTS = st.text('{}[],"\\ü ', max_size=5)
VALUES = st.recursive(
    st.none() | st.integers(0, 9) | TEXTS,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(TEXTS, inner, max_size=3),
    max_leaves=5,
)
RECORDS = st.lists(st.fixed_dictionaries({}, optional={"key": VALUES, "value": VALUES}), max_size=6)


def outcome(decode, body):
    try:
        return decode(body)
    except Failure as failure:
        return failure.code


@given(RECORDS, TEXTS, st.sampled_from([None, 1]), st.integers(0, 200))
def test_sliced_decoding_matches_whole_decoding_for_valid_and_damaged_bodies(
    records, schema, indent, deleted_index
):
    request = {"key_schema": schema, "records": records, "value_schema": schema}
    complete = json.dumps(request, indent=indent).encode()
    for body in (complete, complete[:deleted_index] + complete[deleted_index + 1 :]):
        with patch.object(produce_body, "SLICE_BYTES", 1):
            sliced = outcome(decode_records, body)
        assert sliced == outcome(lambda body: decode_body(body, NewRecords), body)


def test_decoder_input_is_bounded_by_slice_size() -> None:
    body = json.dumps({"records": [{"value": [{"key": "},{"}] * 3}] * 40_000}).encode()
    with patch.object(produce_body, "decode_body", wraps=decode_body) as decoder:
        assert len(decode_records(body).records) == 40_000
    assert max(len(call.args[0]) for call in decoder.call_args_list) < SLICE_BYTES + 100


@pytest.mark.parametrize(
    ("tail", "message"),
    [
        (b'{"valeu":1}]}', r"`valeu` - at `\$.records\[80000\]`"),
        (b'{"value":}]}', r"after `\$.records\[[0-9]+\]`"),
        (b'{}],"records":[{}]}', "only `records` can be a list"),
    ],
)
def test_error_in_later_slice_reports_absolute_record_index(tail, message) -> None:
    with pytest.raises(Failure, match=message):
        decode_records(b'{"records":[' + b'{"value":1},' * 80_000 + tail)


@pytest.mark.parametrize("piece", ["x", '"},{', "\\"])
def test_strings_longer_than_slice_decode_correctly(piece) -> None:
    body = json.dumps({"records": [{"value": piece * SLICE_BYTES}] * 3}).encode()
    with patch.object(produce_body, "decode_body", wraps=decode_body) as decoder:
        assert decode_records(body) == decode_body(body, NewRecords)
    assert decoder.call_count == 3


def empty_records(count: int) -> bytes:
    return b'{"records":[%b]}' % b",".join([b"{}"] * count)


@pytest.mark.parametrize("count", [RECORDS_MAX + 1, 5_000_000])
def test_too_many_records_are_refused_before_the_rest_is_decoded(count: int) -> None:
    with (
        patch.object(produce_body, "decode_body", wraps=decode_body) as decoder,
        pytest.raises(Failure, match="too many records") as failure,
    ):
        decode_records(empty_records(count))
    assert failure.value.status == 413
    assert sum(len(call.args[0]) for call in decoder.call_args_list) < 3 * RECORDS_MAX + 70_000


@pytest.mark.parametrize("count", [1, 30_000, RECORDS_MAX])
def test_estimate_covers_all_accepted_records(count: int) -> None:
    body = empty_records(count)
    assert len(decode_records(body).records) == count <= estimate_records(body) <= RECORDS_MAX
