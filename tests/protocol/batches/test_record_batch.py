import pytest
from crc32c import crc32c
from hypothesis import given
from hypothesis import strategies as st
from kio.schema.errors import ErrorCode

from tests.support.batch_builders import (
    FIRST_MS,
    SampleRecord,
    batch_of,
    with_changed_byte,
    with_log_append_time,
)
from tests.support.kafka.produce_requests import usual_append
from tidings.core.entry import ProducerStamp
from tidings.protocol.batches.record_batch import (
    HEADER_BYTES,
    RECORD_BYTES_MIN,
    BatchHeader,
    Compression,
    Refusal,
    check,
    read_header,
    stamped,
)
from tidings.topics.append_rules import AppendRules
from tidings.types import Offset

NO_SIZE_LIMIT = 1_000_000
GZIP, LZ4, ZSTD = Compression.GZIP, Compression.LZ4, Compression.ZSTD


def check_batch(
    data: bytes | None, produce_version: int = 9, size_bytes_max: int = NO_SIZE_LIMIT
) -> BatchHeader | Refusal:
    return check(data, produce_version=produce_version, size_bytes_max=size_bytes_max)


def error_code_of(data: bytes | None, **limits: int) -> ErrorCode:
    outcome = check_batch(data, **limits)
    return outcome.error_code if isinstance(outcome, Refusal) else ErrorCode.none


def test_check_returns_header_of_valid_batch() -> None:
    data = batch_of([SampleRecord(FIRST_MS + 5), SampleRecord(FIRST_MS)], producer=(7, 1, 40))
    header = check_batch(data)
    assert isinstance(header, BatchHeader)
    assert header.record_count == 2
    assert header.last_offset_delta == 1
    assert header.base_timestamp_ms == FIRST_MS + 5
    assert header.max_timestamp_ms == FIRST_MS + 5
    assert (header.producer_id, header.producer_epoch, header.base_sequence) == (7, 1, 40)
    assert header.is_idempotent
    assert header.length_bytes == len(data) - 12


def test_batch_without_a_producer_id_needs_no_sequence() -> None:
    header = check_batch(batch_of(producer=(-1, -1, -1)))
    assert isinstance(header, BatchHeader)
    assert not header.is_idempotent


@pytest.mark.parametrize("code", list(Compression))
def test_check_accepts_every_compression_codec(code: Compression) -> None:
    header = check_batch(batch_of([SampleRecord()] * 10, attributes=code))
    assert isinstance(header, BatchHeader)
    assert header.compression_code == code


VALID_BATCH = batch_of()
INVALID_BATCHES = {
    "null": (None, ErrorCode.invalid_record),
    "empty": (b"", ErrorCode.invalid_record),
    "half a header": (VALID_BATCH[:16], ErrorCode.invalid_record),
    "truncated": (VALID_BATCH[:-1], ErrorCode.invalid_record),
    "magic 0": (batch_of(magic=0), ErrorCode.invalid_record),
    "magic 1": (batch_of(magic=1), ErrorCode.invalid_record),
    "magic 3": (batch_of(magic=3), ErrorCode.corrupt_message),
    "length negative": (with_changed_byte(VALID_BATCH, 8, 0x80), ErrorCode.corrupt_message),
    "length too small": (
        b"\0" * 8 + b"\0\0\0\x0d\0\0\0\0\x02" + VALID_BATCH,
        ErrorCode.corrupt_message,
    ),
    "length shorter than header": (
        b"\0" * 8 + b"\0\0\0\x20\0\0\0\0\x02" + VALID_BATCH,
        ErrorCode.corrupt_message,
    ),
    "two batches": (VALID_BATCH + VALID_BATCH, ErrorCode.invalid_record),
    "trailing byte": (VALID_BATCH + b"\0", ErrorCode.invalid_record),
    "base offset": (batch_of(base_offset=1), ErrorCode.invalid_record),
    "compression 5": (batch_of(attributes=5), ErrorCode.unsupported_compression_type),
    "control": (batch_of(attributes=0x20), ErrorCode.invalid_record),
    "transactional without a producer": (batch_of(attributes=0x10), ErrorCode.invalid_record),
    "no records": (batch_of([]), ErrorCode.invalid_record),
    "count zero": (batch_of(record_count=0, last_offset_delta=-1), ErrorCode.invalid_record),
    "count negative": (batch_of(record_count=-5, last_offset_delta=-6), ErrorCode.invalid_record),
    "count too high": (batch_of(record_count=2), ErrorCode.invalid_record),
    "count exceeds payload": (
        batch_of(record_count=3, last_offset_delta=2),
        ErrorCode.invalid_record,
    ),
    "last offset too high": (batch_of(last_offset_delta=1), ErrorCode.invalid_record),
    "no sequence": (batch_of(producer=(1, 0, -1)), ErrorCode.invalid_record),
    "no epoch": (batch_of(producer=(1, -1, 0)), ErrorCode.invalid_record),
}


@pytest.mark.parametrize(("data", "code"), INVALID_BATCHES.values(), ids=INVALID_BATCHES.keys())
def test_check_rejects_an_invalid_batch(data: bytes | None, code: ErrorCode) -> None:
    assert error_code_of(data) == code


def test_check_rejects_zstd_before_produce_v7() -> None:
    data = batch_of(attributes=ZSTD)
    assert error_code_of(data, produce_version=6) == ErrorCode.unsupported_compression_type
    assert error_code_of(data, produce_version=7) == ErrorCode.none


def test_size_limit_applies_to_whole_batch() -> None:
    assert error_code_of(VALID_BATCH, size_bytes_max=len(VALID_BATCH)) == ErrorCode.none
    assert (
        error_code_of(VALID_BATCH, size_bytes_max=len(VALID_BATCH) - 1)
        == ErrorCode.message_too_large
    )


def test_check_skips_minimum_record_size_for_compressed_batch() -> None:
    data = batch_of([SampleRecord()] * 1000, attributes=GZIP)
    assert len(data) < 1000 * RECORD_BYTES_MIN
    assert error_code_of(data) == ErrorCode.none


@pytest.mark.extended
@given(st.integers(21, len(VALID_BATCH) - 1), st.integers(1, 255))
def test_check_rejects_any_change_to_bytes_covered_by_crc(position: int, change: int) -> None:
    assert error_code_of(with_changed_byte(VALID_BATCH, position, change)) != ErrorCode.none


@given(st.binary(max_size=200))
def test_check_rejects_arbitrary_bytes(data: bytes) -> None:
    assert isinstance(check_batch(data), Refusal)


@given(st.integers(0, len(VALID_BATCH)), st.binary(max_size=80))
def test_check_rejects_a_truncated_and_padded_batch(cut: int, padding: bytes) -> None:
    data = VALID_BATCH[:cut] + padding
    assert data == VALID_BATCH or isinstance(check_batch(data), Refusal)


def read_plain(data: bytes):
    """Return the fields that a round of Produce requests takes from a batch's header, or None."""
    append = usual_append(data, AppendRules(after_max_ms=2**63 - 1), FIRST_MS)
    return append and (append.record_count, append.max_timestamp_ms, append.producer)


def expected_plain(data: bytes):
    """Return the expected result of `read_plain`, derived from `check`."""
    header = check_batch(data)
    if isinstance(header, Refusal):
        return None
    stamp = ProducerStamp(header.producer_id, header.producer_epoch, header.base_sequence)
    return (
        header.record_count,
        header.max_timestamp_ms,
        stamp if header.is_idempotent else None,
    )


PLAIN_BATCHES = {
    "plain": VALID_BATCH,
    "two records": batch_of([SampleRecord(FIRST_MS + 5), SampleRecord(FIRST_MS)]),
    "idempotent": batch_of(producer=(7, 1, 40)),
    "idempotent from the start": batch_of(producer=(0, 0, 0)),
    "no producer, no sequence": batch_of(producer=(-1, -1, -1)),
    "many, compressed": batch_of([SampleRecord()] * 1000, attributes=GZIP),
    "zstd": batch_of(attributes=ZSTD),
}


@pytest.mark.parametrize("data", PLAIN_BATCHES.values(), ids=PLAIN_BATCHES.keys())
def test_read_plain_matches_check_on_valid_batches(data: bytes) -> None:
    assert read_plain(data) == expected_plain(data) is not None


@pytest.mark.parametrize("data", [data for data, _ in INVALID_BATCHES.values() if data], ids=repr)
def test_read_plain_returns_none_for_invalid_batch(data: bytes) -> None:
    assert read_plain(data) is None


@given(st.integers(0, len(VALID_BATCH) - 1), st.integers(1, 255), st.integers(0, 20))
def test_read_plain_never_accepts_a_batch_that_check_rejects(
    position: int, change: int, cut: int
) -> None:
    data = with_changed_byte(batch_of(producer=(7, 1, 40)), position, change)
    for changed in (data, data[: len(data) - cut], with_valid_crc(data)):
        result = read_plain(changed)
        assert result is None or result == expected_plain(changed)


def with_valid_crc(data: bytes) -> bytes:
    """Return a batch with a corrected CRC."""
    return data[:17] + crc32c(data[21:]).to_bytes(4, "big") + data[21:]


batches = st.builds(
    batch_of,
    st.lists(
        st.builds(SampleRecord, st.integers(0, 2**40), st.none() | st.binary(max_size=30)),
        min_size=1,
        max_size=20,
    ),
    attributes=st.sampled_from(Compression),
    producer=st.just((-1, -1, -1)) | st.tuples(*[st.integers(0, 2**15 - 1)] * 3),
)


@given(batches, st.integers(0, 2**63 - 1))
def test_stamping_changes_only_base_offset_and_leader_epoch(data: bytes, offset: int) -> None:
    before, header = read_header(data), read_header(b"".join(stamped(data, Offset(offset))))
    assert header == before._replace(base_offset=offset, leader_epoch=0)
    assert b"".join(stamped(data, Offset(offset)))[16:] == data[16:]


def test_stamping_does_not_copy_the_batch() -> None:
    _, rest = stamped(VALID_BATCH, Offset(5))
    assert rest.obj is VALID_BATCH


@given(batches, st.integers(0, 2**62))
def test_log_append_time_changes_only_attributes_max_timestamp_and_crc(
    data: bytes, now_ms: int
) -> None:
    before = read_header(data)
    changed = with_log_append_time(data, before, now_ms)
    header = read_header(changed)
    assert header.has_log_append_time
    assert header.crc == crc32c(changed[21:])
    assert header == before._replace(
        attributes=before.attributes | 0x08, max_timestamp_ms=now_ms, crc=header.crc
    )
    assert changed[HEADER_BYTES:] == data[HEADER_BYTES:]
