"""Reads as many batches as a member of a share group can acquire.

A ShareFetch request allows 50 MiB by default, but only 500 records.
"""

from contextlib import suppress

from tidings.engine.calls.base import reader_of
from tidings.engine.log import Log
from tidings.engine.read.batches import RecordBatch, size_of_batches
from tidings.errors import OffsetOutOfRange
from tidings.protocol.batches.record_batch import read_header
from tidings.types import Offset, TopicPartition

BATCHES_MAX = 1000
"""No further read begins once the result has this many batches."""


async def read_records(
    log: Log, name: TopicPartition, offset: Offset, size_bytes_max: int, record_count: int
) -> list[RecordBatch]:
    """Return the batches from an offset on, up to about a number of records; see `Log.fetch`.

    The result is empty if the offset was just deleted.
    """
    batches: list[RecordBatch] = []
    offsets_per_record = 1
    with suppress(OffsetOutOfRange):
        while record_count > 0 and len(batches) < BATCHES_MAX:
            span = offsets_per_record * record_count
            size_bytes = await reader_of(log).size_of_fetch(name, offset, size_bytes_max, span)
            if not size_bytes or (batches and size_bytes > size_bytes_max):
                break
            if not (read := await log.fetch(name, offset, size_bytes)):
                break
            batches += read
            if read[-1].last_offset + 1 < offset + span:
                break
            # The index counts offsets, but markers and compacted offsets have no record to deliver.
            headers = (read_header(batch.data) for batch in read)
            record_count -= sum(header.record_count for header in headers if not header.is_control)
            size_bytes_max -= size_of_batches(read)
            offset, offsets_per_record = Offset(read[-1].last_offset + 1), 2 * offsets_per_record
    return batches
