"""The validation of records, in its compiled and its interpreted form."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.batch_builders import VALID_RECORDS, SampleRecord, record_bytes, varint
from tests.support.forms import agreed, forms_of
from tidings.errors import InvalidRequest
from tidings.protocol.batches import walk
from tidings.protocol.batches.walk import (
    FAULTS_MAX,
    NO_LIMITS,
    TIMESTAMP_MS_MAX,
    TIMESTAMP_MS_MIN,
    WalkLimits,
)

WALKS = {name: form.walk_records for name, form in forms_of(walk).items()}

each_walk = pytest.mark.parametrize("walk_records", WALKS.values(), ids=WALKS.keys())

EDGES = [
    sign * 2**bits + step for sign in (1, -1) for bits in (6, 13, 31, 62, 63) for step in (-1, 0)
]
EDGES = [0, 1, -1, *(edge for edge in EDGES if TIMESTAMP_MS_MIN <= edge <= TIMESTAMP_MS_MAX)]

times = st.integers(TIMESTAMP_MS_MIN, TIMESTAMP_MS_MAX) | st.integers(-2, 2)
limits = st.tuples(times, times, st.booleans())


def record(*fields: bytes) -> bytes:
    """Return a length-prefixed record with the given fields after the attributes byte."""
    body = b"\0" + b"".join(fields)
    return varint(len(body)) + body


ZERO, NULL, HUGE = varint(0), varint(-1), varint(2**31 - 1)
ZERO_DELTAS = ZERO + ZERO

MALFORMED = {
    "no record": b"",
    "unterminated length": b"\x80",
    "six-byte length": b"\x80" * 5 + b"\x01",
    "33-bit length": b"\x80" * 4 + b"\x10",
    "zero length": ZERO,
    "negative length": varint(-5) + bytes(20),
    "length past end": varint(100) + bytes(20),
    "attributes only": record(),
    "eleven-byte timestamp": record(b"\x80" * 10 + b"\x01", ZERO, NULL, NULL, ZERO),
    "65-bit timestamp": record(b"\x80" * 9 + b"\x02", ZERO, NULL, NULL, ZERO),
    "key too long": record(ZERO_DELTAS, varint(9), b"k", NULL, ZERO),
    "value too long": record(ZERO_DELTAS, NULL, HUGE, ZERO),
    "missing header count": record(ZERO_DELTAS, NULL, NULL),
    "negative header count": record(ZERO_DELTAS, NULL, NULL, varint(-27)),
    "header count without headers": record(ZERO_DELTAS, NULL, NULL, HUGE),
    "null header key": record(ZERO_DELTAS, NULL, NULL, varint(1), NULL, NULL),
    "header key too long": record(ZERO_DELTAS, NULL, NULL, varint(1), HUGE, NULL),
    "header value too long": record(ZERO_DELTAS, NULL, NULL, varint(1), ZERO, HUGE),
    "negative key length": record(ZERO_DELTAS, varint(-2), NULL, ZERO),
    "negative value length": record(ZERO_DELTAS, NULL, varint(-2), ZERO),
    "negative header value length": record(ZERO_DELTAS, NULL, NULL, varint(1), ZERO, varint(-2)),
    "bytes after the headers": record(ZERO_DELTAS, NULL, NULL, ZERO, b"zz"),
}


@each_walk
@pytest.mark.parametrize("data", MALFORMED.values(), ids=MALFORMED.keys())
def test_malformed_record_ends_the_walk(walk_records, data: bytes) -> None:
    good = record_bytes(0, 0, SampleRecord(0))
    result = walk_records(good + data + good, 0, 3, 0, NO_LIMITS)
    assert result[2] is not None
    # Some malformed records consume part of the next one.
    assert result[2][-1][0] in {1, 2}
    assert walk_records(data, 0, 1, 0, NO_LIMITS)[2] == [(0, 0)]
    with pytest.raises(InvalidRequest):
        agreed(walk, lambda form: form.RecordCursor(data).advance())


@each_walk
def test_timestamp_overflow_is_malformed(walk_records) -> None:
    data = record(varint(1), ZERO, NULL, NULL, ZERO)
    assert walk_records(data, 0, 1, TIMESTAMP_MS_MAX - 1, NO_LIMITS)[2] is None
    assert walk_records(data, 0, 1, TIMESTAMP_MS_MAX, NO_LIMITS)[2] == [(0, 0)]


@each_walk
def test_walk_reports_bytes_after_the_last_record(walk_records) -> None:
    good = record_bytes(0, 0, SampleRecord(0))
    assert walk_records(good + b"zz", 0, 1, 0, NO_LIMITS)[2] == [(1, len(good))]
    assert walk_records(good + good, 0, 1, 0, NO_LIMITS)[2] == [(1, len(good))]


@each_walk
def test_walk_reports_max_timestamp_offset_order_and_limit_violations(walk_records) -> None:
    records = [
        SampleRecord(50, key=b"k"),
        SampleRecord(-1),
        SampleRecord(70),
        SampleRecord(-9, key=b""),
    ]
    parts = [record_bytes(index, 50, source_record) for index, source_record in enumerate(records)]
    data, starts = b"..." + b"".join(parts), [3 + len(b"".join(parts[:n])) for n in range(4)]

    def faults(*limits: int) -> list[int] | None:
        result = walk_records(data, 3, 4, 50, limits)
        assert result[:2] == (70, True)
        assert all(position == starts[index] for index, position in result[2] or ())
        return result[2] and [index for index, _ in result[2]]

    assert faults(-9, 70, False) is None
    assert faults(-8, 70, False) == [3]
    assert faults(-9, 69, False) == [2]
    assert faults(-9, 70, True) == [1, 2]
    swapped = record_bytes(1, 0, SampleRecord(-5)) + record_bytes(0, 0, SampleRecord(-6))
    assert walk_records(swapped, 0, 2, 0, NO_LIMITS) == (-1, False, None)


@each_walk
def test_walk_stops_at_the_error_limit(walk_records) -> None:
    data = b"".join(record_bytes(index, 0, SampleRecord(0)) for index in range(FAULTS_MAX + 5))
    result = walk_records(data, 0, FAULTS_MAX + 5, 0, (0, 0, True))
    assert result[2] is not None
    assert len(result[2]) == FAULTS_MAX


@given(st.binary(max_size=60), st.integers(0, 5), times, limits)
def test_both_forms_agree_on_arbitrary_bytes(
    data: bytes, count: int, base_ms: int, limits: WalkLimits
) -> None:
    results = {each(data, 0, count, base_ms, limits).__repr__() for each in WALKS.values()}
    assert len(results) == 1


@given(VALID_RECORDS, st.data(), limits)
def test_both_forms_agree_on_corrupt_records(
    originals: list[SampleRecord], data: st.DataObject, limits: WalkLimits
) -> None:
    intact = b"".join(
        record_bytes(index, 0, source_record) for index, source_record in enumerate(originals)
    )
    changed = bytearray(intact)
    changed[data.draw(st.integers(0, len(intact) - 1))] = data.draw(st.integers(0, 255))
    for records in (intact, bytes(changed), memoryview(changed)):
        results = [each(records, 0, len(originals), 0, limits) for each in WALKS.values()]
        assert results[0] == results[-1]
    assert walk.walk_records(intact, 0, len(originals), 0, NO_LIMITS)[2] is None


def read_deltas(form, data, base_ms):
    cursor = form.RecordCursor(data, 0, base_ms)
    cursor.advance()
    return cursor.timestamp_ms, cursor.offset_delta


@pytest.mark.parametrize("delta", EDGES)
def test_offset_delta_must_fit_in_32_bits(delta):
    data = record(ZERO, varint(delta), NULL, NULL, ZERO)
    if -(2**31) <= delta < 2**31:
        assert agreed(walk, lambda form: read_deltas(form, data, 0)) == (0, delta)
    else:
        with pytest.raises(InvalidRequest, match="more than 32 bits"):
            agreed(walk, lambda form: read_deltas(form, data, 0))


@pytest.mark.parametrize("base_ms", EDGES)
def test_timestamps_are_exact_or_refused(base_ms):
    for delta_ms in EDGES:
        data, time_ms = record(varint(delta_ms), ZERO, NULL, NULL, ZERO), base_ms + delta_ms
        if TIMESTAMP_MS_MIN <= time_ms <= TIMESTAMP_MS_MAX:
            assert (
                agreed(walk, lambda form, data=data: read_deltas(form, data, base_ms))[0] == time_ms
            )
        else:
            with pytest.raises(InvalidRequest, match=f"its timestamp {time_ms} does not fit"):
                agreed(walk, lambda form, data=data: read_deltas(form, data, base_ms))


@pytest.mark.parametrize("delta", EDGES)
def test_rewritten_record_has_the_new_deltas(delta):
    def rewrite(form):
        cursor = form.RecordCursor(record(varint(5), ZERO, NULL, varint(1), b"v", ZERO))
        cursor.advance()
        return cursor.rewritten(delta, 70)

    assert agreed(walk, rewrite) == record(varint(delta), varint(70), NULL, varint(1), b"v", ZERO)


@pytest.mark.parametrize("form", forms_of(walk).values(), ids=forms_of(walk))
@pytest.mark.parametrize("are_headers", [False, True])
def test_long_walk_lets_other_threads_run(form, are_headers, monkeypatch):
    pauses = []
    monkeypatch.setattr(form, "sleep", pauses.append)
    if are_headers:
        data, count = record(ZERO_DELTAS, NULL, NULL, varint(60_000), (ZERO + NULL) * 60_000), 1
    else:
        data, count = record(ZERO_DELTAS, NULL, NULL, ZERO) * 60_000, 60_000
    assert form.walk_records(data, 0, count, 0, NO_LIMITS)[2] is None
    assert pauses == [0]
