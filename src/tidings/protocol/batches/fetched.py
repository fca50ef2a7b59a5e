"""Splits a partition's records field in a Fetch response into record batches."""

from collections.abc import Iterator
from contextlib import contextmanager

from tidings.errors import Unavailable
from tidings.protocol.batches.record_batch import HEADER_BYTES, MAGIC, read_header
from tidings.protocol.wire.decoding import Cursor
from tidings.types import TopicPartition

_LENGTH_PREFIX_BYTES = 12
_MAGIC_POSITION = 16


class OldFormat(Unavailable):
    """Records have a message format before v2."""


@contextmanager
def naming_partition(name: TopicPartition) -> Iterator[None]:
    """Add the partition to the message of an `OldFormat`, for a reader of several topics."""
    try:
        yield
    except OldFormat as error:
        raise OldFormat(f"partition {name.partition} of {name.topic}: {error}") from None


def batches_of(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield (base offset, batch) for each complete batch.

    A truncated batch at the end is skipped; the next fetch returns it again.
    """
    cursor = Cursor(data)
    while cursor.position + _MAGIC_POSITION < len(data):
        # A message of an old format may be shorter than a batch's header.
        if (magic := data[cursor.position + _MAGIC_POSITION]) != MAGIC:
            raise OldFormat(
                f"the topic has records in the pre-0.11 message format v{magic}, which Tidings "
                "does not read"
            )
        if cursor.position + HEADER_BYTES > len(data):
            return
        header = read_header(data[cursor.position : cursor.position + HEADER_BYTES])
        size = _LENGTH_PREFIX_BYTES + header.length_bytes
        if cursor.position + size > len(data):
            return
        yield header.base_offset, bytes(cursor.take(size))


def end_of(data: bytes) -> int:
    """Return the offset after the last complete batch in `data`, or 0 if there is none."""
    return max(
        (base + read_header(batch).last_offset_delta + 1 for base, batch in batches_of(data)),
        default=0,
    )
