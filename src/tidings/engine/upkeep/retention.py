"""Retention: deletes expired records by moving log start offsets forward.

    retention.ms      deletes batches whose newest record is older
    retention.bytes   deletes the oldest batches while at least this many bytes remain

Topics whose `cleanup.policy` does not include `delete` keep everything.

Deletion stops at the first unexpired batch. Each round scans all partitions, and deletes all
expired records of a partition at once. Their space is freed later. Partitions share index pages, so
one `search` first finds the batches on both sides of the new start for many of them.

The log start offset moves to the end of the last expired batch, and not across a gap that follows
it. A consumer whose position is in that gap has lost nothing, and must not be out of range.
"""

import logging
from collections.abc import Callable, Sequence

import msgspec

from tidings.core.entry import DeleteRecords
from tidings.core.pages import IndexEntry, IndexPredicate, from_offset
from tidings.core.partition import Partition
from tidings.engine.journal import Journal
from tidings.engine.read.reader import Reader
from tidings.engine.upkeep.due import Thresholds, retention_thresholds
from tidings.engine.upkeep.jobs import ExpireRecords, Outcome, Report, SearchExpired
from tidings.inputs.topic_configs import TopicDefaults
from tidings.pacing import Pace, slices
from tidings.ports import Clock
from tidings.types import Offset, TopicPartition

logger = logging.getLogger(__name__)


class _Searched(msgspec.Struct):
    """What a shared search has found in the pages of a partition."""

    partition: Partition
    start: Offset
    due: Thresholds
    kept: IndexEntry | None = None
    """The first batch from `start` on that `due.may_keep`."""
    last: IndexEntry | None = None
    """The batch before that one, or else the last one in a page."""


class Retention:
    """Finds expired records on one node."""

    def __init__(
        self, journal: Journal, reader: Reader, clock: Clock, topic_defaults: TopicDefaults
    ) -> None:
        self._journal = journal
        self._reader = reader
        self._clock = clock
        self._topic_defaults = topic_defaults
        self._searched: dict[TopicPartition, _Searched] = {}
        # See `Log.hold_records`.
        self.hold: Callable[[TopicPartition], Offset | None] = lambda _: None

    async def search(self, job: SearchExpired) -> Report:
        """Prepare `expire` for many partitions. It searches alone for what is not found here."""
        searched = self._searched = {}
        async for chunk in slices(job.partitions):
            for name in chunk:
                if due := self._due(name, applies_defaults=job.applies_defaults):
                    partition = self._journal.state.partitions[name]
                    searched[name] = _Searched(partition, partition.log_start_offset, due)
        find_together = self._reader.searches.find_together
        kept = await find_together(
            (name, from_offset(each.start, each.due.may_keep)) for name, each in searched.items()
        )
        ends: dict[TopicPartition, IndexPredicate] = {}
        async for name, each in Pace().over(searched.items()):
            each.kept = first = kept.get(name)
            if first and first.base_offset > each.start:
                ends[name] = _reaching_byte(each.start, _start_bytes(first))
            elif (spine := each.partition.spine) and not each.due.may_keep(spine[0]):
                ends[name] = _reaching_byte(each.start, spine[0].end_bytes)
        async for name, last in Pace().over((await find_together(ends.items())).items()):
            searched[name].last = last
        return Report(Outcome.CLEAN)

    async def expire(self, job: ExpireRecords) -> Report:
        """Return the operation that deletes the expired records that nobody holds, if any.

        Raises:
            UnknownTopicOrPartition, Unavailable, Corrupt: See `Reader.fetch`.
        """
        deletion = await self._plan(job.partition, applies_defaults=job.applies_defaults)
        return Report(Outcome.DONE, operations=[deletion]) if deletion else Report(Outcome.CLEAN)

    async def _plan(self, name: TopicPartition, *, applies_defaults: bool) -> DeleteRecords | None:
        due = self._due(name, applies_defaults=applies_defaults)
        searched = self._searched.pop(name, None)
        deletion = await self._find_expired(name, due, searched) if due else None
        held = self.hold(name) if deletion else None
        if deletion is None or held is None or held >= deletion.before_offset:
            return deletion
        if held <= self._journal.state.log_start_offset(name):
            return None
        held_bytes = await self._reader.bytes_before(name, held)
        return DeleteRecords(name, held, held_bytes, deletion.topic_id)

    async def find_expired(self, name: TopicPartition) -> DeleteRecords | None:
        """Return an operation that deletes the expired records of a partition, if any.

        Raises:
            UnknownTopicOrPartition, Unavailable, Corrupt: See `Reader.fetch`.
        """
        due = self._due(name, applies_defaults=True)
        return await self._find_expired(name, due, None) if due else None

    def _due(self, name: TopicPartition, *, applies_defaults: bool) -> Thresholds | None:
        state, now_ms = self._journal.state, self._clock.now_ms()
        return retention_thresholds(
            state, name, self._topic_defaults, now_ms, applies_defaults=applies_defaults
        )

    async def _find_expired(
        self, name: TopicPartition, due: Thresholds, searched: _Searched | None
    ) -> DeleteRecords | None:
        # These values are read first, because the partition may change while the index is read.
        state = self._journal.state
        topic, partition = state.topics[name.topic], state.partitions[name]
        start, compacted = partition.log_start_offset, partition.compacted_offset
        before, before_bytes = partition.end_offset, partition.end_bytes
        kept = last = None
        is_current = searched and searched.partition is partition and searched.start == start
        if searched and is_current and not partition.extents and due.includes(searched.due):
            due, kept, last = searched.due, searched.kept, searched.last
        if kept is None or not due.keeps(kept):
            kept = await self._reader.first(name, start, before, due.may_keep, due.keeps)
        now = self._journal.state.partitions.get(name)
        if now is None or now.compacted_offset > compacted:
            # The search may have missed batches that have moved from a purged page to an extent.
            return None
        if kept is not None:
            before, before_bytes = kept.base_offset, _start_bytes(kept)
        while before > start:
            if last is None or last.end_bytes != before_bytes:
                entries = await self._reader.find(name, _reaching_byte(start, before_bytes))
                last = entries[0] if entries else None
            if last is None or last.last_offset >= before:
                break
            if not due.is_recent_gap(last):
                return DeleteRecords(
                    name, Offset(last.last_offset + 1), last.end_bytes, topic.topic_id
                )
            before, before_bytes, last = last.base_offset, _start_bytes(last), None
        return None


def _reaching_byte(start: Offset, end_bytes: int) -> IndexPredicate:
    """Return the predicate of the first batch from `start` on that reaches a byte position.

    Unlike offsets, byte positions have no gaps. A concurrent compaction can only raise them.
    """
    return from_offset(start, lambda part: part.end_bytes >= end_bytes)


def _start_bytes(entry: IndexEntry) -> int:
    return entry.end_bytes - entry.where.size_bytes


def log_deletions(deletions: Sequence[DeleteRecords]) -> None:
    """Log the deletions of one submission."""
    first = deletions[0]
    others = f", and records of {len(deletions) - 1} other partitions" if deletions[1:] else ""
    logger.info(
        "retention deleted the records of %s-%d before offset %d%s",
        *first.partition,
        first.before_offset,
        others,
    )
