"""Reads as many batches as a member of a share group can acquire.

A ShareFetch request allows 50 MiB by default, but only 500 records.
"""

from contextlib import suppress

from tidings.core.partition import Partition
from tidings.engine.calls.base import reader_of
from tidings.engine.log import Log
from tidings.engine.read.batches import RecordBatch, size_of_batches
from tidings.engine.read.cache import Cache
from tidings.errors import OffsetOutOfRange
from tidings.protocol.batches.record_batch import read_header
from tidings.topics.share_documents import ShareKey
from tidings.types import Offset, TopicPartition

BATCHES_MAX = 1000
"""No further read begins once the result has this many batches."""

KEPT_BYTES_MAX = 16 * 1024 * 1024
"""The total size of the batches that are kept, because only a part of their records was needed."""


class ShareReader:
    """Reads each batch once, even if members take its records one at a time."""

    def __init__(self, log: Log) -> None:
        self._log = log
        self._kept: Cache[ShareKey, tuple[Partition, RecordBatch]] = Cache(KEPT_BYTES_MAX)

    async def read(
        self, key: ShareKey, name: TopicPartition, offsets: range, size_bytes_max: int
    ) -> list[RecordBatch]:
        """Return batches from the first offset on, with about as many records as offsets.

        The result is empty if that offset was just deleted. See `Log.fetch` for the errors.
        """
        partition = self._log.state.partitions[name]
        if kept := self._kept.get(key):
            # The state has new partitions after the order store has gone back.
            origin, batch = kept
            is_current = origin is partition and batch.base_offset >= partition.compacted_offset
            if is_current and batch.base_offset <= offsets[0] and offsets[-1] <= batch.last_offset:
                if offsets[-1] == batch.last_offset:
                    self._kept.drop(key)
                return [batch]
            self._kept.drop(key)
        batches = await _read(self._log, name, Offset(offsets[0]), size_bytes_max, len(offsets))
        current = self._log.state.partitions.get(name)
        if current and partition is current and batches and batches[-1].last_offset > offsets[-1]:
            self._kept.put(key, (current, batches[-1]), len(batches[-1].data))
        return batches


async def _read(
    log: Log, name: TopicPartition, offset: Offset, size_bytes_max: int, record_count: int
) -> list[RecordBatch]:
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
