"""Batch compaction, in its compiled and its interpreted form."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.batch_builders import with_log_append_time
from tests.support.forms import forms_of
from tidings.engine.upkeep.batch_format import Expiry
from tidings.protocol.batches import keys
from tidings.protocol.batches.keys import KEY_BYTES_MAX, digest_of
from tidings.protocol.batches.record_batch import (
    CONTROL,
    HEADER_BYTES,
    TRANSACTIONAL,
    Compression,
    read_header,
)
from tidings.protocol.batches.record_times import record_times
from tidings.protocol.batches.records import RecordFields, decode_batch, encode_batch
from tidings.topics.append_rules import find_malformed
from tidings.topics.compaction_keys import DELETE_HORIZON, KeyedBatches

FORMAT = KeyedBatches()
EXPIRY = Expiry(now_ms=5_000, retention_ms=1_000)
LONG_KEY = b"k" * (KEY_BYTES_MAX + 1)

some_keys = st.none() | st.sampled_from(
    [b"", b"a", b"k" * KEY_BYTES_MAX, LONG_KEY, LONG_KEY + b"k"]
)
some_records = st.lists(
    st.builds(
        RecordFields,
        st.integers(0, 10**6),
        some_keys,
        st.none() | st.binary(max_size=3),
        st.just(()),
    ),
    min_size=1,
    max_size=6,
)


def batch(*records: tuple[bytes | None, bytes | None], **options) -> bytes:
    """Return a batch with the timestamps 100, 101 and so on."""
    fields = [
        RecordFields(100 + index, key, value, (("h", b"x"),))
        for index, (key, value) in enumerate(records)
    ]
    return encode_batch(fields, options.pop("compression", Compression.NONE), **options)


def contents(data: bytes) -> list[tuple[int, int, bytes | None, bytes | None]]:
    return [
        (delta, fields.timestamp_ms, fields.key, fields.value)
        for delta, fields in decode_batch(data)
    ]


@given(records=some_records, older=some_records, cut=st.integers(0, 3))
def test_both_forms_agree(records, older, cut) -> None:
    plain = encode_batch(records, Compression.NONE)[HEADER_BYTES:]
    plain = plain[: len(plain) - cut]
    earlier = encode_batch(older, Compression.NONE)[HEADER_BYTES:]
    results = []
    for form in forms_of(keys).values():
        note_keys, newest_records = form.note_keys, form.newest_records
        newest: dict[bytes, int] = {}
        outcomes = [
            note_keys(earlier, len(older), 3, newest),
            note_keys(memoryview(plain), len(records), 10, newest),
            newest_records(earlier, len(older), 3, newest),
            newest_records(plain, len(records), 10, newest),
        ]
        results.append((outcomes, newest))
    assert results[0] == results[-1]
    assert results[0][0][1] is (cut == 0)


def test_note_keys_records_latest_offset_and_skips_control_batches() -> None:
    newest: dict[bytes, int] = {}
    FORMAT.note_keys(batch((b"a", b"1"), (None, b"2"), (b"b", None), (b"a", b"3")), 10, newest)
    FORMAT.note_keys(batch((LONG_KEY, b"")), 20, newest)
    FORMAT.note_keys(batch((b"a", b""), flags=CONTROL, producer=(1, 0, -1)), 30, newest)
    assert newest == {b"a": 13, b"b": 12, digest_of(LONG_KEY): 20}


@pytest.mark.parametrize("compression", Compression)
def test_compacted_batch_keeps_offsets_times_and_producer(compression: Compression) -> None:
    data = batch(
        (b"a", b"1"),
        (b"b", b"2"),
        (None, b"3"),
        (b"c", b"4"),
        compression=compression,
        producer=(7, 2, 40),
        flags=TRANSACTIONAL,
    )
    compacted = FORMAT.compact(data, 10, {b"a": 99, b"c": 13}, EXPIRY)
    assert compacted is not None
    assert contents(compacted.data) == [(1, 101, b"b", b"2"), (3, 103, b"c", b"4")]
    assert compacted.max_timestamp_ms == 103
    before, after = read_header(data), read_header(compacted.data)
    assert after.record_count == 2
    for field in ("attributes", "last_offset_delta", "producer_id", "producer_epoch"):
        assert getattr(after, field) == getattr(before, field)
    assert after.base_sequence == 40
    assert [tuple(time) for time in record_times(compacted.data)] == [(1, 101), (3, 103)]
    assert find_malformed(compacted.data) == ""


def test_compact_returns_same_batch_if_all_live_and_none_if_all_dead() -> None:
    data = batch((b"a", b"1"), (b"b", b""))
    compacted = FORMAT.compact(data, 0, {b"a": 0}, EXPIRY)
    assert compacted is not None
    assert compacted.data is data
    assert FORMAT.compact(data, 0, {b"a": 5, b"b": 5}, EXPIRY) is None
    assert (
        FORMAT.compact(batch((b"a", b""), flags=CONTROL, producer=(1, 0, -1)), 0, {}, EXPIRY)
        is None
    )


def test_tombstone_is_kept_until_delete_horizon() -> None:
    data = batch((b"a", None), (b"b", b"2"), compression=Compression.ZSTD)
    marked = FORMAT.compact(data, 0, {}, EXPIRY)
    assert marked is not None
    header = read_header(marked.data)
    assert header.attributes == DELETE_HORIZON | Compression.ZSTD
    assert header.base_timestamp_ms == EXPIRY.now_ms + EXPIRY.retention_ms
    assert contents(marked.data) == contents(data)
    assert marked.max_timestamp_ms == 101
    # Once set, the horizon ignores changes to delete.retention.ms.
    later = FORMAT.compact(marked.data, 0, {}, Expiry(5_999, 10**6))
    assert later is not None
    assert later.data is marked.data
    expired = FORMAT.compact(marked.data, 0, {}, Expiry(6_000, 10**6))
    assert expired is not None
    assert contents(expired.data) == [(1, 101, b"b", b"2")]


def test_delete_horizon_saturates_at_max_int64() -> None:
    compacted = FORMAT.compact(batch((b"a", None)), 0, {}, Expiry(5_000, 2**63 - 1))
    assert compacted is not None
    assert read_header(compacted.data).base_timestamp_ms == 2**63 - 1
    assert contents(compacted.data) == [(0, 100, b"a", None)]


def test_compaction_keeps_the_log_append_time() -> None:
    data = batch((b"a", b"1"), (b"b", None), (b"a", b"3"))
    data = with_log_append_time(data, read_header(data), 77)
    compacted = FORMAT.compact(data, 0, {b"a": 2}, EXPIRY)
    assert compacted is not None
    assert contents(compacted.data) == [(1, 77, b"b", None), (2, 77, b"a", b"3")]
    assert compacted.max_timestamp_ms == 77
    assert [tuple(time) for time in record_times(compacted.data)] == [(1, 77), (2, 77)]


def test_empty_batch_keeps_its_offset_range() -> None:
    data = batch((b"a", b"1"), (b"b", b"2"), producer=(7, 2, 40), flags=TRANSACTIONAL)
    empty = FORMAT.empty(data)
    header = read_header(empty)
    assert (len(empty), header.record_count, header.last_offset_delta) == (HEADER_BYTES, 0, 1)
    assert (header.attributes, header.producer_id) == (0, -1)
    assert contents(empty) == []
    assert find_malformed(empty) == ""
    assert FORMAT.compact(empty, 0, {}, EXPIRY) is None


def test_control_batch_is_dropped_by_compact_but_kept_by_empty() -> None:
    marker = batch((b"type", b""), producer=(7, 2, -1), flags=TRANSACTIONAL | CONTROL)
    assert FORMAT.empty(marker) is marker
    assert FORMAT.compact(marker, 0, {}, EXPIRY) is None


DAMAGED = {
    "records": batch((b"a", b"1"), (b"a", b"2"))[:-1],
    "compression": encode_batch([RecordFields(0, b"a", b"1", ())], Compression.GZIP)[:-9],
}


@pytest.mark.parametrize("data", DAMAGED.values(), ids=DAMAGED.keys())
def test_malformed_batch_is_kept_and_supersedes_nothing(data: bytes) -> None:
    newest: dict[bytes, int] = {}
    FORMAT.note_keys(data, 0, newest)
    assert newest == {}
    compacted = FORMAT.compact(data, 0, {b"a": 9}, EXPIRY)
    assert compacted is not None
    assert compacted.data is data
