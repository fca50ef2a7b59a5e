import contextlib
import struct
from collections.abc import Callable

import cramjam
import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.batch_builders import (
    FIRST_MS,
    SampleRecord,
    batch_of,
    compress,
    record_bytes,
    with_changed_byte,
    with_log_append_time,
    xerial,
)
from tidings.errors import InvalidRequest
from tidings.protocol.batches import compression
from tidings.protocol.batches.compression import decompress
from tidings.protocol.batches.record_batch import Compression, read_header
from tidings.protocol.batches.record_times import RecordTime, record_times

CODECS = list(Compression)
RECORDS = [SampleRecord(FIRST_MS + number, b"x" * 40, b"key") for number in (0, 7, -3, 7)]


@given(
    st.lists(
        st.builds(
            SampleRecord,
            st.integers(0, 2**45),
            st.none() | st.binary(max_size=200),
            st.none() | st.binary(max_size=9),
        ),
        min_size=1,
        max_size=30,
    ),
    st.sampled_from(CODECS),
)
def test_record_times_returns_each_records_timestamp(
    records: list[SampleRecord], codec: Compression
) -> None:
    times = list(record_times(batch_of(records, attributes=codec)))
    assert times == [RecordTime(delta, record.timestamp_ms) for delta, record in enumerate(records)]


def test_record_times_reads_xerial_framed_snappy() -> None:
    plain = b"".join(record_bytes(delta, FIRST_MS, record) for delta, record in enumerate(RECORDS))
    data = batch_of(RECORDS, attributes=Compression.SNAPPY, payload=xerial(plain))
    assert [time.timestamp_ms - FIRST_MS for time in record_times(data)] == [0, 7, -3, 7]


def test_log_append_time_applies_to_every_record() -> None:
    data = batch_of(RECORDS)
    data = with_log_append_time(data, read_header(data), 123)
    assert list(record_times(data)) == [RecordTime(delta, 123) for delta in range(4)]


@pytest.mark.parametrize("codec", CODECS[1:])
def test_decompress_raises_above_size_limit(codec: Compression) -> None:
    bomb = compress(codec, bytes(100_000))
    assert decompress(codec, memoryview(bomb), 100_000) == bytes(100_000)
    with pytest.raises(InvalidRequest):
        decompress(codec, memoryview(bomb), 99_999)


@pytest.mark.parametrize("codec", [Compression.GZIP, Compression.LZ4, Compression.ZSTD])
@pytest.mark.parametrize("corrupt", [lambda _: b"nonsense", lambda frame: frame[:-3]])
def test_invalid_data_does_not_grow_the_scratch_buffer(
    codec: Compression, corrupt: Callable[[bytes], bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    frame = compress(codec, b"record" * 100)
    # Reset the buffer, which an earlier test may have grown to its maximum.
    monkeypatch.setattr(compression._scratch, "buffer", bytearray(compression.SCRATCH_BYTES_MIN))
    with pytest.raises(InvalidRequest, match="invalid"):
        decompress(codec, memoryview(corrupt(frame)))
    assert len(compression._scratch.buffer) == compression.SCRATCH_BYTES_MIN
    decompress(codec, memoryview(compress(codec, bytes(compression.SCRATCH_BYTES_MIN + 1))))
    assert len(compression._scratch.buffer) > compression.SCRATCH_BYTES_MIN


@pytest.mark.parametrize("codec", CODECS[1:])
def test_records_larger_than_the_scratch_buffer_are_decompressed_whole(codec: Compression) -> None:
    records = b"a record " * (compression.SCRATCH_BYTES_MAX // 8)
    assert decompress(codec, memoryview(compress(codec, records))) == records


@pytest.mark.parametrize("codec", CODECS[1:])
def test_decompressed_data_is_not_overwritten_by_next_call(codec: Compression) -> None:
    first = decompress(codec, memoryview(compress(codec, b"first")))
    decompress(codec, memoryview(compress(codec, b"other")))
    assert first == b"first"


def test_snappy_limit_applies_to_the_sum_of_blocks() -> None:
    framed = memoryview(xerial(bytes(1000)))
    assert decompress(Compression.SNAPPY, framed, 1000) == bytes(1000)
    with pytest.raises(InvalidRequest):
        decompress(Compression.SNAPPY, framed, 999)


@pytest.mark.parametrize("size", [-1, 0, 1000])
def test_snappy_block_with_wrong_size_is_rejected(size: int) -> None:
    framed = xerial(b"abc")[:16] + struct.pack(">i", size) + cramjam.snappy.compress_raw(b"abc")
    with pytest.raises(InvalidRequest):
        decompress(Compression.SNAPPY, memoryview(bytes(framed)))


@given(st.sampled_from(CODECS[1:]), st.binary(max_size=100))
def test_decompress_raises_only_invalid_request_on_arbitrary_bytes(
    codec: Compression, data: bytes
) -> None:
    with contextlib.suppress(InvalidRequest):
        decompress(codec, memoryview(data), 10_000)


@given(st.sampled_from(CODECS), st.data())
def test_record_times_of_corrupt_batch_succeeds_or_raises_invalid_request(
    codec: Compression, data: st.DataObject
) -> None:
    batch = batch_of(RECORDS, attributes=codec)
    position = data.draw(st.integers(61, len(batch) - 1))
    corrupted = with_changed_byte(batch, position, data.draw(st.integers(1, 255)))
    with contextlib.suppress(InvalidRequest):
        assert len(list(record_times(corrupted))) == len(RECORDS)


@pytest.mark.parametrize(
    "payload", [b"", b"\xff" * 11, b"\x0c", b"\x01\x00", b"\x00" * 5], ids=repr
)
def test_truncated_records_raise(payload: bytes) -> None:
    with pytest.raises(InvalidRequest):
        list(record_times(batch_of(payload=payload)))
