"""The compactor: chooses which partitions to compact, based on their topic configs.

    cleanup.policy              includes `compact`, with or without `delete`
    min.cleanable.dirty.ratio   a partition is compacted once more than this share of it is new …
    max.compaction.lag.ms       … or its oldest new record is as old as this
    min.compaction.lag.ms       younger records are not compacted
    segment.ms, segment.bytes   records in the open index page are compacted if they are this old,
                                or if this many bytes follow them
    delete.retention.ms         a tombstone stays this long after its first compaction

`compaction` does the work. Several nodes may do it at the same time.
"""

import asyncio
from collections.abc import Callable, Mapping
from typing import NamedTuple

from tidings.core.extents import begin_before, compacted_part, end_of
from tidings.core.levels import SHARED_LEVEL
from tidings.core.pages import Reaches, covers
from tidings.core.partition import Partition
from tidings.engine.journal import Journal
from tidings.engine.read.reader import Reader
from tidings.engine.settings import Settings
from tidings.engine.upkeep.chore import Chore
from tidings.engine.upkeep.compaction import BatchFormat, Compaction, Expiry, Plan
from tidings.engine.upkeep.schedule import Schedule
from tidings.engine.write.lane import Lane
from tidings.engine.write.preference import Preference
from tidings.ports import Clock
from tidings.types import Offset, TopicPartition

_DAY_MS = 24 * 60 * 60 * 1000

_FOREVER_MS = 2**63 - 1


class _Rules(NamedTuple):
    """When and how a topic is compacted."""

    dirty_ratio_min: float
    lag_min_ms: int
    lag_max_ms: int
    segment_ms: int
    segment_bytes: int
    delete_retention_ms: int


class _Cleaned(NamedTuple):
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
        *,
        batch_format: BatchFormat | None,
        preference: Preference,
        settings: Settings,
    ) -> None:
        """`lane` must not be shared. If `batch_format` is None, compaction is disabled."""
        self._journal = journal
        self._reader = reader
        self._clock = clock
        self._lane = lane
        self._format = batch_format
        self._preference = preference
        self._settings = settings
        self._chore: Chore[TopicPartition] = Chore("compacting")
        # Set after the first round.
        self.has_looked = asyncio.Event()
        # Configs for topics that do not set them.
        self.topic_defaults: Mapping[str, str] = {}
        # See `Log.hold_records`.
        self.hold: Callable[[TopicPartition], Offset | None] = lambda _: None

    async def run(self) -> None:
        """Compact partitions at intervals, until cancelled."""
        await self._journal.recovered.wait()
        if self._format is None or not self._journal.state.page_format.has_segments:
            self.has_looked.set()
            return
        schedule = Schedule(
            self._preference,
            self._settings.compaction_interval_s,
            is_alone=self._journal.store.is_exclusive,
        )
        while True:
            await schedule.next()
            if self._journal.state.level >= SHARED_LEVEL:
                await self._chore.do(self._dirtiest(), self._compact)
            self.has_looked.set()

    def _dirtiest(self) -> list[TopicPartition]:
        """Return the candidate partitions, highest dirty ratio first."""
        state = self._journal.state
        shares: dict[TopicPartition, float] = {}
        for topic, topic_state in state.topics.items():
            rules = self._rules(topic_state.configs)
            if rules is None:
                continue
            for number in range(topic_state.partition_count):
                name = TopicPartition(topic, number)
                partition = state.partitions.get(name)
                share = (
                    _Cleaned.of(partition).dirty_share(partition.end_bytes) if partition else 0.0
                )
                if share > rules.dirty_ratio_min or (share and rules.lag_max_ms < _FOREVER_MS):
                    shares[name] = share
        return sorted(shares, key=lambda name: -shares[name])

    def _rules(self, configs: Mapping[str, str]) -> _Rules | None:
        """Parse the compaction rules from topic configs; None if the topic is not compacted."""

        def value(key: str, default: str) -> str:
            return configs.get(key, self.topic_defaults.get(key, default))

        if "compact" not in [policy.strip() for policy in value("cleanup.policy", "").split(",")]:
            return None
        return _Rules(
            float(value("min.cleanable.dirty.ratio", "0.5")),
            int(value("min.compaction.lag.ms", "0")),
            int(value("max.compaction.lag.ms", str(_FOREVER_MS))),
            int(value("segment.ms", str(7 * _DAY_MS))),
            int(value("segment.bytes", str(1024**3))),
            int(value("delete.retention.ms", str(_DAY_MS))),
        )

    async def _compact(self, name: TopicPartition) -> None:
        plan = await self._plan(name)
        if plan is not None:
            assert self._format is not None, "compaction is only due if a batch format is set"
            await Compaction(plan, self._reader, self._lane, self._format, self._settings).run()

    async def _plan(self, name: TopicPartition) -> Plan | None:
        """Return a compaction plan for a partition; None if compaction is not due."""
        state = self._journal.state
        topic, partition = state.topics.get(name.topic), state.partitions.get(name)
        rules = self._rules(topic.configs) if topic else None
        if topic is None or partition is None or rules is None:
            return None
        now_ms = self._clock.now_ms()
        extents, start = partition.extents, partition.log_start_offset
        dirty = max(start, end_of(compacted_part(extents)))
        aborted, cleaned = list(partition.isolation.aborted), _Cleaned.of(partition)
        end = await self._end(name, partition, dirty, rules, now_ms)
        end = begin_before(extents, end)
        if end <= dirty:
            return None
        end_bytes = await self._reader.bytes_before(name, end)
        if cleaned.dirty_share(end_bytes) <= rules.dirty_ratio_min:
            late_ms = now_ms - rules.lag_max_ms
            if await self._first_after(name, dirty, Offset(dirty + 1), late_ms) == dirty:
                return None
        expiry = Expiry(now_ms, rules.delete_retention_ms)
        return Plan(name, topic.topic_id, extents, start, dirty, end, aborted, expiry)

    async def _end(
        self, name: TopicPartition, partition: Partition, dirty: Offset, rules: _Rules, now_ms: int
    ) -> Offset:
        """Return the offset up to which a partition may be compacted now."""
        end = partition.stable_offset
        # Records that are not in a durable page yet correspond to Kafka's active segment.
        active_ms = now_ms - min(rules.segment_ms, rules.lag_max_ms)
        active_bytes = partition.end_bytes - rules.segment_bytes
        offset = max(dirty, partition.durable_offset)
        while offset < end:
            entries = await self._reader.find(
                name, covers(offset), self._settings.fetch_batches_max
            )
            young = next(
                (
                    entry
                    for entry in entries
                    if entry.appended_ms > active_ms and entry.end_bytes > active_bytes
                ),
                None,
            )
            if young is not None or not entries:
                end = min(end, young.base_offset if young else offset)
            offset = Offset(entries[-1].last_offset + 1) if entries else end
        if rules.lag_min_ms:
            end = min(end, await self._first_after(name, dirty, end, now_ms - rules.lag_min_ms))
        protected_offset = self.hold(name)
        # Do not compact away records that an Iceberg table has not read yet.
        return end if protected_offset is None else min(end, max(dirty, protected_offset))

    async def _first_after(
        self, name: TopicPartition, start: Offset, end: Offset, time_ms: int
    ) -> Offset:
        """Return the base offset of the first batch with a record newer than `time_ms`.

        Return `end` if there is no such batch.
        """
        while start < end:
            entries = await self._reader.find(
                name, _later(start, time_ms), self._settings.fetch_batches_max
            )
            # The running maximum timestamp may come from an earlier batch.
            young = next((entry for entry in entries if entry.max_timestamp_ms > time_ms), None)
            if young is not None:
                return young.base_offset
            start = Offset(entries[-1].last_offset + 1) if entries else end
        return end


def _later(start: Offset, time_ms: int) -> Reaches:
    return lambda part: part.last_offset >= start and part.highest_ms > time_ms
