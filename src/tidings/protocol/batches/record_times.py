"""Reads the timestamps of the records in a batch."""

from collections.abc import Iterator
from typing import NamedTuple

from tidings.errors import InvalidRequest
from tidings.protocol.batches.compression import decompress
from tidings.protocol.batches.record_batch import HEADER_BYTES, read_header
from tidings.protocol.batches.varints import read_varint
from tidings.protocol.batches.walk import TIMESTAMP_MS_MIN, walk_records


class RecordTime(NamedTuple):
    """A record's index in its batch, and its timestamp."""

    offset_delta: int
    timestamp_ms: int


def record_times(data: bytes, from_ms: int | None = None) -> Iterator[RecordTime]:
    """Yield the timestamp of each record of a batch, in order.

    With `from_ms`, leading records that are older than that time may be skipped, which is much
    faster.

    Raises:
        InvalidRequest: The records do not match the header; some may have been yielded.
    """
    header = read_header(data)
    append_ms = header.max_timestamp_ms if header.has_log_append_time else None
    records = decompress(header.compression_code, memoryview(data)[HEADER_BYTES:])
    position = skipped = 0
    if from_ms is not None and append_ms is None:
        limits = TIMESTAMP_MS_MIN, from_ms - 1, False
        count, base_ms = header.record_count, header.base_timestamp_ms
        _, _, later = walk_records(records, 0, count, base_ms, limits)
        skipped, position = later[0] if later else (count, len(records))
    for _ in range(header.record_count - skipped):
        length, start = read_varint(records, position)
        position = start + length
        if length < 1 or position > len(records):
            raise InvalidRequest(f"a record of {length} bytes does not fit its batch")
        timestamp_delta, start = read_varint(records, start + 1)
        offset_delta, _ = read_varint(records, start)
        time_ms = header.base_timestamp_ms + timestamp_delta if append_ms is None else append_ms
        yield RecordTime(offset_delta, time_ms)
