"""Reads the timestamps of the records in a batch."""

from collections.abc import Iterator
from typing import NamedTuple

from tidings.protocol.batches.columns import open_batch
from tidings.protocol.batches.record_batch import read_header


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
    cursor, count = open_batch(data), header.record_count
    if from_ms is not None and append_ms is None:
        count -= cursor.skip_older(count, from_ms)
    for _ in range(count):
        cursor.advance()
        yield RecordTime(
            cursor.offset_delta, cursor.timestamp_ms if append_ms is None else append_ms
        )
