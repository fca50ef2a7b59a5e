"""Reads the committed records of a topic, as stored batches."""

from collections.abc import Sequence

from tidings.core.isolation import AbortedRanges
from tidings.engine.log import Log
from tidings.engine.read.batches import RecordBatch
from tidings.errors import OffsetOutOfRange, UnknownTopicOrPartition
from tidings.protocol.batches.record_batch import read_header
from tidings.services.iceberg.format import StoredBatch
from tidings.topics.aborted import is_aborted
from tidings.types import Offset, TopicPartition

FETCH_BYTES_MAX = 1024 * 1024
"""The maximum number of bytes per fetch."""


class CommittedRecords:
    """Reads a topic's committed records, from the given offsets to the last stable offsets.

    Aborted records and transaction markers are skipped. For each partition, `offsets` holds the
    offset after the last record passed to `take`.
    """

    def __init__(self, log: Log, topic: str, offsets: Sequence[int]) -> None:
        """A partition that is missing from `offsets` is read from its first record."""
        self._log = log
        self._topic = topic
        topic_state = log.state.topics.get(topic)
        if topic_state is None:
            raise UnknownTopicOrPartition(f"topic {topic} does not exist")
        self._topic_id = topic_state.topic_id
        names = [TopicPartition(topic, number) for number in range(topic_state.partition_count)]
        self._ends = [log.state.stable_offset(name) for name in names]
        self.missed = 0
        """The number of records that were deleted before they could be read."""
        self.offsets = [*offsets, *(0 for _ in names[len(offsets) :])]
        for name in names:
            start = log.state.log_start_offset(name)
            if self.offsets[name.partition] < start:
                # Records that were deleted before the table existed do not count as missed.
                is_known = name.partition < len(offsets)
                if is_known:
                    self.missed += start - self.offsets[name.partition]
                self.offsets[name.partition] = start
        self._partition = 0

    @property
    def count(self) -> int:
        """The number of offsets left to read."""
        return sum(
            max(end - offset, 0) for end, offset in zip(self._ends, self.offsets, strict=True)
        )

    async def next(self) -> list[StoredBatch]:
        """Return the next batches, all from one partition, or an empty list at the end.

        Raises:
            UnknownTopicOrPartition: The topic was deleted.
            Unavailable: A store did not respond.
            Corrupt: A store returned data that differs from what was written.
        """
        while self._partition < len(self._ends):
            number = self._partition
            name, offset = TopicPartition(self._topic, number), self.offsets[number]
            if offset >= self._ends[number]:
                self._partition += 1
                continue
            try:
                fetched = await self._log.fetch(name, Offset(offset), FETCH_BYTES_MAX)
            except OffsetOutOfRange:
                self._check_topic()
                start = self._log.state.log_start_offset(name)
                if start <= offset:
                    raise
                self.missed += start - offset
                self.offsets[number] = start
                continue
            self._check_topic()
            batches = self._committed_of(name, offset, fetched)
            if batches:
                return batches
            # Compaction has removed the remaining records.
            self.offsets[number] = self._ends[number]
        return []

    def take(self, batches: Sequence[StoredBatch]) -> None:
        """Advance the offsets past `batches`, which must be a prefix of the result of `next`."""
        for batch in batches:
            self.offsets[batch.partition] = batch.last_offset + 1

    def _check_topic(self) -> None:
        topic = self._log.state.topics.get(self._topic)
        if topic is None or topic.topic_id != self._topic_id:
            raise UnknownTopicOrPartition(f"the topic {self._topic} was deleted")

    def _committed_of(
        self, name: TopicPartition, offset: int, batches: Sequence[RecordBatch]
    ) -> list[StoredBatch]:
        """Return the batches below the end offset, emptying markers and aborted batches."""
        end = self._ends[name.partition]
        batches = [batch for batch in batches if batch.base_offset < end]
        if not batches:
            return []
        start, stop = batches[0].base_offset, Offset(batches[-1].last_offset + 1)
        aborted = AbortedRanges(self._log.state.aborted_between(name, start, stop))
        return [
            StoredBatch(
                name.partition,
                offset,
                batch.base_offset,
                batch.last_offset,
                b"" if _is_hidden(batch, aborted) else bytes(batch.data),
            )
            for batch in batches
        ]


def _is_hidden(batch: RecordBatch, aborted: AbortedRanges) -> bool:
    return read_header(batch.data).is_control or is_aborted(batch, aborted)
