"""Builds batches that cover offsets without records, as compaction leaves them."""

from collections.abc import Container

from tidings.protocol.batches.columns import open_batch
from tidings.protocol.batches.compression import compress
from tidings.protocol.batches.record_batch import read_header, rewritten
from tidings.protocol.batches.records import NO_PRODUCER, with_header


def empty_batch(offset_count: int) -> bytes:
    """Return a batch without records that covers `offset_count` offsets."""
    empty = with_header(b"", 0, 0, (-1, -1), NO_PRODUCER)
    header = read_header(empty)._replace(last_offset_delta=offset_count - 1)
    return rewritten(empty, header, attributes=0, max_timestamp_ms=-1)


def rebased(data: bytes, gap: int, omitted_deltas: Container[int] = ()) -> bytes:
    """Return a batch that begins `gap` offsets earlier, and whose records keep their offsets.

    With a negative `gap`, the batch begins later and loses the records before its new base offset.

    Raises:
        InvalidRequest: The batch is malformed, or too large to decompress.
    """
    header = read_header(data)
    cursor = open_batch(data)
    records: list[bytes] = []
    for _ in range(header.record_count):
        cursor.advance()
        delta = cursor.offset_delta
        if delta + gap >= 0 and delta not in omitted_deltas:
            delta_ms = cursor.timestamp_ms - header.base_timestamp_ms
            records.append(cursor.rewritten(delta_ms, delta + gap))
    return rewritten(
        data,
        header._replace(
            last_offset_delta=header.last_offset_delta + gap, record_count=len(records)
        ),
        attributes=header.attributes,
        max_timestamp_ms=header.max_timestamp_ms,
        records=compress(header.compression_code, b"".join(records)),
    )
