"""Batch validation: which batches are rejected, stored unchanged or rewritten."""

import gzip
import random
import struct
from functools import partial
from typing import Any

import cramjam
import pytest
from hypothesis import given
from hypothesis import strategies as st
from kio.schema.errors import ErrorCode

from tests.support.batch_builders import (
    FIRST_MS,
    VALID_RECORDS,
    SampleRecord,
    batch_of,
    compress,
    record_bytes,
    xerial,
)
from tests.support.kafka.produce_requests import usual_append
from tidings.crc import crc32c
from tidings.inputs.topic_configs import TopicDefaults
from tidings.protocol.batches.compression import DECOMPRESSED_BYTES_MAX, decompress
from tidings.protocol.batches.record_batch import Compression, Refusal, read_header
from tidings.protocol.batches.records import decode_batch
from tidings.topics.append_rules import (
    Accepted,
    AppendRules,
    DecompressionBudget,
    TooSlowForLoop,
    accept,
    rules_of,
)
from tidings.types import TopicPartition

NAME = TopicPartition("a", 0)
NOW_MS = FIRST_MS + 1000
LOG_APPEND_TIME = 0x08


def accepted(data: bytes, **configs: Any) -> Accepted:
    outcome = validate(data, **configs)
    assert isinstance(outcome, Accepted), outcome
    header = read_header(outcome.data)
    assert header.crc == crc32c(outcome.data[21:])
    assert header.length_bytes == len(outcome.data) - 12
    return outcome


def rejected(data: bytes, **configs: Any) -> Refusal:
    outcome = validate(data, **configs)
    assert isinstance(outcome, Refusal)
    return outcome


def validate(data: bytes, **configs: Any) -> Accepted | Refusal:
    """Return the outcome for a batch, checking that the fast path agrees with the full check."""
    overrides = {name.replace("_", "."): value for name, value in configs.items()}
    rules = rules_of(TopicDefaults().resolve(overrides))
    outcome = accept(data, rules, produce_version=9, now_ms=NOW_MS)
    plain = usual_append(data, rules, NOW_MS)
    if plain is not None:
        assert isinstance(outcome, Accepted)
        assert outcome.data is data
        assert plain.payload.data == data
        assert outcome.max_timestamp_ms == plain.max_timestamp_ms
        assert outcome.header.record_count == plain.record_count
    return outcome


def values(batch: bytes) -> list[tuple[int, int, bytes | None]]:
    return [(delta, fields.timestamp_ms, fields.value) for delta, fields in decode_batch(batch)]


FIRST_RECORD = record_bytes(0, FIRST_MS, SampleRecord())
SECOND_RECORD = record_bytes(1, FIRST_MS, SampleRecord())


@pytest.mark.parametrize("code", Compression)
@pytest.mark.parametrize(
    ("payload", "count", "message"),
    [
        (FIRST_RECORD + SECOND_RECORD, 1, "bytes follow the last of 1 records"),
        (FIRST_RECORD + b"zzzz", 1, "4 bytes follow"),
        (FIRST_RECORD + SECOND_RECORD, 3, "record 2 of the batch: it is malformed"),
        (FIRST_RECORD + SECOND_RECORD[:-1], 2, "record 1 of the batch: it is malformed"),
    ],
)
def test_record_count_mismatch_is_rejected(
    code: Compression, payload: bytes, count: int, message: str
) -> None:
    data = batch_of(
        attributes=code,
        payload=compress(code, payload),
        record_count=count,
        last_offset_delta=count - 1,
    )
    refusal = rejected(data)
    assert refusal.error_code == ErrorCode.invalid_record
    assert message in refusal.text


@pytest.mark.parametrize("code", [code for code in Compression if code])
def test_invalid_compressed_payload_is_rejected(code: Compression) -> None:
    refusal = rejected(batch_of(attributes=code, payload=b"nothing of the kind"))
    assert refusal.error_code == ErrorCode.invalid_record
    assert code.name in refusal.text


def lz4(data: bytes, *, linked: bool = False, checksum: bool = False) -> bytes:
    compressor = cramjam.lz4.Compressor(block_linked=linked, content_checksum=checksum)
    compressor.compress(data)
    return bytes(compressor.finish())


SKIPPABLE_FRAME = struct.pack("<II", 0x184D2A50, 4) + b"free"


@pytest.mark.parametrize(
    ("code", "payload", "message"),
    [
        (Compression.LZ4, lz4(FIRST_RECORD + SECOND_RECORD, linked=True), "Java"),
        (Compression.LZ4, lz4(FIRST_RECORD) + lz4(SECOND_RECORD), "one complete frame"),
        (
            Compression.LZ4,
            lz4(FIRST_RECORD + SECOND_RECORD) + SKIPPABLE_FRAME,
            "one complete frame",
        ),
        (
            Compression.LZ4,
            SKIPPABLE_FRAME + lz4(FIRST_RECORD + SECOND_RECORD),
            "frame header is missing",
        ),
        (
            Compression.SNAPPY,
            xerial(FIRST_RECORD + SECOND_RECORD) + b"\0\0",
            "not end at a block boundary",
        ),
    ],
    ids=["linked blocks", "two frames", "trailing frame", "leading frame", "half a block"],
)
def test_nonportable_compression_framing_is_rejected(
    code: Compression, payload: bytes, message: str
) -> None:
    assert bytes(decompress(code, memoryview(payload))) == FIRST_RECORD + SECOND_RECORD, (
        "the payload must be decodable here"
    )
    refusal = rejected(batch_of([SampleRecord()] * 2, attributes=code, payload=payload))
    assert refusal.error_code == ErrorCode.invalid_record
    assert message in refusal.text


@pytest.mark.parametrize("size_bytes", [1, 70_000, 5_000_000])
@pytest.mark.parametrize("checksum", [False, True])
def test_lz4_frame_of_any_size_is_accepted(size_bytes: int, checksum: bool) -> None:
    record = record_bytes(0, FIRST_MS, SampleRecord(value=random.Random(1).randbytes(size_bytes)))
    data = batch_of(attributes=Compression.LZ4, payload=lz4(record, checksum=checksum))
    assert accepted(data, max_message_bytes="6000000").data is data


def test_decompression_bomb_is_rejected_as_message_too_large() -> None:
    bomb = gzip.compress(bytes(DECOMPRESSED_BYTES_MAX + 1))
    refusal = rejected(batch_of(attributes=Compression.GZIP, payload=bomb))
    assert refusal.error_code == ErrorCode.message_too_large
    assert str(DECOMPRESSED_BYTES_MAX) in refusal.text


def test_invalid_timestamp_error_lists_offending_records() -> None:
    records = [
        SampleRecord(NOW_MS),
        SampleRecord(NOW_MS - 11),
        SampleRecord(-1),
        SampleRecord(NOW_MS + 21),
    ]
    configs = {
        "message_timestamp_before_max_ms": "10",
        "message_timestamp_after_max_ms": "20",
    }
    refusal = rejected(batch_of(records), **configs)
    assert refusal.error_code == ErrorCode.invalid_timestamp
    assert [error.place for error in refusal.record_errors] == [1, 3]
    assert "before.max.ms" in refusal.record_errors[0].text
    assert "after.max.ms" in refusal.record_errors[1].text


@pytest.mark.parametrize("code", Compression)
def test_negative_timestamps_are_accepted(code: Compression) -> None:
    moon_ms = -14_182_940_000
    data = accepted(batch_of([SampleRecord(moon_ms)], attributes=code)).data
    assert values(data) == [(0, moon_ms, b"value")]
    # As in Kafka, the maximum timestamp is at least -1 (no timestamp).
    assert read_header(data).max_timestamp_ms == -1


def test_timestamp_difference_overflow_is_rejected() -> None:
    assert rejected(batch_of([SampleRecord(-(2**63))])).error_code == ErrorCode.invalid_timestamp


def test_max_timestamp_is_recomputed_from_the_records() -> None:
    data = batch_of([SampleRecord(FIRST_MS), SampleRecord(FIRST_MS + 7)], max_timestamp_ms=0)
    outcome = accepted(data)
    assert outcome.max_timestamp_ms == FIRST_MS + 7
    assert read_header(outcome.data).max_timestamp_ms == FIRST_MS + 7


def test_log_append_time_set_by_a_producer_is_cleared() -> None:
    data = accepted(batch_of(attributes=LOG_APPEND_TIME)).data
    assert data == batch_of()
    for refusal in (
        rejected(batch_of(attributes=LOG_APPEND_TIME, max_timestamp_ms=-1)),
        rejected(batch_of(attributes=LOG_APPEND_TIME), message_timestamp_type="LogAppendTime"),
    ):
        assert refusal.error_code == ErrorCode.invalid_timestamp


@pytest.mark.parametrize("code", Compression)
def test_records_with_wrong_offsets_are_renumbered(code: Compression) -> None:
    records = [SampleRecord(FIRST_MS + index, b"%d" % index) for index in range(200)]
    misnumbered = b"".join(
        record_bytes(5 * index, FIRST_MS, record) for index, record in enumerate(records)
    )
    data = batch_of(records, attributes=code, payload=compress(code, misnumbered))
    assert values(accepted(data).data) == values(batch_of(records))


CODES = {"uncompressed": 0, "gzip": 1, "snappy": 2, "lz4": 3, "zstd": 4}
LEVELS = {"gzip": "9", "lz4": "1", "zstd": "-5"}


@pytest.mark.parametrize("source", Compression)
@pytest.mark.parametrize("topic_codec", [*CODES, "producer"])
@pytest.mark.parametrize("time_type", ["CreateTime", "LogAppendTime"])
def test_batch_is_recompressed_to_topic_compression_type(
    source: Compression, topic_codec: str, time_type: str
) -> None:
    records = [SampleRecord(FIRST_MS + index, b"%d" % index * 9) for index in range(30)]
    data = batch_of(records, attributes=source, producer=(7, 1, 40))
    configs = {"compression_type": topic_codec, "message_timestamp_type": time_type}
    if topic_codec in LEVELS:
        configs[f"compression_{topic_codec}_level"] = LEVELS[topic_codec]
    stored = accepted(data, **configs).data
    header = read_header(stored)
    assert header.compression_code == (source if topic_codec == "producer" else CODES[topic_codec])
    assert header[9:] == (7, 1, 40, 30)
    times = (
        [NOW_MS] * 30
        if time_type == "LogAppendTime"
        else [record.timestamp_ms for record in records]
    )
    assert values(stored) == [(index, times[index], records[index].value) for index in range(30)]
    if time_type == "CreateTime" and header.compression_code == source:
        assert stored is data


def test_size_limit_applies_after_recompression() -> None:
    data = batch_of([SampleRecord(value=bytes(1000))], attributes=Compression.GZIP)
    configs = {"compression_type": "uncompressed", "max_message_bytes": "500"}
    refusal = rejected(data, **configs)
    assert refusal.error_code == ErrorCode.message_too_large
    assert "after recompression" in refusal.text


@given(VALID_RECORDS, st.sampled_from(Compression))
def test_valid_batch_is_stored_unchanged(records: list[SampleRecord], code: Compression) -> None:
    data = batch_of(records, attributes=code)
    rules = AppendRules(after_max_ms=2**63 - 1)
    outcome = accept(data, rules, produce_version=9, now_ms=NOW_MS)
    assert isinstance(outcome, Accepted)
    assert outcome.data is data
    assert usual_append(data, rules, NOW_MS) is not None


@pytest.mark.parametrize("compression", [Compression.NONE, Compression.GZIP, Compression.ZSTD])
def test_decompressed_limit_applies_to_each_record_of_a_compressed_batch(compression) -> None:
    small = [SampleRecord(value=b"x" * 50)] * 10
    # 50 bytes of value, plus one byte for each of the six other fields.
    limit = {"max_decompressed_message_bytes": "56"}
    accepted(batch_of(small, attributes=compression), **limit)
    large = batch_of([*small, SampleRecord(value=b"x" * 51)], attributes=compression)
    if compression is Compression.NONE:
        accepted(large, **limit)
    else:
        refusal = rejected(large, **limit)
        assert refusal.error_code is ErrorCode.invalid_record
        assert "57 bytes" in refusal.text


@pytest.mark.parametrize(
    ("codec", "level", "count"),
    [("lz4", {}, 7), ("snappy", {}, 7), ("zstd", {}, 7), ("gzip", {}, 0)]
    + [(codec, {f"compression.{codec}.level": "4"}, 0) for codec in ("lz4", "zstd")],
)
def test_event_loop_compresses_only_a_few_batches_with_a_quick_codec(codec, level, count) -> None:
    rules = rules_of(TopicDefaults().resolve({"compression.type": codec, **level}))
    batch = batch_of([SampleRecord(value=bytes(10_000))])
    check = partial(accept, batch, rules, produce_version=9, now_ms=NOW_MS)
    budget = DecompressionBudget(10**6, is_on_loop=True)
    assert [check(budget=budget) for _ in range(count)] == [check()] * count
    with pytest.raises(TooSlowForLoop):
        check(budget=budget)
