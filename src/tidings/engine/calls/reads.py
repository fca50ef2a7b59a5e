"""Reads records and end offsets, and waits for new records."""

from collections.abc import Mapping, Sequence

from tidings.engine.calls.base import Calls
from tidings.engine.read.batches import RecordBatch
from tidings.engine.watch import Watch, Watchers
from tidings.types import Offset, TopicPartition


class ReadCalls(Calls):
    """The methods of `Log` for reads."""

    async def fetch(
        self,
        name: TopicPartition,
        offset: Offset,
        size_bytes_max: int,
        *,
        joins: bool = False,
        may_exceed: bool = True,
    ) -> list[RecordBatch]:
        """Return record batches in order, starting with the one that holds `offset`.

        Records that another node has just appended may be missing. This node catches up with the
        journal before it rejects a partition or an offset. See `Reader.fetch`.

        Raises:
            UnknownTopicOrPartition: There is no such partition.
            OffsetOutOfRange: The offset is below the log start offset or beyond the end.
            Unavailable: A store did not respond.
            Corrupt: Stored data is damaged or lost.
        """
        return await self._reader.fetch_current(
            name, offset, size_bytes_max, joins=joins, may_exceed=may_exceed
        )

    def backlog_bytes(self, name: TopicPartition, offset: Offset, *, is_committed: bool) -> float:
        """Return how many bytes can be read from `offset` on; see `Reader.backlog_bytes`."""
        return self._reader.backlog_bytes(name, offset, is_committed=is_committed)

    @property
    def read_failure_counts(self) -> Mapping[str, int]:
        """The number of reads that failed, by reason: "unavailable" or "lost"."""
        return self._reader.failure_counts

    async def batch_for_time(
        self, name: TopicPartition, timestamp_ms: int, start: int = 0
    ) -> RecordBatch | None:
        """Find the first batch at or after offset `start` with max timestamp >= `timestamp_ms`.

        Call `barrier` first, so that no record is missed.

        Raises:
            UnknownTopicOrPartition, Unavailable, Corrupt: See `fetch`.
        """
        return await self._reader.batch_for_time(name, timestamp_ms, start)

    async def newest_batch_by_time(
        self, name: TopicPartition, start: int = 0
    ) -> RecordBatch | None:
        """Return the batch with the highest timestamp at or after offset `start`, or None.

        Call `barrier` first, so that no record is missed.

        Raises:
            UnknownTopicOrPartition, Unavailable, Corrupt: See `fetch`.
        """
        return await self._reader.newest_batch_by_time(name, start)

    def watch(self, partitions: Sequence[TopicPartition]) -> Watch:
        """Watch partitions for new records: `with log.watch(…) as watch: … await watch.wait()`.

        Open the watch before fetching, so that it reports all records that the fetch did not
        return.
        """
        return Watch(self.watchers, partitions)

    @property
    def watchers(self) -> Watchers:
        """The readers that are waiting for records."""
        return self._parts.watchers

    async def known_end_offset(self, name: TopicPartition) -> Offset:
        """Return a partition's last known end offset (possibly stale), or 0 if it is unknown."""
        await self.journal.recovered.wait()
        return self.state.end_offset(name)

    async def end_offset(self, name: TopicPartition) -> Offset:
        """Return a partition's current end offset: the offset of its next record.

        Raises:
            Unavailable: The order store did not respond.
        """
        await self.journal.barrier()
        return self.state.end_offset(name)
