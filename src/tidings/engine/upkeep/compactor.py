"""The compactor: chooses which partitions to compact, based on their topic configs.

    cleanup.policy              includes `compact`, with or without `delete`
    min.cleanable.dirty.ratio   a partition is compacted once more than this share of it is new …
    max.compaction.lag.ms       … or its oldest new record is as old as this
    min.compaction.lag.ms       younger records are not compacted
    segment.ms, segment.bytes   a record is compacted only if it is this old, or if this many bytes
                                follow it; newer ones correspond to Kafka's active segment
    delete.retention.ms         a tombstone stays this long after its first compaction

`compaction` does the work. Several nodes may do it at the same time.
"""

import asyncio
from collections.abc import Callable
from typing import NamedTuple

import msgspec

from tidings.core.extents import begin_before, compacted_part, end_of
from tidings.core.pages import IndexEnd, IndexEntry, covers
from tidings.core.partition import Partition
from tidings.core.topics import Topic
from tidings.engine.journal import Journal
from tidings.engine.read.reader import Reader
from tidings.engine.settings import Settings
from tidings.engine.upkeep.chore import Chore
from tidings.engine.upkeep.compaction import BatchFormat, Compaction, CompactionPlan, Expiry
from tidings.engine.upkeep.schedule import Schedule
from tidings.engine.upkeep.workspace import Workspace
from tidings.engine.write.lane import Lane
from tidings.engine.write.preference import Preference
from tidings.inputs.topic_configs import TopicConfig, TopicDefaults
from tidings.ports import Clock
from tidings.types import Offset, TopicPartition

_FOREVER_MS = 2**63 - 1


class _ActiveSegment(NamedTuple):
    """The first batch of a partition that was too new to compact, as of the last round."""

    topic_id: bytes
    config: TopicConfig
    first: IndexEntry


class _Cleaned(msgspec.Struct, frozen=True):
    """The byte positions at which a partition starts and at which its compacted part ends."""

    start_bytes: int
    end_bytes: int

    @classmethod
    def of(cls, partition: Partition) -> "_Cleaned":
        start, extents = partition.start_bytes, compacted_part(partition.extents)
        return cls(start, max(start, extents[-1].end_bytes if extents else start))

    def dirty_share(self, end_bytes: int) -> float:
        """Return the fraction of the bytes below `end_bytes` that is not compacted yet."""
        if end_bytes <= self.end_bytes:
            return 0.0
        return (end_bytes - self.end_bytes) / (end_bytes - self.start_bytes)


class Compactor:
    """Compacts partitions on one node, in rounds timed by a `Schedule`."""

    def __init__(
        self,
        journal: Journal,
        reader: Reader,
        clock: Clock,
        lane: Lane,
        topic_defaults: TopicDefaults,
        *,
        workspace: Workspace,
        batch_format: BatchFormat | None,
        preference: Preference,
        settings: Settings,
    ) -> None:
        """`lane` must not be shared. If `batch_format` is None, compaction is disabled."""
        self._journal = journal
        self._reader = reader
        self._clock = clock
        self._lane = lane
        self._workspace = workspace
        self._topic_defaults = topic_defaults
        self._format = batch_format
        self._settings = settings
        self._schedule = Schedule(
            preference, settings.compaction_interval_s, is_alone=journal.store.is_exclusive
        )
        self._chore: Chore[TopicPartition] = Chore("compacting")
        # Set after the first round.
        self.has_looked = asyncio.Event()
        # Spares the index reads of candidates whose records wait for days.
        self._active: dict[TopicPartition, _ActiveSegment] = {}
        # See `Log.hold_records`.
        self.hold: Callable[[TopicPartition], Offset | None] = lambda _: None

    def set_interval(self, interval_s: float | None) -> None:
        """See `Log.set_compaction_interval`."""
        self._schedule.set_interval(interval_s or self._settings.compaction_interval_s)

    async def run(self) -> None:
        """Compact partitions at intervals, until cancelled."""
        await self._journal.recovered.wait()
        if self._format is None or not self._journal.state.page_format.has_segments:
            self.has_looked.set()
            return
        if self._schedule.skip_first_if_new(self._journal):
            self.has_looked.set()
        while True:
            await self._schedule.next()
            if self._journal.state.partitions:
                await self._chore.do(self._dirtiest(), self._compact)
            self.has_looked.set()

    def _dirtiest(self) -> list[TopicPartition]:
        """Return the candidate partitions, highest dirty ratio first."""
        state = self._journal.state
        shares: dict[TopicPartition, float] = {}
        for topic, topic_state in state.topics.items():
            config = self._topic_defaults.resolve(topic_state.configs)
            if not config.compacts:
                continue
            has_deadline = config.max_compaction_lag_ms < _FOREVER_MS
            for number in range(topic_state.partition_count):
                name = TopicPartition(topic, number)
                partition = state.partitions.get(name)
                share = (
                    _Cleaned.of(partition).dirty_share(partition.end_bytes) if partition else 0.0
                )
                if share > config.min_cleanable_dirty_ratio or (share and has_deadline):
                    shares[name] = share
        self._active = {name: active for name, active in self._active.items() if name in shares}
        return sorted(shares, key=lambda name: -shares[name])

    async def _compact(self, name: TopicPartition) -> None:
        plan = await self._plan(name)
        if plan is not None:
            assert self._format is not None, "compaction is only due if a batch format is set"
            await Compaction(
                plan,
                self._reader,
                self._lane,
                self._workspace,
                batch_format=self._format,
                settings=self._settings,
            ).run()

    async def _plan(self, name: TopicPartition) -> CompactionPlan | None:
        """Return a compaction plan for a partition; None if compaction is not due."""
        state = self._journal.state
        topic, partition = state.topics.get(name.topic), state.partitions.get(name)
        if topic is None or partition is None:
            return None
        config = self._topic_defaults.resolve(topic.configs)
        if not config.compacts:
            return None
        now_ms = self._clock.now_ms()
        extents, start = partition.extents, partition.log_start_offset
        dirty = max(start, end_of(compacted_part(extents)))
        aborted, cleaned = list(partition.isolation.aborted), _Cleaned.of(partition)
        end = begin_before(extents, await self._end(name, topic, partition, dirty, now_ms))
        if end <= dirty:
            return None
        end_bytes = await self._reader.bytes_before(name, end)
        if cleaned.dirty_share(end_bytes) <= config.min_cleanable_dirty_ratio:
            late_ms = now_ms - config.max_compaction_lag_ms
            if await self._first_after(name, dirty, Offset(dirty + 1), late_ms) == dirty:
                return None
        expiry = Expiry(now_ms, config.delete_retention_ms)
        return CompactionPlan(name, topic.topic_id, extents, start, dirty, end, aborted, expiry)

    async def _end(
        self, name: TopicPartition, topic: Topic, partition: Partition, dirty: Offset, now_ms: int
    ) -> Offset:
        """Return the offset up to which a partition may be compacted now."""
        config = self._topic_defaults.resolve(topic.configs)
        end, closed_bytes = partition.stable_offset, partition.end_bytes - config.segment_bytes
        # Like Kafka, count the time between timestamps too, as when a producer replays history.
        rolled_ms = partition.highest_ms - min(config.segment_ms, config.max_compaction_lag_ms)
        closed_ms = await self._closed_ms(name, dirty, config, now_ms)

        def may_be_active(part: IndexEnd) -> bool:
            return part.end_bytes > closed_bytes and part.highest_ms >= rolled_ms

        def is_active(entry: IndexEntry) -> bool:
            return entry.appended_ms > closed_ms and may_be_active(entry)

        known = self._active.get(name)
        first, start = None, dirty
        if known and known[:2] == (topic.topic_id, config) and known.first.base_offset >= dirty:
            first, start = known.first, known.first.base_offset
        if first is None or not is_active(first):
            first = await self._reader.first(name, start, end, may_be_active, is_active)
        if first is not None:
            self._active[name] = _ActiveSegment(topic.topic_id, config, first)
            end = min(end, first.base_offset)
        if config.min_compaction_lag_ms:
            end = await self._first_after(name, dirty, end, now_ms - config.min_compaction_lag_ms)
        protected_offset = self.hold(name)
        # Do not compact away records that an Iceberg table has not read yet.
        return end if protected_offset is None else min(end, max(dirty, protected_offset))

    async def _closed_ms(
        self, name: TopicPartition, dirty: Offset, config: TopicConfig, now_ms: int
    ) -> int:
        """Return the append time up to which records are old enough to be compacted."""
        lag_ms = config.max_compaction_lag_ms
        closed_ms = now_ms - min(config.segment_ms, lag_ms)
        if lag_ms < _FOREVER_MS and (oldest := await self._reader.find(name, covers(dirty))):
            # As in Kafka, the deadline closes the segment of the oldest record. Otherwise further
            # records would reach it in every round, and each round would read the whole partition.
            deadline_ms = oldest[0].appended_ms + lag_ms
            if deadline_ms <= now_ms:
                return max(closed_ms, deadline_ms)
        return closed_ms

    async def _first_after(
        self, name: TopicPartition, start: Offset, end: Offset, time_ms: int
    ) -> Offset:
        """Return the base offset of the first batch with a record newer than `time_ms`.

        Return `end` if there is no such batch.
        """
        first = await self._reader.first(
            name,
            start,
            end,
            lambda part: part.highest_ms > time_ms,
            # The running maximum timestamp may come from an earlier batch.
            lambda entry: entry.max_timestamp_ms > time_ms,
        )
        return end if first is None else min(end, first.base_offset)
