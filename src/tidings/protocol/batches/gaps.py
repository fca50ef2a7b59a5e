"""Builds batches that cover offsets without records, as compaction leaves them."""

from collections.abc import Container

from tidings.protocol.batches.compression import compress, decompress
from tidings.protocol.batches.record_batch import HEADER_BYTES, read_header, rewritten
from tidings.protocol.batches.records import NO_PRODUCER, with_header
from tidings.protocol.batches.varints import read_varint, varint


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
    plain = bytes(decompress(header.compression_code, memoryview(data)[HEADER_BYTES:]))
    records: list[bytes] = []
    end = 0
    for _ in range(header.record_count):
        length, start = read_varint(plain, end)
        _, before_delta = read_varint(plain, start + 1)
        delta, after_delta = read_varint(plain, before_delta)
        end = start + length
        if delta + gap >= 0 and delta not in omitted_deltas:
            body = plain[start:before_delta] + varint(delta + gap) + plain[after_delta:end]
            records.append(varint(len(body)) + body)
    return rewritten(
        data,
        header._replace(
            last_offset_delta=header.last_offset_delta + gap, record_count=len(records)
        ),
        attributes=header.attributes,
        max_timestamp_ms=header.max_timestamp_ms,
        records=compress(header.compression_code, b"".join(records)),
    )
