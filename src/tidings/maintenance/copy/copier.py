"""Copies a journal and its blobs to other stores.

A backup leaves the source unchanged, and marks its result. Any copy of a backup is a restore, whose
result has no mark. Both end with the steps in `finishing`.

In a move, the source's brokers serve until nearly everything is copied. Then the source is ended:
its next slot gets an end marker, beyond which no node folds, so nothing more is acknowledged. The
rest is copied, and the destination is opened.

    The source ends before the destination is opened.
    Until then no broker starts on the destination, and the copy can be killed and resumed.
    A copy resumes only if the destination holds a prefix of the same source.
    The destination is opened only when it has every slot before the end, and every blob that the
    state at the end needs. Each was read back and compared.
    Once the mark has a `Snapshot`, the destination is no longer a prefix, and only that snapshot
    can be finished.

docs/decisions/0037-copying.md gives the reasons.
"""

import asyncio
from collections.abc import Callable, Mapping
from random import Random
from types import MappingProxyType
from typing import NamedTuple

import msgspec

from tidings.core.blob_names import CheckpointName, named_checkpoint
from tidings.core.levels import BASE_LEVEL
from tidings.core.pages import IN_SEGMENTS, PageFormat
from tidings.crc import crc32c
from tidings.deployment.identity import decode_identity
from tidings.deployment.stored_configs import CONFIGS_CELL
from tidings.deployment.stored_retention import (
    RETENTION_CELL,
    StoredRetention,
    decode_retention,
    encode_retention,
)
from tidings.engine.journal import CHECKPOINT_CELL
from tidings.engine.upkeep.batch_format import BatchFormat
from tidings.engine.upkeep.erasure_pass import Kept
from tidings.errors import Conflict, Corrupt, InvalidRequest, Unavailable
from tidings.maintenance.copy.blobs import BlobCopier, Failures
from tidings.maintenance.copy.claim import (
    DestinationClaim,
    Mark,
    Snapshot,
    check_empty,
    decode_mark,
    random_id,
)
from tidings.maintenance.copy.destination_log import running_log
from tidings.maintenance.copy.finishing import (
    FirstStart,
    erase,
    foresee_first_start,
    remove_members,
)
from tidings.maintenance.copy.slots import SlotCopier, find_end
from tidings.maintenance.copy.stores import (
    CopySource,
    Destination,
    ReadableOrder,
    ReadOnlyStores,
    WritableStores,
    check_ranged_reads,
    set_cell,
    with_retries,
)
from tidings.ports import Clock, Trimmed
from tidings.stores.transfer import CELL, Transfer, decode_cell, decode_end, encode_cell, encode_end
from tidings.topics.compaction_keys import KeyedBatches
from tidings.types import Slot

FIRST_SLOT = Slot(0)

SHORT_ROUND_S = 1.0
"""Once a round is shorter than this, a move stops the brokers and copies the rest."""

INCOMPLETE_ROUNDS_MAX = 50
"""A backup gives up after this many consecutive rounds in which the source deleted a blob just
before it was copied. Usually the first or second round is complete."""

CLAIM_CHECK_S = 1.0
"""How often the claim is checked while a log runs on the destination. Unlike a copy's own writes,
those of a log are safe beside brokers, so they need no check each.
"""


class Result(NamedTuple):
    """How a copy has ended."""

    has_lost_data: bool = False
    """Whether the source lost data so late that a move could only go on without it."""
    erasure_failure: str = ""
    """Why deleted records may remain in a snapshot."""
    kept: Mapping[str, Kept] = MappingProxyType({})
    """By topic, the deleted records that the pass on a snapshot had to leave."""
    first_start: FirstStart | None = None
    """Set for a restore."""
    earlier_snapshot_ms: int | None = None
    """The time of the snapshot, if an interrupted run had already taken it."""


class Copier:
    """Runs one copy, either from scratch or by resuming an interrupted one."""

    def __init__(
        self,
        source: CopySource,
        destination: Destination,
        clock: Clock,
        rng: Random,
        report: Callable[[str], None],
        *,
        page_format: PageFormat = IN_SEGMENTS,
        batch_format: BatchFormat | None = None,
    ) -> None:
        """`report` receives messages for the user. `rng` must differ between processes."""
        self._source = source
        self._destination = destination
        self._clock = clock
        self._rng = rng
        self._page_format = page_format
        self._batch_format = batch_format or KeyedBatches()
        self._report = report
        # The newest checkpoint that was copied.
        self._checkpoint: CheckpointName | None = None
        self._claim = DestinationClaim(destination.order, destination.place)
        self.blobs = BlobCopier(destination.blobs, self._claim.check)
        self.slots = SlotCopier(destination.order, self._claim.check, page_format)

    async def move(self, *, is_strict: bool = True) -> Result:
        """Copy all data, write the source's end marker, and release the destination to brokers.

        See `back_up` for `is_strict`, which matters only if the source is a backup.

        Raises:
            InvalidRequest: The destination holds other data, or the source has already moved.
                Nothing was changed.
            Unavailable: A store did not respond. The copy can be resumed.
            Corrupt: The source is unreadable.
            Conflict: The destination was found to hold other data during the copy.
            Fenced: Another process has taken over this copy.
        """
        await self._begin(may_have_moved=False)
        if self._claim.mark.snapshot:
            return await self._finish(Result(), is_strict=is_strict)
        await self._copy_in_rounds(self._source.stores)
        # Scripts may wait for this line, so keep its wording.
        self._report("Nearly everything is copied. The source ends now.")
        async with self._source.acquire() as source:
            await self._copy_in_rounds(source)
            await self._end_source(source)
            # A newer checkpoint may replace the one that the first round tries to copy.
            failures = await self._copy_round(source) and await self._copy_round(source)
            if not failures:
                await self.blobs.delete_unneeded()
            for reason in failures.values():
                self._report(
                    f"The source has lost data, which is also missing from the copy: {reason}"
                )
            await set_cell(source.order, CELL, encode_cell(self._forwarding_note()))
            await self._end_copying(source, keeps_source=False)
        return await self._finish(Result(has_lost_data=bool(failures)), is_strict=is_strict)

    async def back_up(self, *, is_strict: bool = True) -> Result:
        """Copy a consistent snapshot and release the destination. The source is not changed.

        With `is_strict`, the destination is not released if its erasure pass fails.

        Raises:
            InvalidRequest, Unavailable, Corrupt, Conflict, Fenced: See `move`. Also Unavailable if
                the source keeps deleting blobs before they are copied.
        """
        await self._begin(may_have_moved=True)
        if earlier := self._claim.mark.snapshot:
            result = Result(earlier_snapshot_ms=earlier.taken_ms)
            return await self._finish(result, is_strict=is_strict)
        source = self._source.stores
        await self._copy_in_rounds(source)
        await self._copy_until_complete(source)
        await self.blobs.delete_unneeded()
        await self._end_copying(source, keeps_source=True)
        return await self._finish(Result(), is_strict=is_strict)

    # Beginning ----------------------------------------------------------------------------------

    async def _begin(self, *, may_have_moved: bool) -> None:
        """Claim the destination, which must be empty or hold a prefix of the source."""
        source = self._source
        cell = await with_retries(self._destination.order.read_cell, CELL)
        mark = decode_mark(cell)
        # A folder whose copy was killed in its last step still has a transfer with `is_source`
        # unset. Such a folder is complete.
        moved = decode_cell(await with_retries(source.stores.order.read_cell, CELL))
        is_this_move = moved and mark and moved.copy == mark.copy
        if moved and moved.is_source and not is_this_move and not may_have_moved:
            raise _already_moved(source, moved)
        if mark is None:
            await check_empty(self._destination)
            await self.slots.start(source.stores)
            identity = msgspec.msgpack.encode(source.identity)
            mark = Mark(random_id(self._rng), source.place, identity, is_source=False)
            is_proven = True
        else:
            is_proven = await self._check_prefix(mark)
            if mark.snapshot and not (may_have_moved or is_this_move):
                raise InvalidRequest(
                    f"{self._destination.place} holds an unfinished snapshot of {mark.place}: "
                    "finish it with --keep-source, or choose an empty destination"
                )
        mark = msgspec.structs.replace(mark, place=source.place, run=random_id(self._rng))
        await self._claim.take(cell, mark)
        await check_ranged_reads(self._destination.blobs)
        await self.blobs.resume(mark.unverified_lists if is_proven else None)
        if not is_proven:
            await self._claim.update(unverified_lists=self.blobs.list_count)
        self._report(f"Copying {source.place} to {self._destination.place}.")

    async def _check_prefix(self, mark: Mark) -> bool:
        """Check that an interrupted copy can resume.

        Return whether the destination is provably a prefix of the source.

        Backups of one cluster share its id, but one may be shorter than another, or diverge after a
        restore. An entry contains its publisher's random id and a timestamp, so if the last copied
        entry equals the source's, all earlier entries match too.

        A busy source may have trimmed that entry. In that case the source must have the same
        location as before, and history-dependent blobs are compared again.

        Raises:
            InvalidRequest: The destination holds other data.
        """
        source, destination = self._source, self._destination
        if mark.is_source:
            raise InvalidRequest(
                f"{destination.place} holds data that has moved to {mark.place}: choose an empty "
                "destination"
            )
        mismatch = InvalidRequest(
            f"{destination.place} holds an interrupted copy of {mark.place}, which does not match "
            f"the data that is in {source.place} now: finish that copy, or choose an empty "
            "destination"
        )
        if decode_identity(mark.identity).cluster_id != source.identity.cluster_id:
            raise mismatch
        if mark.snapshot:
            if not await self._is_source_of(mark.snapshot, is_elsewhere=mark.place != source.place):
                raise mismatch
            return True
        is_proven = True
        if end := await find_end(destination.order, FIRST_SLOT):
            last = Slot(end - 1)
            original = await with_retries(source.stores.order.read, last, 1)
            is_proven = not isinstance(original, Trimmed)
            if is_proven and original != await with_retries(destination.order.read, last, 1):
                raise mismatch
        await self.slots.start(source.stores)
        # If the source has fewer pages, it would later write pages that the destination already
        # has.
        has_all_pages = self.slots.state.durable_pages >= mark.durable_pages
        if not is_proven and not (mark.place == source.place and has_all_pages):
            raise mismatch
        return is_proven

    async def _is_source_of(self, snapshot: Snapshot, *, is_elsewhere: bool) -> bool:
        """Whether the source has a snapshot's last entry. A backup must have no later one.

        If the entry is trimmed, the source must be where it was.
        """
        order = self._source.stores.order
        checksums = await _last_checksum(order, snapshot.end_slot), snapshot.last_checksum
        if is_elsewhere if None in checksums else checksums[0] != checksums[1]:
            return False
        if not snapshot.is_restore:
            return True
        later = await with_retries(order.read, snapshot.end_slot, 1)
        return not isinstance(later, Trimmed) and all(map(decode_end, later))

    # Rounds -------------------------------------------------------------------------------------

    async def _copy_in_rounds(self, source: ReadOnlyStores | WritableStores) -> None:
        """Copy in rounds until a round is short, or takes over half as long as the previous round.

        Raises:
            Corrupt: The source has lost data.
        """
        loop = asyncio.get_running_loop()
        previous_s = float("inf")
        previous = await self._copy_round(source)
        while True:
            started_s = loop.time()
            failures = await self._copy_round(source)
            if self.slots.ended is None:
                # Once the source has ended, giving up would leave the clients without any broker.
                self._check_not_lost(failures, previous)
            duration_s = loop.time() - started_s
            if duration_s < SHORT_ROUND_S or duration_s > previous_s / 2:
                if not failures:
                    await self.blobs.delete_unneeded()
                return
            previous_s, previous = duration_s, failures

    async def _copy_until_complete(self, source: ReadOnlyStores) -> None:
        """Repeat the copy until no referenced blob is missing in a round."""
        previous: Failures = {}
        for _ in range(INCOMPLETE_ROUNDS_MAX):
            failures = await self._copy_round(source)
            if not failures:
                return
            self._check_not_lost(failures, previous)
            previous = failures
        raise Unavailable(
            f"{self._source.place} deletes records faster than they can be copied. Run the same "
            "command again to resume when it is less busy"
        )

    async def _copy_round(self, source: ReadOnlyStores | WritableStores) -> Failures:
        """Copy the current contents of the source; return the blobs and slots that are unreadable.

        Brokers may delete a blob before it is copied. A later slot records why, so the next round
        does not need that blob.
        """
        await self.slots.follow(source)
        await self._claim.update(durable_pages=self.slots.state.durable_pages)
        failures = await self.blobs.copy(source.blobs, self.slots.state)
        checkpoint = named_checkpoint(await with_retries(source.order.read_cell, CHECKPOINT_CELL))
        slot = checkpoint.slot
        if slot > self.slots.state.next_slot:
            # Do not key this by blob name: the blob may fail in the next round for a different
            # reason.
            failures[f"slot {slot - 1}"] = f"checkpoint {slot} is beyond the end of the journal"
        elif slot:
            missing = await self.blobs.copy_one(source.blobs, checkpoint.blob)
            if not missing:
                self._checkpoint = checkpoint
            failures |= missing
        if self._checkpoint:
            self.blobs.keep(self._checkpoint.blob)
        return failures

    def _check_not_lost(self, failures: Failures, previous: Failures) -> None:
        """Raise Corrupt if the same blob or slot was unreadable in two consecutive rounds."""
        for name, reason in failures.items():
            if name in previous:
                raise Corrupt(
                    f"cannot copy {self._source.place}, which has lost data: {reason}. For a data "
                    "folder, `tidings verify` lists the lost records. Restore them from a backup, "
                    "or delete them and run the copy again"
                )

    # Finishing ----------------------------------------------------------------------------------

    def _forwarding_note(self) -> Transfer:
        """Return the note that tells the source's brokers where the data has moved."""
        mark = self._claim.mark
        return Transfer(mark.copy, self._destination.place, mark.identity, is_source=True)

    async def _end_source(self, source: WritableStores) -> None:
        """Write the end marker to the source's next empty slot."""
        marker = encode_end(self._forwarding_note())
        while self.slots.ended is None:
            slot = await find_end(source.order, self.slots.next_slot)
            try:
                # Reading the slot afterwards shows whether the append won.
                await with_retries(source.order.append, slot, marker)
            except Unavailable as error:
                # Mention the source, because its disk may be the one that is full.
                raise Unavailable(f"cannot write to {self._source.place}: {error}") from error
            await self.slots.follow(source)
        if self.slots.ended.copy != self._claim.mark.copy:
            raise _already_moved(self._source, self.slots.ended)

    async def _end_copying(
        self, source: ReadOnlyStores | WritableStores, *, keeps_source: bool
    ) -> None:
        """Copy the cells. Unless this is a move of a live log, record the snapshot in the mark."""
        configs = await with_retries(source.order.read_cell, CONFIGS_CELL)
        retention = decode_retention(await with_retries(source.order.read_cell, RETENTION_CELL))
        order = self._destination.order
        surplus = await with_retries(order.read, self.slots.next_slot, 1)
        await with_retries(self._claim.check)
        if surplus != []:
            # A write of an interrupted copy can arrive after `_check_prefix`.
            raise Conflict(
                f"{self._destination.place} has more slots than the source, so it holds part of "
                "another copy. Copy to an empty destination"
            )
        if self._checkpoint:
            await set_cell(order, CHECKPOINT_CELL, self._checkpoint.cell)
        if configs is not None:
            await set_cell(order, CONFIGS_CELL, configs)
        is_restore = bool(retention.is_backup) or retention.is_unserved_older_copy
        # Without the source's brokers, which will not run there.
        kept = StoredRetention(retention.values, is_backup=keeps_source and not is_restore)
        await set_cell(order, RETENTION_CELL, encode_retention(kept))
        if keeps_source or is_restore:
            end = self.slots.next_slot
            snapshot = Snapshot(
                end,
                await _last_checksum(order, end),
                self._clock.now_ms(),
                is_restore=is_restore,
                needs_erasure=end > 0 and not retention.is_backup,
            )
            await self._claim.update(snapshot=snapshot)

    async def _finish(self, result: Result, *, is_strict: bool) -> Result:
        if snapshot := self._claim.mark.snapshot:
            async with asyncio.TaskGroup() as tasks:
                watching = tasks.create_task(self._watch_claim())
                result = await self._prepare(snapshot, result)
                watching.cancel()
        if not (result.erasure_failure and is_strict):
            await self._open_destination()
        return result

    async def _watch_claim(self) -> None:
        while True:
            await asyncio.sleep(CLAIM_CHECK_S)
            await with_retries(self._claim.check)

    async def _prepare(self, snapshot: Snapshot, result: Result) -> Result:
        destination = self._destination
        async with running_log(
            destination,
            self._clock,
            self._rng,
            page_format=self._page_format,
            # The version that wrote the source must still be able to open its backup.
            level=BASE_LEVEL,
            batch_format=self._batch_format,
            ban="a copy deletes nothing",
        ) as log:
            await with_retries(self._claim.check)
            await with_retries(remove_members, log, self._clock.now_ms())
            # Without segments, records stay in the journal, and no store deletes anything.
            if snapshot.needs_erasure and self._page_format.has_segments:
                self._report("Erasing the records that the source has deleted.")
                erased = await with_retries(erase, log)
                result = result._replace(erasure_failure=erased.failure, kept=erased.kept)
            if snapshot.is_restore:
                first_start = await with_retries(foresee_first_start, log, destination.order)
                result = result._replace(first_start=first_start)
        return result

    async def _open_destination(self) -> None:
        await with_retries(self._claim.check)
        await self._destination.release()
        await self._claim.release()
        try:
            await self.blobs.delete_lists()
        except Unavailable as error:
            self._report(f"Some small temporary blobs remain in the destination: {error}")


async def _last_checksum(order: ReadableOrder, end: Slot) -> int | None:
    """Return the checksum of the slot before `end`, which may be empty. None if it is trimmed."""
    entries = await with_retries(order.read, Slot(end - 1), 1) if end else []
    return None if isinstance(entries, Trimmed) else crc32c(b"".join(entries))


def _already_moved(source: CopySource, moved: Transfer) -> InvalidRequest:
    return InvalidRequest(
        f"the data in {source.place} has already moved to {moved.place}. To copy its state at the "
        "time of the move, add --keep-source"
    )
