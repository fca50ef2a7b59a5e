"""Deletes orphans: stored blobs that no entry refers to.

A data blob is an orphan if its writer died or gave up before its entry was in the journal. An old
checkpoint is an orphan if the node responsible for deleting it has died. The state tracks where
orphans may be (see `core.blob_numbers` and `core.collection`). Several nodes may delete them at the
same time.

    V3  a numbered blob is deleted only after the fold has doomed its number or marked it as no
        longer needed;
    V4  a checkpoint is deleted only if the order store refers to a newer one.
"""

from tidings.core.blob_names import CheckpointName
from tidings.core.blob_numbers import data_blob
from tidings.core.entry import BlobRange, DoomBlobs, ForgetBlobs, ForgetCheckpoints, Operation
from tidings.engine.journal import CHECKPOINT_CELL, Journal, checkpoint_slot
from tidings.engine.settings import Settings
from tidings.engine.upkeep.chore import Chore
from tidings.engine.upkeep.delete_delay import DeleteDelay, GarbageAges
from tidings.engine.upkeep.deletion import Deleter
from tidings.ports import BlobStore, Clock
from tidings.types import Slot


class Orphans:
    """Collects the orphans left by any node, dead or alive."""

    def __init__(
        self,
        journal: Journal,
        blobs: BlobStore,
        clock: Clock,
        settings: Settings,
        incarnation: str,
        *,
        delay: DeleteDelay,
    ) -> None:
        self._journal = journal
        self._deleter = Deleter(blobs)
        self._clock = clock
        self._settings = settings
        self._incarnation = incarnation
        self._deleting: Chore[BlobRange] = Chore("deleting orphaned blobs")
        self._delay = delay
        self._old_checkpoints: GarbageAges[CheckpointName] = GarbageAges(delay)
        self._old_ranges: GarbageAges[BlobRange] = GarbageAges(delay)
        # This node has deleted all known checkpoints below this slot.
        self._deleted_below = Slot(0)
        # The end of the newest page at the last time when there was no checkpoint to delete.
        self._cleared = Slot(0)

    @property
    def is_cut_short(self) -> bool:
        """Whether the time limit was reached before all orphans were deleted."""
        return self._deleting.is_cut_short

    async def collect(self, until_s: float) -> list[Operation]:
        """Delete a batch of orphans, and return the operations to submit.

        The operations record the deletions and doom old reservations of blob numbers.

        No further range of blob numbers is processed after the loop time `until_s`.
        """
        return [*await self._delete_doomed(until_s), *self._doom()]

    async def delete_checkpoints(self) -> None:
        """Delete the checkpoints that the current one has replaced, once they are due (V6).

        Raises:
            Unavailable: A store did not respond.
        """
        checkpoints = self._journal.state.collection.checkpoints
        if not checkpoints or checkpoints[-1] <= self._cleared:
            return
        newest = checkpoints[-1]
        named = checkpoint_slot(await self._journal.store.read_cell(CHECKPOINT_CELL))
        names = self._journal.state.collection.checkpoint_names()
        old = [name for name in names if self._deleted_below <= name.slot < named]
        due = self._old_checkpoints.due(old)
        if due and self._delay.current_s:
            await self._journal.barrier()
            # A jump starts the delay again.
            due = self._old_checkpoints.due(old)[: len(due)]
        if due:
            await self._deleter.delete_all([name.blob for name in due])
            self._deleted_below = max(self._deleted_below, Slot(due[-1].slot + 1))
        # Otherwise a newer checkpoint may still replace the current one.
        if named >= newest and len(due) == len(old):
            self._cleared = newest

    def is_delayed(self, checkpoint: CheckpointName) -> bool:
        """Whether the deletion of a replaced checkpoint must be left to `delete_checkpoints`."""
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

    def _doom(self) -> list[Operation]:
        """Doom blob numbers that were reserved long ago. A slow writer can reserve new numbers."""
        reserved = self._journal.state.blob_numbers.reserved
        old = [
            BlobRange(origin, each.next_number, each.end_number)
            for origin, each in reserved.items()
            if self._is_old(each.reserved_ms) or self._is_left_behind(origin)
        ]
        return [DoomBlobs(old[: self._settings.collect_blobs_max])] if old else []

    async def _delete_doomed(self, until_s: float) -> list[Operation]:
        ranges = self._old_doomed()
        if ranges:
            # As in the collector (J3).
            await self._journal.barrier()
        deleted = await self._deleting.do(ranges, self._delete_range, until_s=until_s)
        return [ForgetBlobs(deleted)] if deleted else []

    async def _delete_range(self, numbers: BlobRange) -> BlobRange:
        each = range(numbers.first_number, numbers.end_number)
        await self._deleter.delete_all([data_blob(numbers.origin, number) for number in each])
        return numbers

    def _old_doomed(self) -> list[BlobRange]:
        """Return unneeded blob numbers, and those doomed so long ago that no put is in flight."""
        numbers = self._journal.state.blob_numbers
        doomed = [
            each.numbers
            for each in numbers.doomed
            if self._is_old(each.doomed_ms) or self._is_left_behind(each.numbers.origin)
        ]
        ranges: list[BlobRange] = []
        left = self._settings.collect_blobs_max
        for due in self._old_ranges.due([*numbers.unneeded, *doomed]):
            if left <= 0:
                break
            ranges.append(due)
            left -= due.end_number - due.first_number
        return ranges

    def pending(self) -> list[BlobRange]:
        """Return the ranges whose blobs are deleted without waiting for a slow writer."""
        numbers = self._journal.state.blob_numbers
        unused = [each.numbers for each in numbers.doomed] + [
            BlobRange(origin, each.next_number, each.end_number)
            for origin, each in numbers.reserved.items()
        ]
        return numbers.unneeded + [each for each in unused if self._is_left_behind(each.origin)]

    def _is_left_behind(self, origin: str) -> bool:
        """Whether an origin belongs to an earlier run of a single-node log."""
        is_alone = self._journal.store.is_exclusive
        return is_alone and not origin.startswith(f"{self._incarnation}.")

    def _is_old(self, then_ms: int) -> bool:
        """Whether a timestamp is old, or so far in the future that a clock must have been wrong."""
        return abs(self._clock.now_ms() - then_ms) > 1000 * self._settings.collect_orphans_after_s
