"""Finds the range of a partition that a job compacts or gathers. `compaction` does the work.

    cleanup.policy              includes `compact`, with or without `delete`
    min.cleanable.dirty.ratio   a partition is compacted once more than this share of it is new …
    max.compaction.lag.ms       … or its oldest new record is as old as this
    min.compaction.lag.ms       younger records are not compacted
    segment.ms, segment.bytes   a record is compacted only if it is this old, or if this many bytes
                                follow it; newer ones correspond to Kafka's active segment
    delete.retention.ms         a tombstone stays this long after its first compaction

Gathering keeps all records, with their offsets, except those of aborted transactions (P7). Empty
batches become gaps. Gathered extents are identified by the lane that wrote them
(`core.extents.GATHERED`), so that if compaction is enabled later, it starts at the beginning.
"""

from collections.abc import Callable, Hashable, Iterable, Sequence
from functools import reduce
from typing import NamedTuple

from tidings.core.extents import begin_before, compacted_part, end_of
from tidings.core.pages import IndexEnd, IndexEntry, covers
from tidings.core.partition import START, Partition
from tidings.core.topics import Topic
from tidings.engine.journal import Journal
from tidings.engine.read.cursor import Cursors, Position, ReadPlan
from tidings.engine.read.reader import Reader
from tidings.engine.settings import Settings
from tidings.engine.upkeep.batch_format import BatchFormat, Expiry
from tidings.engine.upkeep.compaction import READ_BYTES, Compaction, CompactionPlan, NoRoom
from tidings.engine.upkeep.copier import Copier
from tidings.engine.upkeep.due import FOREVER_MS, CompactionDue, compaction_due, dirty_share
from tidings.engine.upkeep.erasure_pass import Kept
from tidings.engine.upkeep.findings import Findings, Horizons
from tidings.engine.upkeep.jobs import CompactFully, CompactPartition, Job, Outcome, Report
from tidings.engine.upkeep.planner import joined_extents, sparse_tree
from tidings.errors import Unavailable
from tidings.inputs.topic_configs import TopicConfig, TopicDefaults
from tidings.ports import Clock
from tidings.types import Offset, TopicPartition


class _ActiveSegment(NamedTuple):
    """The first batch of a partition that was too new to compact, as of the last round."""

    topic_id: bytes
    config: TopicConfig
    first: IndexEntry


class _Target(NamedTuple):
    """A compacted partition, with a plan that covers only its compacted extents so far."""

    topic: Topic
    partition: Partition
    config: TopicConfig
    plan: CompactionPlan
    now_ms: int


class Compactor:
    """Runs the jobs that replace a partition's oldest records by extents.

    Its methods raise the errors of `Compaction.run`.
    """

    def __init__(
        self,
        journal: Journal,
        reader: Reader,
        clock: Clock,
        copier: Copier,
        topic_defaults: TopicDefaults,
        *,
        batch_format: BatchFormat | None,
        settings: Settings,
    ) -> None:
        self._journal = journal
        self._reader = reader
        self._clock = clock
        self._copier = copier
        self._topic_defaults = topic_defaults
        self._format = batch_format
        self._settings = settings
        # Records may stay too new for days, and this spares their index reads in every round.
        self._active: dict[TopicPartition, _ActiveSegment] = {}
        # While the same range still does not fit on the disk, its records are not read again.
        self._refused: dict[TopicPartition, tuple[Hashable, NoRoom]] = {}
        # See `Log.hold_records`.
        self.hold: Callable[[TopicPartition], Offset | None] = lambda _: None
        # The partitions of the queued jobs share their walk through the index with the current one.
        self.queued_jobs: Callable[[], Iterable[Job]] = tuple
        self._cursors = Cursors(reader)

    def forget_deleted_partitions(self) -> None:
        """Bound what the compactor remembers."""
        names = self._journal.state.partitions
        self._active = {name: active for name, active in self._active.items() if name in names}
        self._refused = {name: known for name, known in self._refused.items() if name in names}

    async def compact_if_due(self, name: TopicPartition, findings: Findings) -> Report:
        """Compact as many keys as fit into memory. MORE means that further ones were left."""
        target = self._target(name)
        plan = await self._due_plan(target) if target else None
        return await self._compact(plan, findings) if plan else Report(Outcome.CLEAN)

    async def compact_fully(self, job: CompactFully, findings: Findings) -> tuple[Report, Kept]:
        """Like `compact_if_due`, and once that is complete, also return what has to stay."""
        name, target = job.partition, self._target(job.partition)
        if target is None:
            return Report(Outcome.CLEAN), Kept()
        plan, config = target.plan, target.config
        wanted = min(job.end_offset, target.partition.end_offset)
        stable = min(wanted, target.partition.stable_offset)
        unheld = self._before_hold(name, plan.dirty_offset, stable)
        end = await self._before_young(target, unheld)
        if (reachable := begin_before(plan.extents, end)) > plan.dirty_offset:
            return await self._compact_for_pass(plan.up_to(reachable), findings), Kept()
        blobs = [extent.document.name for extent in compacted_part(plan.extents)]
        known = [findings.horizons[blob] for blob in blobs if blob in findings.horizons]
        horizons = reduce(Horizons.including, known, Horizons())
        is_held = self._is_compacted_part_held(plan)
        may_expire = len(known) < len(blobs) or horizons.first_ms <= target.now_ms
        if may_expire and not is_held and plan.start_offset < plan.end_offset:
            return await self._compact_for_pass(plan, findings), Kept()
        values_ms = target.now_ms + config.min_compaction_lag_ms if end < unheld else 0
        # The records that are too young may be tombstones.
        keys_ms = max(horizons.last_ms, values_ms and values_ms + config.delete_retention_ms)
        kept = Kept(
            min(values_ms, FOREVER_MS),
            min(keys_ms, FOREVER_MS),
            has_open_transaction=stable < wanted,
            has_lagging_table=unheld < stable or is_held,
        )
        return Report(Outcome.DONE), kept

    async def _compact_for_pass(self, plan: CompactionPlan, findings: Findings) -> Report:
        report = await self._compact(plan, findings)
        if report.outcome is Outcome.WAITING:
            raise Unavailable(f"{plan.name} keeps changing while it is compacted")
        # The job runs again, because the new extent's tombstones may expire at once.
        return Report(Outcome.MORE)

    async def expire_tombstones(self, name: TopicPartition, findings: Findings) -> Report:
        """Remove the expired tombstones from the compacted extents, and note the others."""
        target = self._target(name)
        if target is None or self._is_compacted_part_held(target.plan):
            return Report(Outcome.WAITING)
        return await self._compact(target.plan, findings)

    async def gather_if_sparse(self, name: TopicPartition) -> Report:
        """Gather a partition's records if that still frees many pages, and the disk has room."""
        space = await self._copier.measure()
        state = self._journal.state
        partition = state.partitions.get(name)
        tree = sparse_tree(state, partition, self._settings) if partition else None
        if name.topic not in state.topics or partition is None or tree is None:
            return Report(Outcome.CLEAN)
        size_bytes = tree.end_bytes - _end_bytes(partition)
        size_bytes += sum(each.size_bytes for each in joined_extents(partition.extents, size_bytes))
        if space.is_tight(size_bytes):
            # Gathering frees next to nothing, so it is not worth making space for.
            return Report(Outcome.NO_ROOM, size_bytes)
        assert self._format is not None, "gathering requires a batch format"
        await self.gather(name, tree, self._format)
        return Report(Outcome.DONE)

    async def find_cut_batches(self, names: Sequence[TopicPartition]) -> list[TopicPartition]:
        """Return the partitions whose log start offset may lie within a batch of a page."""
        starts = {name: self._journal.state.log_start_offset(name) for name in names}
        searches = [(name, covers(start)) for name, start in starts.items()]
        found = await self._reader.searches.find_together(searches)
        return [
            name for name in names if name not in found or found[name].base_offset < starts[name]
        ]

    async def gather_cut_batch(self, name: TopicPartition) -> tuple[Report, Kept]:
        """Move a partition's first batch into an extent, if some of its records are deleted."""
        topic = self._journal.state.topics.get(name.topic)
        entry = await self._reader.entry_at(name, START) if topic else None
        state = self._journal.state
        is_same = topic is not None and topic.topic_id in state.topic_ids
        partition = state.partitions.get(name) if is_same else None
        if partition is None or entry is None or partition.extents:
            return Report(Outcome.CLEAN), Kept()
        if not entry.base_offset < partition.log_start_offset <= entry.last_offset:
            return Report(Outcome.CLEAN), Kept()
        if partition.stable_offset <= entry.last_offset:
            return Report(Outcome.CLEAN), Kept(has_open_transaction=True)
        assert self._format is not None, "gathering requires a batch format"
        if await self.gather(name, entry, self._format) is Outcome.WAITING:
            raise Unavailable(f"{name} keeps changing while its first batch is copied")
        return Report(Outcome.DONE), Kept()

    async def gather(
        self, name: TopicPartition, last: IndexEnd, batch_format: BatchFormat
    ) -> Outcome:
        """Move a partition's records into extents, up to and including those of `last`."""
        state = self._journal.state
        topic, partition = state.topics[name.topic], state.partitions[name]
        joined = joined_extents(partition.extents, last.end_bytes - _end_bytes(partition))
        before = partition.extents[: len(partition.extents) - len(joined)]
        plan = CompactionPlan(
            name,
            topic.topic_id,
            joined,
            start_offset=max(partition.log_start_offset, end_of(before)),
            dirty_offset=partition.compacted_offset,
            end_offset=Offset(last.last_offset + 1),
            aborted=list(partition.isolation.aborted),
            expiry=None,
            before=before,
        )
        return await self._compaction(plan, batch_format, {}).run()

    def _compaction(
        self, plan: CompactionPlan, batch_format: BatchFormat, horizons: dict[str, Horizons]
    ) -> Compaction:
        reads = ReadPlan(
            1,
            lambda _: None,
            later=lambda: map(self._first_new_position, self.queued_jobs()),
            is_depth_first=True,
        )
        return Compaction(
            plan,
            self._journal,
            self._reader,
            self._cursors.open(reads),
            self._copier,
            horizons,
            batch_format=batch_format,
            settings=self._settings,
        )

    def _first_new_position(self, job: Job) -> Position | None:
        """Return where a job will begin to read the index pages, if it compacts a partition."""
        if not isinstance(job, CompactPartition | CompactFully):
            return None
        partition = self._journal.state.partitions.get(job.partition)
        if partition is None:
            return None
        offset = max(partition.log_start_offset, partition.compacted_offset)
        return Position(job.partition, offset, READ_BYTES)

    async def _compact(self, plan: CompactionPlan, findings: Findings) -> Report:
        assert self._format is not None, "compaction is only planned if a batch format is set"
        version = plan.topic_id, plan.start_offset, plan.dirty_offset, plan.end_offset
        refused_version, refusal = self._refused.get(plan.name, (None, None))
        if refusal and refused_version == version:
            space = await self._copier.measure()
            if refusal.size_bytes > space.room_bytes(refusal.gain):
                raise NoRoom(plan.name, refusal.size_bytes, refusal.gain)
        self._refused.pop(plan.name, None)
        try:
            return Report(await self._compaction(plan, self._format, findings.horizons).run())
        except NoRoom as error:
            # The error is copied without its traceback, which would keep all keys in memory.
            self._refused[plan.name] = version, NoRoom(plan.name, error.size_bytes, error.gain)
            raise

    def _target(self, name: TopicPartition) -> _Target | None:
        state = self._journal.state
        topic, partition = state.topics.get(name.topic), state.partitions.get(name)
        if topic is None or partition is None:
            return None
        config, now_ms = self._topic_defaults.resolve(topic.configs), self._clock.now_ms()
        if not config.compacts:
            return None
        extents, start = partition.extents, partition.log_start_offset
        dirty = max(start, end_of(compacted_part(extents)))
        aborted, expiry = partition.isolation.aborted, Expiry(now_ms, config.delete_retention_ms)
        plan = CompactionPlan(
            name, topic.topic_id, extents, start, dirty, dirty, list(aborted), expiry
        )
        return _Target(topic, partition, config, plan, now_ms)

    async def _due_plan(self, target: _Target) -> CompactionPlan | None:
        """Return the plan that a partition's configs call for; None if compaction is not due."""
        plan, config = target.plan, target.config
        name, dirty = plan.name, plan.dirty_offset
        end = await self._before_active(target, target.partition.stable_offset)
        end = self._before_hold(name, dirty, await self._before_young(target, end))
        end = begin_before(plan.extents, end)
        if end <= dirty:
            return None
        end_bytes = await self._reader.bytes_before(name, end)
        due = compaction_due(config, dirty_share(target.partition, end_bytes))
        if due is CompactionDue.IF_LATE:
            late_ms = target.now_ms - config.max_compaction_lag_ms
            if await self._first_after(name, dirty, Offset(dirty + 1), late_ms) == dirty:
                return None
        return None if due is CompactionDue.NO else plan.up_to(end)

    def _before_hold(self, name: TopicPartition, dirty: Offset, end: Offset) -> Offset:
        """Do not compact away records that a table or a share group still needs."""
        protected_offset = self.hold(name)
        return end if protected_offset is None else min(end, max(dirty, protected_offset))

    def _is_compacted_part_held(self, plan: CompactionPlan) -> bool:
        protected_offset = self.hold(plan.name)
        is_held = protected_offset is not None and protected_offset < plan.dirty_offset
        return is_held and plan.start_offset < plan.dirty_offset

    async def _before_young(self, target: _Target, end: Offset) -> Offset:
        """Lower an offset to the first record that `min.compaction.lag.ms` protects."""
        lag_ms, plan = target.config.min_compaction_lag_ms, target.plan
        if not lag_ms:
            return end
        return await self._first_after(plan.name, plan.dirty_offset, end, target.now_ms - lag_ms)

    async def _before_active(self, target: _Target, end: Offset) -> Offset:
        """Lower an offset to the start of what would be Kafka's active segment."""
        topic, partition, config, plan, now_ms = target
        name, dirty = plan.name, plan.dirty_offset
        closed_bytes = partition.end_bytes - config.segment_bytes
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
        if first is None:
            return end
        self._active[name] = _ActiveSegment(topic.topic_id, config, first)
        return min(end, first.base_offset)

    async def _closed_ms(
        self, name: TopicPartition, dirty: Offset, config: TopicConfig, now_ms: int
    ) -> int:
        """Return the append time up to which records are old enough to be compacted."""
        lag_ms = config.max_compaction_lag_ms
        closed_ms = now_ms - min(config.segment_ms, lag_ms)
        if lag_ms < FOREVER_MS and (oldest := await self._reader.find(name, covers(dirty))):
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


def _end_bytes(partition: Partition) -> int:
    return partition.extents[-1].end_bytes if partition.extents else partition.start_bytes
