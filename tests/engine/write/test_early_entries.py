"""The bounded buffer for journal entries that arrive out of order."""

from tidings.core.entry import Entry
from tidings.engine.settings import Settings
from tidings.engine.write.early_entries import EarlyEntries, HeldEntry
from tidings.types import Slot


def held(data: bytes, *, is_stored: bool = False) -> HeldEntry:
    return HeldEntry(data, Entry("n0/1", 0, []), is_stored)


def test_only_an_entry_from_the_store_replaces_a_buffered_one() -> None:
    buffer = EarlyEntries(Settings())
    buffer.hold(Slot(1), held(b"first gossip"), Slot(0))
    buffer.hold(Slot(1), held(b"stored", is_stored=True), Slot(0))
    buffer.hold(Slot(1), held(b"second gossip"), Slot(0))
    assert buffer.take(Slot(1)) == held(b"stored", is_stored=True)
    assert buffer.size_bytes == 0


def test_slot_limit_is_relative_to_the_next_slot() -> None:
    buffer = EarlyEntries(Settings(ahead_slots_max=3))
    slots = list(map(Slot, range(99, 105)))
    for slot in slots:
        buffer.hold(slot, held(b"x"), Slot(100))
    assert [slot for slot in slots if slot in buffer] == [100, 101, 102]
    buffer.drop_below(Slot(102))
    assert ([slot for slot in slots if slot in buffer], buffer.size_bytes) == ([102], 1)
