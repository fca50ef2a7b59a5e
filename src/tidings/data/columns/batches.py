"""Converts stored record batches to Arrow batches without creating a Python object per record.

`_walk.c` does the work if it was compiled; the fallback is `decode_batch`, which is many times
slower.
"""

import mmap
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from tidings.errors import InvalidRequest
from tidings.inputs.times import NO_TIME_MS
from tidings.protocol.batches.compression import decompress
from tidings.protocol.batches.record_batch import (
    HEADER_BYTES,
    RECORD_BYTES_MIN,
    BatchHeader,
    read_header,
)
from tidings.protocol.batches.records import decode_batch

CHUNK_BYTES = 16 * 1024 * 1024
"""The target size of the records in an Arrow batch. The last record batch added may exceed the
limit by up to 32 MiB.
"""

HEADERS = pa.list_(pa.struct([("key", pa.string()), ("value", pa.binary())]))

RAW = pa.schema(
    [
        ("partition", pa.int32()),
        ("offset", pa.int64()),
        ("time", pa.timestamp("ms", "UTC")),
        ("key", pa.binary()),
        ("headers", HEADERS),
        ("value", pa.binary()),
    ]
)
"""The Arrow schema of raw records, as they were produced."""

TIME_MS_MIN, TIME_MS_MAX = -62_135_596_800_000, 253_402_300_800_000
"""The supported timestamps: years 1 to 9999. Some readers cannot handle other years."""


_MAPPED_BYTES_MIN = 256 * 1024

EVERYTHING = range(2**63 - 1)


def _fastest() -> Callable[..., int] | None:
    try:
        from tidings.protocol.batches import _walk  # noqa: PLC0415 -- not everywhere
    except ImportError:
        return None
    return getattr(_walk, "fill_columns", None)


fill_columns = _fastest()
"""The C function that appends a batch's records to the columns and returns their new length; see
`_filled`.

None if the C extension was not compiled.
"""


class Stored(NamedTuple):
    """A record batch as a broker stores it."""

    partition: int
    base_offset: int
    data: bytes


def known_times(times: pa.Array) -> pa.Array:
    """Replace timestamps that are missing or outside the years 1 to 9999 with null.

    Timestamps mistakenly sent in microseconds are out of range, and DuckDB rejects some of them.
    """
    times_ms = times.cast(pa.int64())
    is_known = pc.and_(
        pc.and_(pc.greater_equal(times_ms, TIME_MS_MIN), pc.less(times_ms, TIME_MS_MAX)),
        pc.not_equal(times_ms, NO_TIME_MS),
    )
    return pc.if_else(is_known, times, pa.scalar(None, times.type))


def text_in(data: bytes | None) -> str | None:
    """Decode as UTF-8. Return None for null or invalid input."""
    try:
        return None if data is None else data.decode()
    except UnicodeDecodeError:
        return None


class _Opened(NamedTuple):
    """A decompressed batch."""

    stored: Stored
    header: BatchHeader
    records: bytes | memoryview


def record_batches(
    stored: Iterable[Stored], spans: Mapping[int, range] | None = None
) -> Iterator[pa.RecordBatch]:
    """Yield batches with the `RAW` schema, limited to each partition's offset range in `spans`.

    Control batches are skipped. The caller must omit the batches of aborted transactions.

    Raises:
        InvalidRequest: A batch does not match its header.
    """
    opened: list[_Opened] = []
    size = 0
    for batch in stored:
        header = read_header(batch.data)
        if header.is_control:
            continue
        records = decompress(header.compression_code, memoryview(batch.data)[HEADER_BYTES:])
        if not 0 <= header.record_count <= len(records) // RECORD_BYTES_MIN:
            raise _malformed(batch)
        opened.append(_Opened(batch, header, records))
        size += len(records)
        if size >= CHUNK_BYTES:
            yield _filled(opened, size, spans)
            opened, size = [], 0
    if opened:
        yield _filled(opened, size, spans)


def _malformed(batch: Stored) -> InvalidRequest:
    return InvalidRequest(
        f"the batch at offset {batch.base_offset} of partition {batch.partition} cannot be read"
    )


def _zeros(size: int) -> bytearray | mmap.mmap:
    """Return a zeroed buffer. Large buffers allocate memory pages only when they are written."""
    return (
        mmap.mmap(-1, size, access=mmap.ACCESS_COPY)
        if size >= _MAPPED_BYTES_MIN
        else bytearray(size)
    )


class _Binary:
    """The buffers of a binary column, preallocated for the worst case."""

    def __init__(self, count: int, size: int) -> None:
        self.buffers = _zeros(4 * (count + 1)), _zeros(size), _zeros(count // 8 + 1)

    def array(self, count: int) -> pa.Array:
        ends, data, valid = (pa.py_buffer(buffer) for buffer in self.buffers)
        return pa.Array.from_buffers(pa.binary(), count, [valid, ends, data])


def _filled(
    opened: Sequence[_Opened], size: int, spans: Mapping[int, range] | None
) -> pa.RecordBatch:
    if fill_columns is None:
        return _filled_in_python(opened, spans)
    count = sum(batch.header.record_count for batch in opened)
    offsets, times = bytearray(8 * count), bytearray(8 * count)
    keys, values = _Binary(count, size), _Binary(count, size)
    # Each header has at least two bytes.
    header_ends = bytearray(4 * (count + 1))
    names, contents = _Binary(size // 2, size), _Binary(size // 2, size)
    numbers: list[pa.Array] = []
    row = 0
    for stored, header, records in opened:
        span = EVERYTHING if spans is None else spans[stored.partition]
        end = fill_columns(
            records,
            header.record_count,
            stored.base_offset,
            header.base_timestamp_ms,
            (span.start, span.stop),
            row,
            offsets,
            times,
            *keys.buffers,
            *values.buffers,
            header_ends,
            *names.buffers,
            *contents.buffers,
        )
        if end < 0:
            raise _malformed(stored)
        if header.has_log_append_time:
            stamp = header.max_timestamp_ms.to_bytes(8, "little", signed=True)
            times[8 * row : 8 * end] = stamp * (end - row)
        numbers.append(pa.repeat(pa.scalar(stored.partition, pa.int32()), end - row))
        row = end
    header_count = int.from_bytes(header_ends[4 * row : 4 * row + 4], "little")
    header_arrays = [_text(names.array(header_count)), contents.array(header_count)]
    fields = pa.StructArray.from_arrays(header_arrays, fields=list(HEADERS.value_type))
    headers = pa.Array.from_buffers(
        HEADERS, row, [None, pa.py_buffer(header_ends)], children=[fields]
    )
    return pa.record_batch(
        [
            pa.concat_arrays(numbers),
            pa.Array.from_buffers(pa.int64(), row, [None, pa.py_buffer(offsets)]),
            pa.Array.from_buffers(RAW.field("time").type, row, [None, pa.py_buffer(times)]),
            keys.array(row),
            headers,
            values.array(row),
        ],
        schema=RAW,
    )


def _text(names: pa.Array) -> pa.Array:
    try:
        return names.cast(pa.string())
    except pa.ArrowInvalid:
        return pa.array([name.decode(errors="replace") for name in names.to_pylist()], pa.string())


def _filled_in_python(
    opened: Iterable[_Opened], spans: Mapping[int, range] | None
) -> pa.RecordBatch:
    rows = [
        (stored.partition, offset, fields.timestamp_ms, fields.key, fields.headers, fields.value)
        for stored, _, _ in opened
        for span in [EVERYTHING if spans is None else spans[stored.partition]]
        for delta, fields in decode_batch(stored.data)
        for offset in [stored.base_offset + delta]
        if offset in span
    ]
    columns = zip(*rows, strict=True) if rows else [[] for _ in RAW]
    arrays = [pa.array(column, field.type) for column, field in zip(columns, RAW, strict=True)]
    return pa.record_batch(arrays, schema=RAW)
