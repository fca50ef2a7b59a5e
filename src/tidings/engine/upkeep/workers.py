"""The code behind each job, and the measurements that precede each plan."""

from collections.abc import Callable

from tidings.core.entry import DoomBlobs
from tidings.engine.journal import Journal
from tidings.engine.read.reader import Reader
from tidings.engine.settings import Settings
from tidings.engine.upkeep import jobs
from tidings.engine.upkeep.batch_format import BatchFormat
from tidings.engine.upkeep.compactor import Compactor
from tidings.engine.upkeep.copier import Copier
from tidings.engine.upkeep.dead_sections import DeadSections
from tidings.engine.upkeep.delete_delay import LOOKUP_S, DeleteDelay, GarbageAges, SharedAges
from tidings.engine.upkeep.deletion_ban import DeletionBan
from tidings.engine.upkeep.erasure import Eraser
from tidings.engine.upkeep.erasure_pass import Kept
from tidings.engine.upkeep.extent_copy import ExtentPurger
from tidings.engine.upkeep.findings import Findings
from tidings.engine.upkeep.free_space import yield_min
from tidings.engine.upkeep.garbage import Garbage, garbage_in, name_of
from tidings.engine.upkeep.jobs import Job, Outcome, Purpose, Report
from tidings.engine.upkeep.padding import Padding
from tidings.engine.upkeep.releases import Releases
from tidings.engine.upkeep.retention import Retention
from tidings.engine.upkeep.rewriter import Rewriter
from tidings.engine.write.preference import Preference
from tidings.engine.write.reserve import Reserve
from tidings.engine.write.submitter import Submitter
from tidings.inputs.topic_configs import TopicDefaults
from tidings.pacing import slices, with_pauses
from tidings.ports import BlobStore, Clock
from tidings.types import Offset, TopicPartition

_NEED_RECORDS = (Purpose.COMPACTION, Purpose.TOMBSTONES, Purpose.GATHERING)


class Workers:
    """The workers of one node. They run only what the executor gives them."""

    def __init__(
        self,
        journal: Journal,
        reader: Reader,
        blobs: BlobStore,
        clock: Clock,
        copier: Copier,
        *,
        delay: DeleteDelay,
        submitter: Submitter,
        preference: Preference,
        reserve: Reserve,
        topic_defaults: TopicDefaults,
        batch_format: BatchFormat | None,
        request_checkpoint: Callable[[], None],
        on_pass_due: Callable[[], None],
        settings: Settings,
    ) -> None:
        self._journal = journal
        self._copier = copier
        self._reserve = reserve
        self._preference = preference
        self._topic_defaults = topic_defaults
        self._has_format = batch_format is not None
        self.ban = DeletionBan()
        self.findings = Findings()
        self.ages: SharedAges[Job] = SharedAges(delay, name_of, settings.collect_interval_s)
        # A compacted offset must age before its batches are purged, because lookups may need them.
        self._compacted: GarbageAges[tuple[TopicPartition, bytes, Offset]] = GarbageAges(
            delay, LOOKUP_S
        )
        self.retention = Retention(journal, reader, clock, topic_defaults)
        self._releases = Releases(journal, DeadSections(journal, reader), settings)
        self.garbage = Garbage(journal, reader, blobs, delay)
        self._padding = Padding(journal, reserve, submitter, settings, request_checkpoint)
        self._rewriter = Rewriter(journal, reader, blobs, copier, clock, settings=settings)
        self._extents = ExtentPurger(journal, reader, copier, batch_format)
        self.compactor = Compactor(
            journal,
            reader,
            clock,
            copier,
            topic_defaults,
            batch_format=batch_format,
            settings=settings,
        )
        self.eraser = Eraser(
            journal,
            blobs,
            clock,
            submitter,
            preference,
            copier=copier,
            padding=self._padding,
            delay=delay,
            ban=self.ban,
            topic_defaults=topic_defaults,
            settings=settings,
            on_change=on_pass_due,
        )
        journal.jump_observers.append(self._observe_jump)

    def _observe_jump(self) -> None:
        self.findings = Findings()

    def supports(self, purpose: Purpose) -> bool:
        """Whether the stores, the batch format and the ban on deletions allow a purpose."""
        can_delete = self._journal.state.page_format.has_segments
        is_possible = can_delete and (self._has_format or purpose not in _NEED_RECORDS)
        return (is_possible or purpose is Purpose.RETENTION) and self.ban.allows(purpose)

    async def look(self, purpose: Purpose, *, is_space_awaited: bool) -> None:
        """Update the findings that the plan of a purpose needs.

        Raises:
            Unavailable, Indeterminate: The order store did not respond.
        """
        findings = self.findings
        match purpose:
            case Purpose.RELEASE:
                findings.forget_deleted_partitions(self._journal.state)
            case Purpose.CHECKPOINTS:
                await self.garbage.look_for_checkpoints()
                self.look_at_garbage()
            case Purpose.GARBAGE:
                self.look_at_garbage()
            case Purpose.PADDING:
                await self._reserve.look()
                findings.padding_due_s = self._padding.due_s()
            case Purpose.RECLAIMING:
                await (self._copier.measure() if self._copier.was_tight else self._reserve.look())
                findings.note_space(self._copier.space, is_awaited=is_space_awaited)
                if self._copier.space.is_disk:
                    findings.forget_dead_targets(self._journal.state)
                    await self._look_at_compacted_offsets()
            case Purpose.ERASURE:
                await self.eraser.look()
            case Purpose.MERGING if self._preference.is_own:
                steps = findings.note_merge_ages(self._journal.state, self._topic_defaults)
                await with_pauses(steps)
            case Purpose.TOMBSTONES:
                self.compactor.forget_deleted_partitions()
                await with_pauses(findings.forget_replaced_extents(self._journal.state))
            case _:
                pass

    def look_at_garbage(self) -> None:
        """Begin the delete delay of new garbage, and note the garbage whose delay has ended."""
        checkpoints = map(jobs.DeleteCheckpoint, self.garbage.replaced_checkpoints())
        due = self.ages.due_of([list(checkpoints), *garbage_in(self._journal.state)])
        self.findings.due_garbage = dict.fromkeys(due)

    async def _look_at_compacted_offsets(self) -> None:
        found: list[tuple[TopicPartition, bytes, Offset]] = []
        async for chunk in slices(list(self._journal.state.partitions)):
            state = self._journal.state
            for name in chunk:
                part = state.partitions.get(name)
                if part and part.collected_offset < part.compacted_offset < part.sealed_offset:
                    found.append((name, state.topics[name.topic].topic_id, part.compacted_offset))
        due = self._compacted.due(found)
        self.findings.purgeable_offsets = {name: offset for name, _, offset in due}
        self.findings.has_recent_compactions = len(due) < len(found)

    async def run(self, job: Job) -> Report:
        """Run a job.

        Raises:
            TidingsError: A store failed, or another node has moved the job's target.
        """
        findings = self.findings
        match job:
            case jobs.SearchExpired():
                return await self.retention.search(job)
            case jobs.ExpireRecords():
                return await self.retention.expire(job)
            case jobs.ReleaseDeadSections():
                return await self._releases.release(job, findings)
            case jobs.ExpireReservations(ranges):
                return Report(Outcome.DONE, operations=[DoomBlobs(list(ranges))])
            case jobs.PadPage():
                return await self._padding.run(job)
            case jobs.Deletion():
                return await self.garbage.delete(job)
            case jobs.ShrinkPage(page):
                return await self._rewriter.shrink(page)
            case jobs.MergePage(page):
                return await self._rewriter.merge(page, findings)
            case jobs.ShrinkPacks():
                return await self._copier.shrink_packs(yield_min(is_urgent=job.is_urgent))
            case jobs.LocateStarts():
                return await self._releases.locate(job, findings)
            case jobs.ReclaimPage():
                report = await self._rewriter.reclaim(job, findings.purgeable_offsets)
                findings.note_attempt(job, report)
                return report
            case jobs.ReclaimExtent():
                report = await self._extents.reclaim(job, findings)
                findings.note_attempt(job, report)
                return report
            case jobs.CompactPartition(name):
                return await self.compactor.compact_if_due(name, findings)
            case jobs.ExpireTombstones(name):
                return await self.compactor.expire_tombstones(name, findings)
            case jobs.GatherPartition(name):
                return await self.compactor.gather_if_sparse(name)
            case jobs.BeginPass():
                return await self.eraser.begin()
            case _:
                return await self._run_for_pass(job)

    async def _run_for_pass(self, job: Job) -> Report:
        erasure = self.eraser.current
        if erasure is None or job not in erasure.pending:
            # The pass was given up after this job was planned.
            return Report(Outcome.WAITING)
        match job:
            case jobs.CompactFully():
                report, kept = await self.compactor.compact_fully(job, self.findings)
                self.eraser.note_kept(job.partition.topic, kept)
                return report
            case jobs.FindCutBatches(names):
                cut = await self.compactor.find_cut_batches(names) if self._has_format else []
                erasure.add(map(jobs.GatherCutBatch, cut))
                return Report(Outcome.DONE)
            case jobs.GatherCutBatch(name):
                report, kept = await self.compactor.gather_cut_batch(name)
                self.eraser.note_kept(name.topic, kept)
                return report
            case jobs.FenceCopies():
                return await self.eraser.fence_copies(erasure)
            case jobs.TrimSlots():
                return await self.eraser.trim_slots(erasure)
            case jobs.ErasePage(page):
                written, last = erasure.written.get(page, []), self.eraser.last_pass
                measures = not written and (last is None or page >= last.end_page)
                offsets = erasure.dead_offsets
                return await self._rewriter.erase(page, offsets, spared=written, measures=measures)
            case jobs.EraseExtent(name):
                report = await self._extents.erase(name, self.findings)
                if report.outcome is Outcome.LOW_YIELD:
                    self.eraser.note_kept(name.topic, Kept(has_opaque_batch=True))
                return report
            case _:
                assert isinstance(job, jobs.FinishPass), f"{job} has no worker"
                return await self.eraser.finish(erasure)
