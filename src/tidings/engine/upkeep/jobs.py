"""The jobs that the planner gives to the executor, and their reports.

A job names only its target. The state may change before the job runs, so it looks at the target
again. Every job is idempotent, so several nodes may run the same one.
"""

import enum
from collections.abc import Hashable, Sequence
from typing import NamedTuple

import msgspec

from tidings.core.blob_names import CheckpointName
from tidings.core.entry import BlobRange, Operation
from tidings.types import Offset, TopicPartition


class Purpose(enum.Enum):
    """Why a job runs. The values appear in log messages."""

    RETENTION = "retention"
    RELEASE = "releasing dead records"
    CHECKPOINTS = "deleting old checkpoints"
    GARBAGE = "deleting garbage"
    PADDING = "completing the open page"
    RECLAIMING = "freeing the space of deleted records"
    ERASURE = "erasing deleted records"
    REWRITING = "rewriting pages"
    MERGING = "merging blobs"
    COMPACTION = "compacting"
    TOMBSTONES = "removing expired tombstones"
    GATHERING = "gathering records of idle topics"

    # The executor looks up purposes in every turn, and `Enum` computes its hash in Python.
    __hash__ = object.__hash__


class Job(msgspec.Struct, frozen=True):
    """The base of all jobs. Jobs of different types are never equal."""


# Jobs that only write to the journal --------------------------------------------------------------


class SearchExpired(Job, frozen=True):
    """Search the index for the `ExpireRecords` jobs that follow, reading each page once for all."""

    partitions: tuple[TopicPartition, ...]
    applies_defaults: bool


class ExpireRecords(Job, frozen=True):
    """Move a partition's log start offset past its expired records."""

    partition: TopicPartition
    applies_defaults: bool


class ReleaseDeadSections(Job, frozen=True):
    """Release the oldest dead sections of some partitions."""

    partitions: tuple[TopicPartition, ...]
    condemned: tuple[int, ...]
    """The partitions of deleted topics, as keys of `Collection.condemned`."""


class ExpireReservations(Job, frozen=True):
    """Doom blob numbers that were reserved long ago. A slow writer can reserve new numbers."""

    ranges: tuple[BlobRange, ...]


class PadPage(Job, frozen=True):
    """Complete the open page with empty entries."""

    page: int
    is_for_shortage: bool
    """Whether to stop as soon as the disk has room."""


# Deleting garbage ---------------------------------------------------------------------------------


class Deletion(Job, frozen=True):
    """A job that deletes blobs. The executor confirms the node's history first (J3)."""


class DeletePage(Deletion, frozen=True):
    """Delete all blobs of a dead page."""

    page: int


class DeleteFormerBlobs(Deletion, frozen=True):
    """Delete the blobs that a rewrite has replaced."""

    page: int
    document_blob: str


class DeleteNumberedBlobs(Deletion, frozen=True):
    """Delete replaced extents, or blobs that no entry has named."""

    numbers: BlobRange


class DeleteCheckpoint(Deletion, frozen=True):
    """Delete a checkpoint that a newer one has replaced."""

    name: CheckpointName


class DeleteLateSegment(Deletion, frozen=True):
    """Delete a segment that a slow node has stored again after its page was rewritten (K7)."""

    page: int
    document_blob: str


class DeleteFencedCopies(Deletion, frozen=True):
    """Delete copies that can no longer take effect. Their numbers stay doomed, for a late put."""

    numbers: BlobRange


# Rewriting a page ---------------------------------------------------------------------------------


class ShrinkPage(Job, frozen=True):
    """Rewrite a page without its released sections."""

    page: int


class MergePage(Job, frozen=True):
    """Replace a page's small blobs by a large one, if they are old enough."""

    page: int


class Reclaiming(Job, frozen=True, kw_only=True):
    """A job that copies live records only if that frees enough space."""

    is_urgent: bool
    """Whether the disk needs the space, so that a low yield is enough."""
    version: Hashable = None
    """Changes when the target is rewritten, or more of it is deleted."""


class ReclaimPage(Reclaiming, frozen=True):
    """Rewrite the sparse blobs of a page without their deleted and compacted batches."""

    page: int


class ErasePage(Job, frozen=True):
    """Rewrite every blob of a page that has a deleted byte."""

    page: int


class ShrinkPacks(Reclaiming, frozen=True):
    """Free the space that deleted blobs take on a file system without holes."""


LiveStart = tuple[TopicPartition, Offset]
"""The first offset of a partition that is still read from its sections."""


class LocateStarts(Job, frozen=True):
    """Find the pages with partly dead sections, which the state does not show."""

    starts: tuple[LiveStart, ...]


# Replacing extents --------------------------------------------------------------------------------


class CompactPartition(Job, frozen=True):
    """Compact a partition, if its configs make that due."""

    partition: TopicPartition


class CompactFully(Job, frozen=True):
    """Compact a partition up to an offset, whatever its dirty ratio and its active segment."""

    partition: TopicPartition
    end_offset: Offset


class ExpireTombstones(Job, frozen=True):
    """Remove the expired tombstones from a partition's extents."""

    partition: TopicPartition


class GatherPartition(Job, frozen=True):
    """Move a partition's records out of sparse pages, into an extent."""

    partition: TopicPartition


class ReclaimExtent(Reclaiming, frozen=True):
    """Replace a partition's first extent by one without its deleted batches."""

    partition: TopicPartition


class EraseExtent(Job, frozen=True):
    """Like `ReclaimExtent`, however little that frees."""

    partition: TopicPartition


# The steps of an erasure pass ---------------------------------------------------------------------


class BeginPass(Job, frozen=True):
    """Begin a pass, or resume the one whose progress is stored."""


class FindCutBatches(Job, frozen=True):
    """Find the partitions whose log start offset lies within a batch, reading each page once."""

    partitions: tuple[TopicPartition, ...]


class GatherCutBatch(Job, frozen=True):
    """Move such a batch into an extent. A page cannot hold a batch whose size has changed."""

    partition: TopicPartition


class FenceCopies(Job, frozen=True):
    """Make sure that no copy that has begun takes effect later (V9)."""


class TrimSlots(Job, frozen=True):
    """Move the records in the journal's slots to a page."""


class FinishPass(Job, frozen=True):
    """Let the stores scrub their files, and record the result."""


# Reports ------------------------------------------------------------------------------------------


class Outcome(enum.Enum):
    """How a job has ended, unless it has raised an error."""

    DONE = enum.auto()
    MORE = enum.auto()
    """The job has made progress, and should run again."""
    CLEAN = enum.auto()
    """There was nothing to do."""
    WAITING = enum.auto()
    """Other upkeep must act first, or another node was faster."""
    LOW_YIELD = enum.auto()
    NO_ROOM = enum.auto()


class Report(NamedTuple):
    """The result of a job."""

    outcome: Outcome
    size_bytes: int = 0
    """The size of the job's copy, or the room that it needs."""
    blob: str = ""
    """The name of the copy, if it has taken effect."""
    operations: Sequence[Operation] = ()
    """Operations that record the job. The executor submits those of many jobs together."""
