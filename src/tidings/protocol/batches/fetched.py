"""Splits a partition's records field in a Fetch response into record batches."""

import struct
from collections.abc import Iterator
from contextlib import contextmanager

from tidings.errors import InvalidRequest, Unavailable
from tidings.protocol.batches.record_batch import AT_MAGIC, HEADER_BYTES, MAGIC
from tidings.types import TopicPartition

_LENGTH_PREFIX_BYTES = 12
_PLACE = struct.Struct(">qi11xi")
"""The base offset, the length and the last offset delta of a batch."""


class OldFormat(Unavailable):
    """Records have a message format before v2."""


@contextmanager
def naming_partition(name: TopicPartition) -> Iterator[None]:
    """Add the partition to the message of an `OldFormat`, for a reader of several topics."""
    try:
        yield
    except OldFormat as error:
        raise OldFormat(f"partition {name.partition} of {name.topic}: {error}") from None


def batches_of[Data: (bytes, memoryview)](data: Data) -> Iterator[tuple[int, Data]]:
    """Yield (base offset, batch) for each complete batch.

    A truncated batch at the end is skipped; the next fetch returns it again.
    """
    return ((base_offset, data[start:end]) for base_offset, _, start, end in _bounds(data))


def end_of(data: bytes) -> int:
    """Return the offset after the last complete batch in `data`, or 0 if there is none."""
    return max((end_offset for _, end_offset, _, _ in _bounds(data)), default=0)


def _bounds(data: bytes | memoryview) -> Iterator[tuple[int, int, int, int]]:
    """Yield the base offset, the end offset, and the two positions of each complete batch."""
    start, size = 0, len(data)
    while start + AT_MAGIC < size:
        # A message of an old format may be shorter than a batch's header.
        if (magic := data[start + AT_MAGIC]) != MAGIC:
            raise OldFormat(
                f"the topic has records in the pre-0.11 message format v{magic}, which Tidings "
                "does not read"
            )
        if start + HEADER_BYTES > size:
            return
        base_offset, length, last_delta = _PLACE.unpack_from(data, start)
        end = start + _LENGTH_PREFIX_BYTES + length
        if end < start + HEADER_BYTES:
            raise InvalidRequest(f"the batch at offset {base_offset} is shorter than its header")
        if end > size:
            return
        yield base_offset, base_offset + last_delta + 1, start, end
        start = end
