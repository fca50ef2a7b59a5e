"""Converts stored record batches to Arrow batches without creating a Python object per record."""

import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from tidings.errors import InvalidRequest
from tidings.inputs.times import NO_TIME_MS
from tidings.protocol.batches.arrow_buffers import BinaryBuffers, RecordBuffers
from tidings.protocol.batches.compression import decompress
from tidings.protocol.batches.record_batch import (
    HEADER_BYTES,
    RECORD_BYTES_MIN,
    BatchHeader,
    read_header,
)
from tidings.protocol.batches.records import ALL_OFFSETS
from tidings.protocol.batches.walk import RecordCursor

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


class Stored(NamedTuple):
    """A record batch as a broker stores it."""

    partition: int
    base_offset: int
    data: bytes | memoryview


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


def _filled(
    opened: Sequence[_Opened], size: int, spans: Mapping[int, range] | None
) -> pa.RecordBatch:
    buffers = RecordBuffers(sum(batch.header.record_count for batch in opened), size)
    # The partition of each run of rows, and where the run ends.
    run_ends: list[tuple[int, int]] = []
    for stored, header, records in opened:
        span = ALL_OFFSETS if spans is None else spans[stored.partition]
        append_ms = header.max_timestamp_ms if header.has_log_append_time else None
        cursor = RecordCursor(records, 0, header.base_timestamp_ms)
        cursor.is_strict = False
        try:
            buffers.add(cursor, header.record_count, stored.base_offset, span, append_ms)
        except InvalidRequest as error:
            raise _malformed(stored) from error
        if run_ends and run_ends[-1][0] == stored.partition:
            run_ends.pop()
        run_ends.append((stored.partition, buffers.values.count))
    partitions = b"".join(
        partition.to_bytes(4, sys.byteorder) * (end - start)
        for (_, start), (partition, end) in pairwise([(0, 0), *run_ends])
    )
    count = buffers.values.count
    header_arrays = [_text(_binary(buffers.names)), _binary(buffers.contents)]
    fields = pa.StructArray.from_arrays(header_arrays, fields=list(HEADERS.value_type))

    def array(name: str, data: bytes | memoryview, *children: pa.Array) -> pa.Array:
        kind, content = RAW.field(name).type, [None, pa.py_buffer(data)]
        return pa.Array.from_buffers(kind, count, content, children=children)

    columns = [
        array("partition", partitions),
        array("offset", buffers.offsets.view()),
        array("time", buffers.times.view()),
        _binary(buffers.keys),
        array("headers", buffers.header_ends.view(), fields),
        _binary(buffers.values),
    ]
    return pa.record_batch(columns, schema=RAW)


def _binary(buffers: BinaryBuffers) -> pa.Array:
    return pa.Array.from_buffers(pa.binary(), buffers.count, [*map(pa.py_buffer, buffers.finish())])


def _text(names: pa.Array) -> pa.Array:
    try:
        return names.cast(pa.string())
    except pa.ArrowInvalid:
        return pa.array([name.decode(errors="replace") for name in names.to_pylist()], pa.string())
