"""Lists and deletes the blobs that will never be read again.

Deleting records only moves a partition's log start offset. Their bytes share blobs with those of
other partitions, so space is freed by whole pages, once no partition needs a section of one. That
is reference counting, with the counts in the folded state, because stores cannot list their blobs.

The journal and the blob store cannot change in one step. So the journal first says that something
is garbage, then its blobs are deleted, and only then does the journal forget it. A node that dies
in between leaves garbage that the next node finds again.

    V1  a page's blobs are deleted only if the page is dead and durable in this node's state;
    V2  a page's own blob is deleted last, because it lists the page's data blobs;
    V3  a numbered blob is deleted only after the fold has doomed its number or marked it as no
        longer needed;
    V4  a checkpoint is deleted only if the order store refers to a newer one.
"""

from collections.abc import Iterable

from tidings.core.blob_names import CheckpointName
from tidings.core.blob_numbers import data_blob
from tidings.core.entry import (
    BlobRange,
    ForgetBlobs,
    ForgetCheckpoints,
    ForgetFormerBlobs,
    ForgetPages,
    Operation,
)
from tidings.core.state import State
from tidings.engine.journal import CHECKPOINT_CELL, Journal, checkpoint_slot
from tidings.engine.read.index_pages import blob_of
from tidings.engine.read.reader import Reader
from tidings.engine.upkeep import jobs
from tidings.engine.upkeep.delete_delay import DeleteDelay
from tidings.engine.upkeep.deletion import Deleter
from tidings.engine.upkeep.jobs import Deletion, Job, Outcome, Report
from tidings.errors import Corrupt
from tidings.ports import BlobStore
from tidings.types import Slot


def garbage_in(state: State) -> list[list[Deletion]]:
    """Return the garbage of each kind except checkpoints, in the order in which it arose."""
    collection, numbers = state.collection, state.blob_numbers
    rewritten = collection.rewritten
    return [
        [jobs.DeletePage(page) for page in collection.dead_pages],
        [jobs.DeleteFormerBlobs(page, rewritten[page].name) for page in collection.unswept],
        [jobs.DeleteNumberedBlobs(each) for each in numbers.unneeded],
        [jobs.DeleteNumberedBlobs(each.numbers) for each in numbers.doomed],
    ]


def name_of(job: Job) -> str:
    """Return the name under which shared documents refer to garbage."""
    match job:
        case jobs.DeletePage(page):
            return f"page/{page}"
        case jobs.DeleteFormerBlobs(_, document_blob):
            return f"former/{document_blob}"
        case jobs.DeleteNumberedBlobs(numbers) | jobs.DeleteFencedCopies(numbers):
            return data_blob(numbers.origin, numbers.first_number)
        case _:
            assert isinstance(job, jobs.DeleteCheckpoint), f"the state does not list {job}"
            return job.name.blob


def combined(operations: Iterable[Operation]) -> list[Operation]:
    """Join the operations that forget garbage, because the fold scans a list for each."""
    others: list[Operation] = []
    pages, former, numbers = ForgetPages([]), ForgetFormerBlobs({}), ForgetBlobs([])
    for operation in operations:
        match operation:
            case ForgetPages():
                pages.pages.extend(operation.pages)
            case ForgetFormerBlobs():
                former.documents.update(operation.documents)
            case ForgetBlobs():
                numbers.ranges.extend(operation.ranges)
            case _:
                others.append(operation)
    others += [pages] if pages.pages else []
    others += [former] if former.documents else []
    others += [numbers] if numbers.ranges else []
    return others


class Garbage:
    """Runs the `Deletion` jobs of one node."""

    def __init__(
        self, journal: Journal, reader: Reader, blobs: BlobStore, delay: DeleteDelay
    ) -> None:
        self._journal = journal
        self._reader = reader
        self._blobs = blobs
        self._deleter = Deleter(blobs)
        self._delay = delay
        # The checkpoint that the order store named last, and the journal's end at that time.
        self._named_slot = self._read_at_slot = 0
        # This node has deleted all known checkpoints below this slot.
        self._deleted_below = Slot(0)

    def replaced_checkpoints(self) -> list[CheckpointName]:
        """Return the checkpoints that may exist although a newer one is named, oldest first."""
        names = self._journal.state.collection.checkpoint_names()
        return [name for name in names if self._deleted_below <= name.slot < self._named_slot]

    async def look_for_checkpoints(self) -> None:
        """Read which checkpoint is the current one, if that may have changed.

        Raises:
            Unavailable: The order store did not respond.
        """
        state = self._journal.state
        may_advance = any(slot > self._named_slot for slot in state.collection.checkpoints[-1:])
        if may_advance or (self._read_at_slot != state.next_slot and self.replaced_checkpoints()):
            await self.read_named_checkpoint()

    async def read_named_checkpoint(self) -> None:
        """Read which checkpoint is the current one. A failover may have taken the cell back."""
        slot = self._journal.state.next_slot
        self._named_slot = checkpoint_slot(await self._journal.store.read_cell(CHECKPOINT_CELL))
        self._read_at_slot = slot

    def is_delayed(self, checkpoint: CheckpointName) -> bool:
        """Whether the writer of a replaced checkpoint must leave its deletion to a job."""
        is_listed = checkpoint.slot in self._journal.state.collection.checkpoints
        return is_listed and self._delay.current_s > 0

    def forget_checkpoints(self) -> list[Operation]:
        """Return an operation that records this node's checkpoint deletions, if there are any.

        The operation is added to the entry that marks pages as durable, because separate entries
        would fill more pages.
        """
        checkpoints = self._journal.state.collection.checkpoints
        is_left = bool(checkpoints) and checkpoints[0] < self._deleted_below
        return [ForgetCheckpoints(self._deleted_below)] if is_left else []

    async def delete(self, job: Deletion) -> Report:
        """Run a job. Its report has the operations that make the state forget the garbage.

        Raises:
            Unavailable, Corrupt: Some blobs might not have been deleted.
        """
        operations: list[Operation] = []
        match job:
            case jobs.DeletePage(page):
                await self._delete_page(page)
                operations.append(ForgetPages([page]))
            case jobs.DeleteFormerBlobs(page, document_blob):
                if await self._delete_former_blobs(page, document_blob):
                    operations.append(ForgetFormerBlobs({page: document_blob}))
            case jobs.DeleteNumberedBlobs(numbers):
                await self._delete_numbered(numbers)
                operations.append(ForgetBlobs([numbers]))
            case jobs.DeleteFencedCopies(numbers):
                await self._delete_numbered(numbers)
            case jobs.DeleteCheckpoint(name):
                await self._delete_checkpoint(name)
            case _:
                assert isinstance(job, jobs.DeleteLateSegment), f"{job} has no worker"
                await self._delete_late_segment(job.page, job.document_blob)
        return Report(Outcome.DONE, operations=operations)

    async def _delete_page(self, number: int) -> None:
        collection = self._journal.state.collection
        assert number not in collection.live_sections, f"V1: {number} is alive"
        own_name = blob_of(collection.document_of(number))
        segment = collection.segment_of(number)
        try:
            page = await self._reader.page(number, with_sections=False)
        except Corrupt:
            await self._blobs.delete(segment)
            raise
        names = (*page.blobs, *page.former) if page else ()
        await self._deleter.delete_all(
            [name for name in dict.fromkeys((segment, *names)) if name != own_name]
        )
        await self._blobs.delete(own_name)

    async def _delete_former_blobs(self, number: int, document_blob: str) -> bool:
        page = await self._reader.page(number, with_sections=False)
        # Otherwise another node has deleted them.
        if page is None or not self._is_current(number, document_blob):
            return False
        await self._deleter.delete_all(page.former)
        return True

    async def _delete_late_segment(self, number: int, document_blob: str) -> None:
        segment = self._journal.state.collection.segment_of(number)
        page = await self._reader.page(number, with_sections=False)
        if page and self._is_current(number, document_blob) and segment not in page.blobs:
            await self._blobs.delete(segment)

    def _is_current(self, number: int, document_blob: str) -> bool:
        return blob_of(self._journal.state.collection.document_of(number)) == document_blob

    async def _delete_numbered(self, numbers: BlobRange) -> None:
        each = range(numbers.first_number, numbers.end_number)
        await self._deleter.delete_all([data_blob(numbers.origin, number) for number in each])

    async def _delete_checkpoint(self, name: CheckpointName) -> None:
        replaced = self.replaced_checkpoints()
        if name in replaced:
            await self._blobs.delete(name.blob)
            if name == replaced[0]:
                self._deleted_below = Slot(name.slot + 1)
