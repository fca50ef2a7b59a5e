"""Order stores that each have one bug, and the check that must catch it."""

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Sequence
from typing import Any

from tests.support.stores.slow_services import SlowCaller, SlowWire
from tidings.errors import InvalidRequest, Unavailable
from tidings.ports import Appended, AppendOutcome, Occupied, OrderStore, Trimmed, Unsettled
from tidings.stores.maelstrom_kv import MaelstromOrderStore
from tidings.stores.memory import MemoryOrderStore
from tidings.types import Slot

MakeClients = Callable[[int, int], Sequence[OrderStore]]
"""Creates the given number of clients of one new store, from a seed."""

BUGS: list[tuple[str, str, MakeClients]] = []
"""The check that must catch each bug, the bug's name, and the store."""


class BuggyOrderStore(MemoryOrderStore):
    """The base class of the buggy in-memory stores."""

    @classmethod
    def clients(cls, count: int, _seed: int) -> Sequence[OrderStore]:
        return [cls()] * count


def caught_by[B: type["BuggyOrderStore"]](check: str) -> Callable[[B], B]:
    def register(bug: B) -> B:
        BUGS.append((check, bug.__name__, bug.clients))
        return bug

    return register


async def short_delay() -> None:
    await asyncio.sleep(0.003)


# Slots ------------------------------------------------------------------------------------------


@caught_by("new_store_is_empty")
class MixesJournals(BuggyOrderStore):
    def __init__(self) -> None:
        super().__init__()
        self._slots[Slot(0)] = b"from another journal"
        self._end = Slot(1)


@caught_by("append_after_another_entry_is_refused")
class IgnoresPreviousSlot(BuggyOrderStore):
    async def append_after(self, slot: Slot, entry: bytes, before: bytes) -> AppendOutcome:
        del before
        return await self.append(slot, entry)


@caught_by("append_with_another_anchor_is_refused")
class IgnoresAnchor(BuggyOrderStore):
    async def append_anchored(self, slot: Slot, entry: bytes, *_conditions) -> AppendOutcome:
        return await self.append(slot, entry)


@caught_by("append_with_another_anchor_is_refused")
class TrustsTrimmedAnchor(BuggyOrderStore):
    async def append_anchored(self, slot: Slot, entry: bytes, anchor, blobs) -> AppendOutcome:
        if anchor.slot < self._trimmed:
            return await self.append(slot, entry)
        return await super().append_anchored(slot, entry, anchor, blobs)


@caught_by("swap_and_trim_does_both_or_neither")
class TrimsWithoutAnchor(BuggyOrderStore):
    async def swap_and_trim(self, swap, below: Slot, anchor) -> bool:
        await self.trim(below)
        return await super().swap_and_trim(swap, below, anchor)


@caught_by("loaded_slots_follow_or_begin_anew")
class LoadsTwice(BuggyOrderStore):
    async def load(self, start: Slot, entries: Sequence[bytes]) -> None:
        await super().load(Slot(max(start, self._end)), entries)


@caught_by("loaded_slots_follow_or_begin_anew")
class OverwritesOnLoad(BuggyOrderStore):
    async def load(self, start: Slot, entries: Sequence[bytes]) -> None:
        await super().load(start, entries)
        self._slots.update(zip(map(Slot, range(start, self._end)), entries, strict=False))


@caught_by("loaded_slots_follow_or_begin_anew")
class SkipsOverlappingLoad(BuggyOrderStore):
    async def load(self, start: Slot, entries: Sequence[bytes]) -> None:
        if start >= self._end:
            await super().load(start, entries)


@caught_by("exclusive_store_has_one_client")
class FalselyClaimsExclusivity(BuggyOrderStore):
    @classmethod
    def clients(cls, count: int, _seed: int) -> Sequence[OrderStore]:
        return [cls(is_exclusive=True) for _ in range(count)]


@caught_by("append_fills_an_empty_slot")
class AcknowledgesAppendEarly(BuggyOrderStore):
    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        if slot == self._end:
            append = MemoryOrderStore.append
            asyncio.get_running_loop().call_soon(lambda: run_now(append(self, slot, entry)))
            return Appended()
        return await super().append(slot, entry)


def run_now(call: Coroutine[Any, Any, object]) -> None:
    """Run a coroutine that never waits."""
    with contextlib.suppress(StopIteration):
        call.send(None)


@caught_by("append_fills_an_empty_slot")
class ReadsFromALaggingReplica(BuggyOrderStore):
    async def read(self, start: Slot, count_max: int) -> list[bytes] | Trimmed:
        entries = await super().read(start, count_max)
        at_end = not isinstance(entries, Trimmed) and start + len(entries) == self._end
        return entries[:-1] if at_end and isinstance(entries, list) else entries


@caught_by("append_to_a_filled_slot_changes_nothing")
class Overwrites(BuggyOrderStore):
    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        outcome = await super().append(slot, entry)
        if isinstance(outcome, Occupied):
            self._slots[slot] = entry
        return outcome


@caught_by("append_to_a_filled_slot_changes_nothing")
class ReportsOccupiedAsAppended(BuggyOrderStore):
    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        outcome = await super().append(slot, entry)
        return Appended() if isinstance(outcome, Occupied) else outcome


@caught_by("append_to_a_filled_slot_changes_nothing")
class ReturnsWrongOccupyingEntry(BuggyOrderStore):
    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        outcome = await super().append(slot, entry)
        return Occupied(entry) if isinstance(outcome, Occupied) else outcome


@caught_by("read_stops_at_the_count")
class ReadsOneTooMany(BuggyOrderStore):
    async def read(self, start: Slot, count_max: int) -> list[bytes] | Trimmed:
        return await super().read(start, count_max + 1)


@caught_by("read_stops_at_the_first_empty_slot")
class ReadsTheLastEntryForever(BuggyOrderStore):
    async def read(self, start: Slot, count_max: int) -> list[bytes] | Trimmed:
        return await super().read(Slot(min(start, max(0, self._end - 1))), count_max)


@caught_by("read_of_many_slots_is_in_order")
class OrdersSlotsAsText(BuggyOrderStore):
    async def read(self, start: Slot, count_max: int) -> list[bytes] | Trimmed:
        slots = sorted(self._slots, key=str)
        return [self._slots[slot] for slot in slots if slot >= start][:count_max]


@caught_by("entries_come_back_byte_for_byte")
class DecodesEntriesAsText(BuggyOrderStore):
    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        return await super().append(slot, entry.decode(errors="replace").encode())


@caught_by("entries_come_back_byte_for_byte")
class TreatsEmptyEntryAsEmptySlot(BuggyOrderStore):
    async def read(self, start: Slot, count_max: int) -> list[bytes] | Trimmed:
        entries = await super().read(start, count_max)
        return (
            entries[: entries.index(b"")]
            if isinstance(entries, list) and b"" in entries
            else entries
        )


@caught_by("largest_entry_fits")
class RefusesTheLargestEntry(BuggyOrderStore):
    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        return (
            Unsettled() if len(entry) >= self.entry_bytes_max else await super().append(slot, entry)
        )


@caught_by("largest_entry_fits")
class TruncatesEntries(BuggyOrderStore):
    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        return await super().append(slot, entry[:65_535])


@caught_by("too_large_entry_is_refused_or_kept_whole")
class RefusesAfterWriting(BuggyOrderStore):
    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        outcome = await super().append(slot, entry)
        if len(entry) > self.entry_bytes_max:
            raise InvalidRequest("too large")
        return outcome


@caught_by("append_that_is_repeated_fills_one_slot")
class FillsTheNextSlotInstead(BuggyOrderStore):
    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        return await super().append(max(slot, self._end), entry)


@caught_by("append_that_arrives_late_changes_nothing")
class AppendsRetryTwice(BuggyOrderStore):
    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        if self._slots.get(slot) == entry:
            return await super().append(self._end, entry)
        return await super().append(slot, entry)


# Trimming ---------------------------------------------------------------------------------------


@caught_by("trim_lets_go_or_does_nothing")
class IgnoresTrim(BuggyOrderStore):
    async def trim(self, below: Slot) -> None:
        del below


@caught_by("trim_lets_go_or_does_nothing")
class TrimsOneTooMany(BuggyOrderStore):
    async def trim(self, below: Slot) -> None:
        await super().trim(Slot(below + 1))


@caught_by("trim_lets_go_or_does_nothing")
class TrimsDespiteCanTrimFalse(BuggyOrderStore):
    can_trim = False


@caught_by("trim_lets_go_or_does_nothing")
class ReadsTrimmedAsEmpty(BuggyOrderStore):
    async def read(self, start: Slot, count_max: int) -> list[bytes] | Trimmed:
        entries = await super().read(start, count_max)
        return [] if isinstance(entries, Trimmed) else entries


@caught_by("trimmed_slot_is_never_filled_again")
class FillsTrimmedSlots(BuggyOrderStore):
    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        if slot < self._trimmed:
            return Appended()
        return await super().append(slot, entry)


@caught_by("trim_boundary_never_moves_back")
class MovesTheBoundaryBack(BuggyOrderStore):
    async def trim(self, below: Slot) -> None:
        self._trimmed = below


# Cells ------------------------------------------------------------------------------------------


@caught_by("cell_is_set_only_from_what_it_holds")
class SwapsUnconditionally(BuggyOrderStore):
    async def swap_cell(self, name: str, old: bytes | None, new: bytes) -> bool:
        del old
        return await super().swap_cell(name, self._cells.get(name), new)


@caught_by("cell_is_set_only_from_what_it_holds")
class SwapsFromUnsetTwice(BuggyOrderStore):
    """Lets a swap from the unset state succeed twice."""

    async def swap_cell(self, name: str, old: bytes | None, new: bytes) -> bool:
        return self._cells.get(name) == new or await super().swap_cell(name, old, new)


@caught_by("cell_is_set_only_from_what_it_holds")
class TreatsEmptyCellAsUnset(BuggyOrderStore):
    async def read_cell(self, name: str) -> bytes | None:
        return self._cells.get(name) or None


@caught_by("cells_of_different_names_are_different")
class IgnoresCase(BuggyOrderStore):
    async def read_cell(self, name: str) -> bytes | None:
        return await super().read_cell(name.lower())

    async def swap_cell(self, name: str, old: bytes | None, new: bytes) -> bool:
        return await super().swap_cell(name.lower(), old, new)


# Races ------------------------------------------------------------------------------------------


@caught_by("appends_that_race_are_linearizable")
class AppendsNonAtomically(BuggyOrderStore):
    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        if slot < self._end:
            return await super().append(slot, entry)
        await short_delay()
        self._slots[slot] = entry
        self._end = Slot(max(self._end, slot + 1))
        return Appended()


@caught_by("appends_that_race_are_linearizable")
class ServesStaleReads(BuggyOrderStore):
    """Passes the sequential checks. Only a read that overlaps an append reveals the bug."""

    def __init__(self) -> None:
        super().__init__()
        self._cached: dict[tuple[Slot, int], list[bytes] | Trimmed] = {}

    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        self._cached.clear()
        await short_delay()
        return await super().append(slot, entry)

    async def read(self, start: Slot, count_max: int) -> list[bytes] | Trimmed:
        if (start, count_max) not in self._cached:
            self._cached[start, count_max] = await super().read(start, count_max)
        return self._cached[start, count_max]


class SkipsEmptySlots(MaelstromOrderStore):
    """Reads slots concurrently, and joins the results without checking for gaps."""

    async def read(self, start: Slot, count_max: int) -> list[bytes] | Trimmed:
        entries: list[list[bytes]] = [[] for _ in range(count_max)]

        async def read_one(index: int) -> None:
            slot_entries = await super(SkipsEmptySlots, self).read(Slot(start + index), 1)
            assert isinstance(slot_entries, list)
            entries[index] = slot_entries

        try:
            async with asyncio.TaskGroup() as tasks:
                for index in range(count_max):
                    tasks.create_task(read_one(index))
        except ExceptionGroup as errors:
            # `except*` would wrap the new exception in a group.
            raise Unavailable(str(errors)) from errors
        return [entry for slot_entries in entries for entry in slot_entries]

    @classmethod
    def clients(cls, count: int, seed: int) -> Sequence[OrderStore]:
        wire = SlowWire(seed, late_chance=0.1)
        return [cls(SlowCaller(wire, f"n{number}"), "journal") for number in range(count)]


BUGS.append(
    (
        "appends_that_race_are_linearizable",
        SkipsEmptySlots.__name__,
        SkipsEmptySlots.clients,
    )
)


@caught_by("trims_that_race_are_linearizable")
class ChecksTrimBoundaryTooEarly(BuggyOrderStore):
    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        if slot < self._trimmed:
            return Trimmed()
        await short_delay()
        if slot in self._slots:
            return Occupied()
        self._slots[slot] = entry
        self._end = Slot(max(self._end, slot + 1))
        return Appended()


@caught_by("swaps_that_race_are_linearizable")
class LosesCellUpdates(BuggyOrderStore):
    async def swap_cell(self, name: str, old: bytes | None, new: bytes) -> bool:
        if self._cells.get(name) != old:
            return False
        await short_delay()
        self._cells[name] = new
        return True


@caught_by("swaps_that_race_are_linearizable")
class SwapsTwice(BuggyOrderStore):
    """The network duplicates a request long after its response."""

    async def swap_cell(self, name: str, old: bytes | None, new: bytes) -> bool:
        is_set = await super().swap_cell(name, old, new)
        if is_set:
            set_cell = self._cells.__setitem__
            asyncio.get_running_loop().call_later(0.02, set_cell, name, new)
        return is_set
