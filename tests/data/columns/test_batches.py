"""Conversion of stored batches to Arrow batches, by the C extension and in pure Python."""

import pyarrow as pa
import pytest

from tests.support.forms import interpreted
from tidings.data.columns import batches
from tidings.data.columns.batches import RAW, Stored, record_batches
from tidings.errors import InvalidRequest
from tidings.protocol.batches import arrow_buffers, walk
from tidings.protocol.batches.record_batch import CONTROL, LOG_APPEND_TIME_BIT, Compression
from tidings.protocol.batches.records import RecordFields, encode_batch

RECORDS = [
    RecordFields(1000, b"a", b"one", ()),
    RecordFields(1005, None, None, (("trace", b"\xff"), ("empty", None), ("", b""))),
    RecordFields(-1, b"", b"", ()),
    RecordFields(1001, "ö".encode(), b"\0" * 300, (("é", b"x"),)),
]


@pytest.fixture(params=["installed", "interpreted"], autouse=True)
def form(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "interpreted":
        monkeypatch.setattr(batches, "RecordBuffers", interpreted(arrow_buffers).RecordBuffers)
        monkeypatch.setattr(batches, "RecordCursor", interpreted(walk).RecordCursor)


def stored_batch(partition: int, base_offset: int, flags: int = 0) -> Stored:
    return Stored(partition, base_offset, encode_batch(RECORDS, Compression.LZ4, flags=flags))


def test_columns_contain_all_record_fields() -> None:
    (arrow_batch,) = record_batches([stored_batch(0, 0), stored_batch(2, 70)])
    arrow_batch.validate(full=True)
    assert arrow_batch.schema == RAW
    assert arrow_batch["partition"].to_pylist() == [0] * 4 + [2] * 4
    assert arrow_batch["offset"].to_pylist() == [0, 1, 2, 3, 70, 71, 72, 73]
    assert arrow_batch["time"].cast(pa.int64()).to_pylist() == [1000, 1005, -1, 1001] * 2
    assert arrow_batch["key"].to_pylist() == [record.key for record in RECORDS] * 2
    assert arrow_batch["value"].to_pylist() == [record.value for record in RECORDS] * 2
    headers = [
        [(header["key"], header["value"]) for header in row]
        for row in arrow_batch["headers"].to_pylist()
    ]
    assert headers == [list(record.headers) for record in RECORDS] * 2


def test_control_batches_and_records_outside_offset_range_are_skipped() -> None:
    stored_batches = [
        stored_batch(0, 0),
        stored_batch(0, 4, CONTROL),
        stored_batch(0, 5),
        stored_batch(1, 0),
    ]
    (arrow_batch,) = record_batches(stored_batches, {0: range(2, 6), 1: range(0)})
    assert arrow_batch["offset"].to_pylist() == [2, 3, 5]


def test_log_append_time_replaces_record_timestamps() -> None:
    (arrow_batch,) = record_batches([stored_batch(0, 0, LOG_APPEND_TIME_BIT)])
    assert arrow_batch["time"].cast(pa.int64()).to_pylist() == [1005] * 4


def test_output_is_split_at_chunk_size(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(batches, "CHUNK_BYTES", 700)
    offsets = [
        chunk["offset"].to_pylist()
        for chunk in record_batches(stored_batch(0, 4 * index) for index in range(3))
    ]
    assert offsets == [[*range(8)], [*range(8, 12)]]


@pytest.mark.parametrize("end", [-1, 64], ids=["truncated", "header only"])
def test_batch_with_fewer_records_than_declared_is_rejected(end: int) -> None:
    data = encode_batch(RECORDS, Compression.NONE)[:end]
    with pytest.raises(InvalidRequest):
        list(record_batches([Stored(0, 7, data)]))
