"""The in-memory stores, which are the reference implementations."""

import pytest

from tests.support.virtual_time import on_virtual_time
from tidings.ports import Appended, Occupied, Trimmed
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.types import Slot


async def store_with(*entries: bytes) -> MemoryOrderStore:
    store = MemoryOrderStore()
    for slot, entry in enumerate(entries):
        assert await store.append(Slot(slot), entry) == Appended()
    return store


@on_virtual_time
async def test_append_to_an_empty_slot_fills_it() -> None:
    store = await store_with(b"a", b"b")
    assert await store.read(Slot(0), 10) == [b"a", b"b"]


@on_virtual_time
async def test_append_to_a_filled_slot_returns_its_entry() -> None:
    store = await store_with(b"a")
    assert await store.append(Slot(0), b"b") == Occupied(b"a")
    assert await store.append(Slot(0), b"a") == Occupied(b"a")
    assert await store.read(Slot(0), 10) == [b"a"]


@on_virtual_time
async def test_append_past_end_raises_assertion_error() -> None:
    store = await store_with(b"a")
    with pytest.raises(AssertionError, match="gap"):
        await store.append(Slot(2), b"c")


@on_virtual_time
async def test_read_stops_at_count_limit_or_first_empty_slot() -> None:
    store = await store_with(b"a", b"b", b"c")
    assert await store.read(Slot(0), 2) == [b"a", b"b"]
    assert await store.read(Slot(2), 2) == [b"c"]
    assert await store.read(Slot(3), 2) == []


@on_virtual_time
async def test_trimmed_slots_cannot_be_read_or_refilled() -> None:
    store = await store_with(b"a", b"b", b"c")
    await store.trim(Slot(2))
    assert await store.append(Slot(1), b"b") == Trimmed()
    assert await store.read(Slot(1), 10) == Trimmed()
    assert await store.read(Slot(2), 10) == [b"c"]
    assert await store.append(Slot(3), b"d") == Appended()


@on_virtual_time
async def test_trim_boundary_is_monotonic_and_capped_at_end() -> None:
    store = await store_with(b"a", b"b", b"c")
    await store.trim(Slot(2))
    await store.trim(Slot(1))
    assert await store.read(Slot(1), 10) == Trimmed()
    await store.trim(Slot(99))
    assert await store.append(Slot(3), b"d") == Appended()
    assert await store.read(Slot(3), 10) == [b"d"]


@on_virtual_time
async def test_cell_swap_requires_the_current_value() -> None:
    store = MemoryOrderStore()
    assert await store.read_cell("x") is None
    assert not await store.swap_cell("x", b"1", b"2")
    assert await store.swap_cell("x", None, b"1")
    assert not await store.swap_cell("x", None, b"2")
    assert await store.swap_cell("x", b"1", b"2")
    assert await store.read_cell("x") == b"2"
    assert await store.read_cell("y") is None


@on_virtual_time
async def test_blob_put_is_idempotent() -> None:
    store = MemoryBlobStore()
    assert await store.get("x") is None
    await store.put("x", b"1")
    await store.put("x", b"1")
    assert await store.get("x") == b"1"


@on_virtual_time
async def test_second_put_does_not_overwrite_blob() -> None:
    store = MemoryBlobStore()
    await store.put("x", b"1")
    await store.put("x", b"2")
    assert await store.get("x") == b"1"
