"""Splits a partition's records field in a Fetch response into record batches."""

from collections.abc import Iterator

from tidings.errors import Unavailable
from tidings.protocol.batches.record_batch import HEADER_BYTES, MAGIC, read_header
from tidings.protocol.wire.decoding import Cursor

_LENGTH_PREFIX_BYTES = 12


def batches_of(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield (base offset, batch) for each complete batch.

    A truncated batch at the end is skipped; the next fetch returns it again.
    """
    cursor = Cursor(data)
    while cursor.position + HEADER_BYTES <= len(data):
        header = read_header(data[cursor.position : cursor.position + HEADER_BYTES])
        size = _LENGTH_PREFIX_BYTES + header.length_bytes
        if cursor.position + size > len(data):
            return
        if header.magic != MAGIC:
            raise Unavailable(
                "the topic has records in the pre-0.11 message format, which Tidings does not read"
            )
        yield header.base_offset, bytes(cursor.take(size))


def end_of(data: bytes) -> int:
    """Return the offset after the last complete batch in `data`, or 0 if there is none."""
    return max(
        (base + read_header(batch).last_offset_delta + 1 for base, batch in batches_of(data)),
        default=0,
    )
