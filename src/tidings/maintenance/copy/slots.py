"""Copies the slots of a journal, and folds them, so that the copy knows which blobs are needed."""

from collections.abc import Awaitable, Callable, Sequence

from tidings.core.checkpoint import decode_checkpoint, restore_checkpoint
from tidings.core.entry import Entry, decode_entry
from tidings.core.pages import IN_SEGMENTS, PageFormat
from tidings.core.salvage import salvage_entry
from tidings.core.state import State
from tidings.engine.journal import CHECKPOINT_CELL, checkpoint_blob, checkpoint_slot
from tidings.errors import Conflict, Corrupt, Unavailable
from tidings.maintenance.copy.stores import Held, View, patiently
from tidings.ports import LoadableOrderStore, Trimmed
from tidings.stores.transfer import Transfer, decode_end
from tidings.types import Slot

SLOTS_AT_ONCE = 64
BYTES_AT_ONCE = 4 * 1024 * 1024
"""The most slots and, if these are several, bytes that the destination gets with one call."""

INDEX_ENTRIES_MAX = 50_000
"""The most index entries of durable pages in memory."""


class SlotCopier:
    """Copies slot after slot. It may begin again at any time: slots never change."""

    def __init__(
        self,
        destination: LoadableOrderStore,
        check: Callable[[], Awaitable[None]],
        page_format: PageFormat = IN_SEGMENTS,
    ) -> None:
        """`check` raises an error if this copier may not change the destination any more."""
        self._destination = destination
        self._check = check
        # The next slot to copy. The fold may be ahead of it at first.
        self.next_slot = Slot(0)
        self.state = State(page_format)
        # What ends the journal, once that was read.
        self.ended: Transfer | None = None

    async def follow(self, source: View | Held) -> None:
        """Copy all slots that are filled now, or up to the one that ends the journal.

        Raises:
            Unavailable: A store did not answer.
            Corrupt: The source cannot be read.
            Conflict: The destination holds something else.
        """
        if self.ended is not None:
            return
        # Brokers may fill slots as fast as they are copied.
        end = await self.find_end(source)
        while self.ended is None and self.next_slot < end:
            found = await patiently(source.order.read, self.next_slot, SLOTS_AT_ONCE)
            if isinstance(found, Trimmed):
                await self._jump(source)
                # Later slots say where the records of the trimmed ones are now.
                end = await self.find_end(source)
            elif found:
                await self._take(found)
            else:
                raise Corrupt(f"slot {self.next_slot} is empty, but later ones were filled")

    async def find_end(self, source: View | Held) -> Slot:
        """Return a slot that was empty a moment ago, while all before it were filled.

        Raises:
            Unavailable, Corrupt: See `follow`.
        """
        end, step = self.next_slot, 1
        while await _is_filled(source, end + step - 1):
            end, step = Slot(end + step), 2 * step
        while step > 1:
            step //= 2
            if await _is_filled(source, end + step - 1):
                end = Slot(end + step)
        return end

    async def _take(self, found: list[bytes]) -> None:
        entries: list[bytes] = []
        for data in found:
            self.ended = decode_end(data)
            if self.ended is not None:
                break
            entries.append(data)
        await self._load(entries)
        for slot, data in enumerate(entries, self.next_slot):
            if slot == self.state.next_slot:
                self.state.apply(Slot(slot), _decoded(data))
        self.next_slot = Slot(self.next_slot + len(entries))
        if self.state.index_size > 2 * INDEX_ENTRIES_MAX:
            self.state.prune(INDEX_ENTRIES_MAX)

    async def _load(self, entries: Sequence[bytes]) -> None:
        """Fill slots of the destination, and check them."""
        start = self.next_slot
        while entries:
            some = _first(entries)
            await patiently(self._fill, start, some)
            held = await patiently(self._read, start, len(some))
            if held != some[: len(held)]:
                raise Conflict(
                    f"slot {start} of the destination, or one after it, holds something else than "
                    "that of the source: has a broker begun to use it, or another copy?"
                )
            entries, start = entries[len(held) :], Slot(start + len(held))

    async def _fill(self, start: Slot, entries: Sequence[bytes]) -> None:
        await self._check()
        await self._destination.load(start, entries)

    async def _read(self, start: Slot, count: int) -> list[bytes]:
        held = await self._destination.read(start, count)
        if isinstance(held, Trimmed):
            raise Conflict(f"slot {start} of the destination was trimmed: a broker uses it")
        if not held:
            raise Unavailable("the destination does not take slots")
        return held

    async def start(self, source: View | Held) -> None:
        """Find out where the journal begins.

        Raises:
            Unavailable, Corrupt: See `follow`.
        """
        if isinstance(await patiently(source.order.read, self.next_slot, 1), Trimmed):
            await self._jump(source)

    async def _jump(self, source: View | Held) -> None:
        """Go on from the newest checkpoint, because the next slot was trimmed."""
        slot = checkpoint_slot(await patiently(source.order.read_cell, CHECKPOINT_CELL))
        if slot <= self.next_slot:
            raise Corrupt(f"slot {self.next_slot} was trimmed, but no checkpoint reaches it")
        if slot > self.state.next_slot:
            data = await patiently(source.blobs.get, checkpoint_blob(slot))
            if data is None:
                # A newer one has taken its place, and the caller comes here again; or it is lost.
                named = await patiently(source.order.read_cell, CHECKPOINT_CELL)
                if checkpoint_slot(named) == slot:
                    raise Corrupt(f"checkpoint {slot} is named, but there is no such blob")
                return
            state = restore_checkpoint(decode_checkpoint(data))
            if state.page_format != self.state.page_format:
                raise Corrupt(f"this journal has pages of another format: {state.page_format}")
            self.state = state
        # Slots before the checkpoint are needed as long as no page has their records.
        trimmed, there = self.next_slot, Slot(slot)
        while there - trimmed > 1:
            middle = Slot((trimmed + there) // 2)
            found = await patiently(source.order.read, middle, 1)
            if isinstance(found, Trimmed):
                trimmed = middle
            else:
                there = middle
        self.next_slot = there


async def _is_filled(source: View | Held, slot: int) -> bool:
    # A slot that was trimmed was filled before.
    return await patiently(source.order.read, Slot(slot), 1) != []


def _first(entries: Sequence[bytes]) -> Sequence[bytes]:
    """Return the first entries that fit one call."""
    size = 0
    for count, entry in enumerate(entries):
        size += len(entry)
        if size > BYTES_AT_ONCE and count:
            return entries[:count]
    return entries


def _decoded(data: bytes) -> Entry:
    """Return an entry as a broker decodes it."""
    try:
        return decode_entry(data)
    except Corrupt:
        return salvage_entry(data)
