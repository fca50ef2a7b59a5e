"""Fits the batches of a Kafka partition into one whose offsets are dense (P1).

Compaction and aborted transactions leave gaps between the batches that are copied. The batch after
a gap is stored as if it began there and compaction had removed its first records. Kafka creates
such batches too, so every client reads them. All other batches are stored as they are.
"""

from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import NamedTuple

from tidings.client.consumer import Fetched
from tidings.core.limits import RECORD_COUNT_MAX
from tidings.engine.log import NewBatch
from tidings.errors import Corrupt, InvalidRequest
from tidings.maintenance.kafka_copy.snapshot import Diverged, describe
from tidings.protocol.batches.fetched import batches_of, naming_partition
from tidings.protocol.batches.gaps import empty_batch, rebased
from tidings.protocol.batches.record_batch import (
    BatchHeader,
    has_valid_crc,
    read_header,
    stamped,
)
from tidings.protocol.batches.records import RecordFields, decode_batch
from tidings.types import Offset, TopicPartition


class SourceBatch(NamedTuple):
    """A batch at the source."""

    header: BatchHeader
    data: bytes
    """The batch without its base offset and leader epoch, which brokers set when they serve it."""
    end_offset: int
    is_aborted: bool


def source_batches(name: TopicPartition, fetched: Fetched) -> Iterator[SourceBatch]:
    """Yield the batches of a response. Raises `Corrupt` at one that is damaged."""
    aborted = fetched.aborted
    with naming_partition(name):
        for base, data in batches_of(fetched.data):
            if not has_valid_crc(data):
                raise Corrupt(
                    f"the source's batch at offset {base} in {describe(name)} fails its CRC"
                )
            header = read_header(data)
            end = base + header.last_offset_delta + 1
            yield SourceBatch(header, b"".join(stamped(data, Offset(0))), end, base in aborted)


def without(batch: SourceBatch, offsets: Collection[int]) -> SourceBatch:
    """Return a batch without the records at some offsets. It must be decodable if it has any."""
    base = batch.header.base_offset
    deltas = [offset - base for offset in offsets if base <= offset < batch.end_offset]
    if not deltas:
        return batch
    data = rebased(batch.data, 0, deltas)
    header = batch.header._replace(record_count=read_header(data).record_count)
    return batch._replace(header=header, data=data)


def placed(name: TopicPartition, batch: SourceBatch, end_offset: int) -> Iterator[NewBatch]:
    """Yield the appends that give a batch its offsets in a partition that ends at `end_offset`.

    If the partition ends within the batch, the records before its end are left out.

    Raises:
        Diverged: The partition ends within a batch that cannot be decoded.
    """
    header, data, base = batch.header, batch.data, batch.header.base_offset
    if end_offset != base and batch.end_offset - end_offset <= RECORD_COUNT_MAX:
        # Records that cannot be decoded stay as they are.
        with suppress(InvalidRequest):
            moved = rebased(data, base - end_offset)
            if records_by_offset(moved, end_offset) == records_by_offset(data, base, end_offset):
                data, base = moved, end_offset
    if base < end_offset:
        raise Diverged(name.topic, f"{describe(name)} starts within a batch that cannot be decoded")
    yield from fillers(name, end_offset, base)
    time_ms = max(header.max_timestamp_ms, -1)
    yield NewBatch(name, data, batch.end_offset - base, None, time_ms, expected_offset=base)


def fillers(name: TopicPartition, from_offset: int, to_offset: int) -> Iterator[NewBatch]:
    """Yield empty batches that cover a range of offsets. Some clients are slow to skip these."""
    for base in range(from_offset, to_offset, RECORD_COUNT_MAX):
        count = min(to_offset - base, RECORD_COUNT_MAX)
        # With -1 the index would take the current time, and retention would stop here.
        yield NewBatch(name, empty_batch(count), count, max_timestamp_ms=0, expected_offset=base)


def records_by_offset(data: bytes, base_offset: int, start: int = 0) -> dict[int, RecordFields]:
    """Decode a batch from `start` on. Raises `InvalidRequest` if it is malformed or too large."""
    records = ((base_offset + delta, fields) for delta, fields in decode_batch(data))
    return {offset: fields for offset, fields in records if offset >= start}
