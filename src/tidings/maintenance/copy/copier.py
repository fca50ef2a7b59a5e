"""Copies a journal with its blobs to other stores, and lets brokers go on there.

Brokers of the source serve until nearly everything is copied. Then the source ends: a slot is
filled that is no entry, so no node folds what may come after it, and nothing more is acknowledged.
The rest is copied, and the destination is opened.

    The source ends before the destination is opened.
    Until then no broker starts on the destination, and a copier can be killed at any moment and
    begun again.
    The destination is opened only if it has every slot before the end, and every blob that the
    state needs there. Each was read back and compared.

docs/decisions/0037-copying.md says why.
"""

import asyncio
from collections.abc import Callable, Mapping
from random import Random

import msgspec

from tidings.core.pages import IN_SEGMENTS, PageFormat
from tidings.engine.journal import CHECKPOINT_CELL, checkpoint_blob, checkpoint_slot
from tidings.errors import Corrupt, InvalidRequest, Unavailable
from tidings.maintenance.copy.blobs import BlobCopier
from tidings.maintenance.copy.claim import Claim
from tidings.maintenance.copy.slots import SlotCopier
from tidings.maintenance.copy.stores import Destination, Held, Source, View, patiently, set_cell
from tidings.storage.cells import CONFIGS_CELL
from tidings.storage.identity import decode_identity
from tidings.stores.transfer import CELL, Transfer, decode_cell, encode_cell, encode_end
from tidings.types import Slot

FIRST = Slot(0)

SHORT_S = 1.0
"""Once a round takes less, the rest is copied while no broker serves."""

LOSING_ROUNDS_MAX = 50
"""Rounds of a backup in which the source deleted something just before it was copied. After so many
in a row the backup ends: usually the first or second finds everything."""

OWN_CELLS = (CELL, CHECKPOINT_CELL, CONFIGS_CELL, "brokers")
"""Cells that brokers have set in used stores."""


class Copier:
    """One copy, from its beginning or from where an earlier copier ended."""

    def __init__(
        self,
        source: Source,
        destination: Destination,
        rng: Random,
        report: Callable[[str], None],
        *,
        page_format: PageFormat = IN_SEGMENTS,
    ) -> None:
        """`report` is told, for people, what begins now. `rng` must be hard to guess."""
        self._source = source
        self._destination = destination
        self._rng = rng
        self._report = report
        # The newest checkpoint that was copied; 0 if there is none.
        self._checkpoint = 0
        self._claim = Claim(destination.order, destination.place)
        self.blobs = BlobCopier(destination.blobs, self._claim.check)
        self.slots = SlotCopier(destination.order, self._claim.check, page_format)

    async def move(self) -> None:
        """Copy everything, end the source and open the destination.

        Raises:
            InvalidRequest: The destination is in use, or the source has moved elsewhere. Nothing
                was changed.
            Unavailable: A store did not answer. Another copier can go on.
            Corrupt: The source cannot be read.
            Conflict: Something else writes to the destination.
            Fenced: Another copier has gone on with this copy.
        """
        transfer = await self._begin(may_have_moved=False)
        await self._copy_in_rounds(self._source.view)
        self._report("Nearly everything is copied. The source ends now.")
        async with self._source.hold() as held:
            await self._copy_in_rounds(held)
            await self._end(held, transfer)
            # A checkpoint may have taken the place of another one before it was copied.
            lost = await self._copy(held) and await self._copy(held)
            if not lost:
                await self.blobs.tidy()
            for reason in lost.values():
                self._report(
                    f"The source has lost data, which is missing in the copy too: {reason}"
                )
            moved = msgspec.structs.replace(transfer, is_source=True, place=self._destination.place)
            await set_cell(held.order, CELL, encode_cell(moved))
            await self._open(held, transfer)

    async def back_up(self) -> None:
        """Copy everything that is there now, open the destination, and leave the source as it is.

        Raises:
            InvalidRequest, Unavailable, Corrupt, Conflict, Fenced: See `move`. Also Unavailable if
                the source always deletes something that is about to be copied.
        """
        transfer = await self._begin(may_have_moved=True)
        view = self._source.view
        await self._copy_in_rounds(view)
        await self._copy_moment(view)
        await self.blobs.tidy()
        await self._open(view, transfer)

    async def _copy_moment(self, view: View) -> None:
        """Copy until there is all that one state needs.

        What was deleted meanwhile is missing. A later state does not need it.
        """
        before: dict[str, str] = {}
        for _ in range(LOSING_ROUNDS_MAX):
            lost = await self._copy(view)
            if not lost:
                return
            self._refuse_lost(lost, before)
            before = lost
        raise Unavailable(
            f"{self._source.place} deletes records faster than they can be copied. Start the same "
            "command again when less is deleted: it goes on where it ended"
        )

    async def _begin(self, *, may_have_moved: bool) -> Transfer:
        """Mark the destination, or find out that a copy of this source was begun there."""
        source = self._source
        held = await patiently(self._destination.order.read_cell, CELL)
        transfer = decode_cell(held)
        moved = decode_cell(await patiently(source.view.order.read_cell, CELL))
        if moved is not None and not moved.is_source:
            # A folder whose copier was killed in its last step. All data is there.
            moved = None
        is_ours = moved is None or (transfer is not None and moved.copy == transfer.copy)
        if moved is not None and not is_ours and not may_have_moved:
            raise _moved(source, moved)
        if transfer is None:
            await self._check_empty()
            identity = msgspec.msgpack.encode(source.identity)
            transfer = Transfer(self._name(), source.place, identity, is_source=False)
        elif (
            transfer.is_source
            or decode_identity(transfer.identity).cluster_id != source.identity.cluster_id
        ):
            raise InvalidRequest(
                f"{self._destination.place} has a part of the data of {transfer.place}, or had it: "
                "choose an empty place"
            )
        await self.slots.start(source.view)
        await self._claim.take(held, transfer, self._name())
        await self.blobs.resume()
        self._report(f"Copying {source.place} to {self._destination.place}.")
        return transfer

    def _name(self) -> str:
        return f"{self._rng.getrandbits(64):016x}"

    def _in_use(self) -> InvalidRequest:
        return InvalidRequest(
            f"{self._destination.place} has other data already: choose an empty place"
        )

    async def _check_empty(self) -> None:
        order, blobs = self._destination.order, self._destination.blobs
        cells = [await patiently(order.read_cell, name) for name in OWN_CELLS]
        has_cells = any(cell is not None for cell in cells)
        is_begun = await patiently(order.read, FIRST, 1) != []
        if has_cells or is_begun or not await patiently(blobs.is_empty):
            raise self._in_use()

    async def _copy_in_rounds(self, source: View | Held) -> None:
        """Copy until a round is short, or no shorter than half of the one before.

        Raises:
            Corrupt: The source has lost something.
        """
        loop = asyncio.get_running_loop()
        before_s = float("inf")
        before = await self._copy(source)
        while True:
            started = loop.time()
            lost = await self._copy(source)
            if self.slots.ended is None:
                # Otherwise no broker serves until this copy ends.
                self._refuse_lost(lost, before)
            took_s = loop.time() - started
            if took_s < SHORT_S or took_s > before_s / 2:
                if not lost:
                    await self.blobs.tidy()
                return
            before_s, before = took_s, lost

    async def _copy(self, source: View | Held) -> dict[str, str]:
        """Copy what there is now; return why blobs or slots could not be read, by their names.

        Brokers may delete a blob before it is copied. Then a later slot says why, and it is not
        missing the next time.
        """
        await self.slots.follow(source)
        lost = await self.blobs.copy(source.blobs, self.slots.state)
        slot = checkpoint_slot(await patiently(source.order.read_cell, CHECKPOINT_CELL))
        if slot > self.slots.state.next_slot:
            # Not by the name of the blob, which may be gone the next time for another reason.
            lost[f"slot {slot - 1}"] = f"checkpoint {slot} is beyond the end"
        elif slot:
            missing = await self.blobs.copy_one(source.blobs, checkpoint_blob(slot))
            if not missing:
                self._checkpoint = slot
            lost |= missing
        if self._checkpoint:
            self.blobs.need(checkpoint_blob(self._checkpoint))
        return lost

    def _refuse_lost(self, lost: Mapping[str, str], before: Mapping[str, str]) -> None:
        """Refuse a source in which something was missing before, and still is."""
        for name in lost:
            if name in before:
                raise Corrupt(
                    f"{self._source.place} has lost data, so it is not copied: {lost[name]}. "
                    "`tidings verify` shows which records of a data folder are lost. Delete these, "
                    "and start the copy again"
                )

    async def _end(self, held: Held, transfer: Transfer) -> None:
        """Fill the next empty slot of the source with the note that the journal has moved."""
        end = encode_end(
            msgspec.structs.replace(transfer, is_source=True, place=self._destination.place)
        )
        while self.slots.ended is None:
            slot = await self.slots.find_end(held)
            try:
                # Whatever the outcome is, the slot shows it.
                await patiently(held.order.append, slot, end)
            except Unavailable as error:
                # Its disk may be full, and not the one to which the data goes.
                raise Unavailable(f"{self._source.place} takes no more slots: {error}") from error
            await self.slots.follow(held)
        if self.slots.ended.copy != transfer.copy:
            raise _moved(self._source, self.slots.ended)

    async def _open(self, source: View | Held, transfer: Transfer) -> None:
        configs = await patiently(source.order.read_cell, CONFIGS_CELL)
        order = self._destination.order
        await patiently(self._claim.check)
        if self._checkpoint:
            await set_cell(order, CHECKPOINT_CELL, b"%d" % self._checkpoint)
        if configs is not None:
            await set_cell(order, CONFIGS_CELL, configs)
        await self._destination.release()
        await self._claim.end(transfer.identity)
        try:
            await self.blobs.forget()
        except Unavailable as error:
            self._report(f"Some small blobs that nothing needs stay in the destination: {error}")


def _moved(source: Source, moved: Transfer) -> InvalidRequest:
    return InvalidRequest(
        f"the data in {source.place} has moved to {moved.place} already. To copy what it had until"
        " then, add --keep-source"
    )
