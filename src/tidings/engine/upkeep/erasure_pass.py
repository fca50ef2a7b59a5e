"""The progress of an erasure pass, which removes the bytes of all deleted records from the stores.

The planner derives the jobs from the `Stage`, and their reports advance it. A pass that takes some
time stores its progress, so that another node, or the next run of a program, can continue it.

    V7  when a pass is complete, no slot, page or extent that existed at its start has left a byte
        of a record that was deleted by then, except for what `Kept` names;
    V8  a node never copies from a blob that it has written in the same pass.
"""

import enum
import math
from collections import Counter
from collections.abc import Iterable

import msgspec

from tidings.engine.settings import MIB
from tidings.engine.upkeep import jobs
from tidings.engine.upkeep.jobs import Job, Outcome, Report
from tidings.types import Offset, Slot, TopicPartition

COPIED_BYTES_PER_S = 32 * MIB
"""The maximum average rate of copies."""

IDLE_RATIO_MAX = 9.0
"""If there is time, a pass pauses this many times as long as it has worked."""

ATTEMPTS_MAX = 4
"""A job is left to the next pass after this many failures."""


class Stage(enum.IntEnum):
    """The steps of a pass, in order. The values are stored."""

    COMPACTING = 0
    """Only a requested pass first compacts all compacted topics."""
    FENCING = 1
    """Partly deleted batches move into extents, without their deleted records. Then the copies that
    began before the pass end, or are doomed (V9).
    """
    TRIMMING = 2
    """The open page is completed, so that the slots with records are trimmed."""
    PURGING = 3
    """Every page and first extent is read, and the blobs with deleted bytes are copied."""
    DELETING = 4
    """The originals are deleted like all garbage, after the delete delay (V6)."""
    FINISHING = 5
    """The stores scrub their files."""


class Kept(msgspec.Struct, frozen=True, array_like=True):
    """What a requested pass has to leave in a topic."""

    values_until_ms: int = 0
    """`min.compaction.lag.ms` keeps replaced values until then; 0 if it keeps none."""
    keys_until_ms: int = 0
    """`delete.retention.ms` keeps the keys of tombstones until then; 0 if there are none."""
    has_open_transaction: bool = False
    has_lagging_table: bool = False
    has_opaque_batch: bool = False
    """Whether deleted records share a batch that cannot be decoded with live ones."""

    def including(self, other: Kept) -> Kept:
        """Return what two partitions keep."""
        return Kept(*map(max, msgspec.structs.astuple(self), msgspec.structs.astuple(other)))


class Progress(msgspec.Struct, array_like=True):
    """The stored part of a pass."""

    started_ms: int
    after_version: int
    """The version of the last complete pass's document. A newer one outdates this progress."""
    request_version: int = 0
    """The version of the request that the pass serves, or 0."""
    stage: Stage = Stage.FENCING
    end_page: int = 0
    end_slot: Slot = Slot(0)
    """The pass covers the pages and slots below these."""
    next_page: int = 0
    """The earlier pages are purged."""
    awaited: list[int] | None = None
    """The fingerprints of the garbage that remains to be deleted, unless there is too much."""
    done_count: int = 0
    total_count: int = 0
    """The number of partitions, pages or groups of blobs in this stage."""
    kept: dict[str, Kept] = {}
    failure: str = ""
    """Why deleted bytes may remain. The pass still removes those that it can."""
    covers_cut_batches: bool = False
    """Whether the pass removes deleted records from batches that have live ones. A node of 0.7.0
    does not, and drops this field if it takes part.
    """


class ErasurePass:
    """A pass that this node runs."""

    def __init__(self, progress: Progress, now_s: float) -> None:
        self.progress = progress
        self.pending: dict[Job, None] = {}
        """The jobs of this stage that have not ended."""
        self.dead_offsets: dict[TopicPartition, Offset] = {}
        """Batches below these offsets were deleted or compacted when the pass began."""
        self.purge_from_s = math.inf
        """The loop time at which no lookup needs those compacted batches any more."""
        self.padded_page: int | None = None
        self.written: dict[int, list[str]] = {}
        """The blobs that this node has written for each unfinished page."""
        self.copied_bytes = 0
        self.resume_s = self.advanced_s = now_s
        """The loop times at which the current pause ends, and of the last progress."""
        self.unsaved_work_s = 0.0
        self._failure_counts: Counter[Job] = Counter()

    @property
    def stage(self) -> Stage:
        """The current stage."""
        return self.progress.stage

    def enter(self, stage: Stage, pending: Iterable[Job], now_s: float) -> None:
        """Begin a stage."""
        self.progress.stage, self.pending = stage, dict.fromkeys(pending)
        self.progress.done_count, self.progress.total_count = 0, len(self.pending)
        self.advanced_s = now_s

    def add(self, further: Iterable[Job]) -> None:
        """Add jobs to the current stage."""
        count = len(self.pending)
        self.pending.update(dict.fromkeys(further))
        self.progress.total_count += len(self.pending) - count

    def finish(self, job: Job, now_s: float) -> None:
        """Record that a pending job is no longer needed."""
        if job in self.pending:
            del self.pending[job]
            self.advanced_s = now_s
            self.progress.done_count += not isinstance(job, jobs.DeleteLateSegment)
        if isinstance(job, jobs.ErasePage):
            self.written.pop(job.page, None)

    def note_report(self, job: Job, report: Report, now_s: float) -> None:
        """Record how a pending job has ended."""
        if report.outcome is Outcome.NO_ROOM:
            reason = f"the disk has no room for a copy of {report.size_bytes} bytes"
            self.note_failure(job, reason, now_s)
        elif isinstance(job, jobs.ErasePage) and report.blob:
            # One copy may not have been enough.
            self.written.setdefault(job.page, []).append(report.blob)
            self.advanced_s = now_s
        elif report.outcome is Outcome.MORE:
            self.advanced_s = now_s
        elif report.outcome is not Outcome.WAITING:
            self.finish(job, now_s)

    def note_failure(self, job: Job, reason: str, now_s: float) -> None:
        """Record an error, and give the job up if it keeps failing."""
        self._failure_counts[job] += 1
        if self._failure_counts[job] >= ATTEMPTS_MAX:
            self.progress.failure = reason
            self.finish(job, now_s)

    def note_work(self, begun_s: float, now_s: float, size_bytes: int, leisure_s: float) -> None:
        """Limit the rate of copies, and for another `leisure_s` the pass's share of the time."""
        worked_s = now_s - begun_s
        self.copied_bytes += size_bytes
        self.unsaved_work_s += worked_s
        idle_s = min(IDLE_RATIO_MAX * worked_s, leisure_s)
        self.resume_s = now_s + max(0.0, idle_s, size_bytes / COPIED_BYTES_PER_S - worked_s)
