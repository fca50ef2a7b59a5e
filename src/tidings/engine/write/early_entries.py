"""A buffer for entries that arrive out of order, bounded in slots and in bytes."""

from typing import NamedTuple

from tidings.core.entry import Entry
from tidings.engine.settings import Settings
from tidings.types import Slot


class HeldEntry(NamedTuple):
    """An entry that is not folded yet."""

    data: bytes
    entry: Entry
    is_stored: bool
    """Whether the order store confirmed that this entry follows the entries folded so far."""


class EarlyEntries:
    """Buffers out-of-order entries.

    Entries that exceed the limits are dropped, since they can be read from the order store.
    """

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._held: dict[Slot, HeldEntry] = {}
        self.size_bytes = 0

    def __contains__(self, slot: Slot) -> bool:
        """Whether the entry for a slot is buffered."""
        return slot in self._held

    def hold(self, slot: Slot, held: HeldEntry, next_slot: Slot) -> None:
        """Buffer an entry. The entry of `next_slot` is kept regardless of the bounds."""
        if slot in self._held and not held.is_stored:
            return
        is_far = slot - next_slot >= self._settings.ahead_slots_max
        is_full = self.size_bytes + len(held.data) > self._settings.ahead_bytes_max
        if slot < next_slot or (slot > next_slot and (is_far or is_full)):
            return
        self.take(slot)
        self._held[slot] = held
        self.size_bytes += len(held.data)

    def take(self, slot: Slot) -> HeldEntry | None:
        """Remove and return the entry of a slot."""
        held = self._held.pop(slot, None)
        if held is not None:
            self.size_bytes -= len(held.data)
        return held

    def drop_below(self, slot: Slot) -> None:
        """Drop the buffered entries for all slots below `slot`."""
        for passed in [held_slot for held_slot in self._held if held_slot < slot]:
            self.take(passed)
