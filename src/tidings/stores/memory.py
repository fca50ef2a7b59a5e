"""In-memory stores: the reference implementation, also useful in tests.

Several nodes may share one pair of stores. The data is lost when the process exits.
"""

from collections.abc import Coroutine, Sequence
from typing import Any

from tidings.errors import Corrupt
from tidings.ports import (
    Anchor,
    AnchoredOrderStore,
    Appended,
    AppendOutcome,
    BlobsLost,
    CellSwap,
    LoadableOrderStore,
    Occupied,
    SearchableBlobStore,
    Trimmed,
    append_with_blobs,
)
from tidings.types import Slot

ENTRY_BYTES_MAX = 1024 * 1024
INLINE_BYTES_MAX = 16 * 1024


def at_once[T](call: Coroutine[Any, Any, T]) -> T:
    """Return the result of a coroutine that never waits. It may pause with `asyncio.sleep(0)`."""
    try:
        while call.send(None) is None:
            pass
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("the coroutine waits")


class MemoryOrderStore:
    """An order store in a dict."""

    can_trim = True

    def __init__(
        self,
        *,
        entry_bytes_max: int = ENTRY_BYTES_MAX,
        inline_bytes_max: int = INLINE_BYTES_MAX,
        is_exclusive: bool = False,
    ) -> None:
        self.entry_bytes_max = entry_bytes_max
        self.inline_bytes_max = inline_bytes_max
        self.is_exclusive = is_exclusive
        self._slots: dict[Slot, bytes] = {}
        # All slots below this one were trimmed.
        self._trimmed = Slot(0)
        # The first slot that was never filled.
        self._end = Slot(0)
        self._cells: dict[str, bytes] = {}

    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        """See `OrderStore`."""
        if slot < self._trimmed:
            return Trimmed()
        if slot < self._end:
            return Occupied(self._slots[slot])
        assert slot == self._end, f"slot {slot} would leave a gap after {self._end}"
        self._slots[slot] = entry
        self._end = Slot(slot + 1)
        return Appended()

    async def append_after(self, slot: Slot, entry: bytes, before: bytes) -> AppendOutcome:
        """See `ChainedOrderStore`."""
        former = Slot(slot - 1)
        if former >= self._trimmed and not self._slots.get(former, b"").startswith(before):
            raise Corrupt(f"slot {former} holds a different entry than the one that was read")
        return await self.append(slot, entry)

    async def append_anchored(
        self, slot: Slot, entry: bytes, anchor: Anchor, blobs: Sequence[str]
    ) -> AppendOutcome | BlobsLost:
        """See `AnchoredOrderStore`. A subclass may be a `JointStore`."""
        if anchor.slot < self._trimmed:
            return Trimmed()
        if not self._slots.get(anchor.slot, b"").startswith(anchor.mark):
            raise Corrupt(f"slot {anchor.slot} holds a different entry than the one that was read")
        if slot > self._end:
            raise Corrupt(f"slot {slot - 1} was filled, but is empty now")
        return await append_with_blobs(self, slot, entry, b"", blobs)

    async def read(self, start: Slot, count_max: int) -> list[bytes] | Trimmed:
        """See `OrderStore`."""
        if start < self._trimmed:
            return Trimmed()
        end = min(self._end, start + count_max)
        return [self._slots[Slot(slot)] for slot in range(start, end)]

    async def trim(self, below: Slot) -> None:
        """See `OrderStore`."""
        below = min(below, self._end)
        for slot in range(self._trimmed, below):
            del self._slots[Slot(slot)]
        self._trimmed = max(self._trimmed, below)

    async def load(self, start: Slot, entries: Sequence[bytes]) -> None:
        """See `LoadableOrderStore`."""
        if start > self._end:
            self._slots.clear()
            self._trimmed = self._end = start
        for entry in entries[self._end - start :]:
            self._slots[self._end] = entry
            self._end = Slot(self._end + 1)

    async def read_cell(self, name: str) -> bytes | None:
        """See `OrderStore`."""
        return self._cells.get(name)

    async def swap_cell(self, name: str, old: bytes | None, new: bytes) -> bool:
        """See `OrderStore`."""
        if self._cells.get(name) != old:
            return False
        self._cells[name] = new
        return True

    async def swap_and_trim(self, swap: CellSwap, below: Slot, anchor: Anchor) -> bool:
        """See `AnchoredOrderStore`."""
        is_anchored = self._slots.get(anchor.slot, b"").startswith(anchor.mark)
        if not is_anchored or not await self.swap_cell(*swap):
            return False
        if below:
            await self.trim(below)
        return True


class MemoryBlobStore:
    """A blob store in a dict."""

    can_delete = True

    def __init__(self) -> None:
        self._blobs: dict[str, bytes] = {}

    async def put(self, name: str, data: bytes) -> None:
        """See `BlobStore`."""
        self._blobs.setdefault(name, data)

    async def get(self, name: str) -> bytes | None:
        """See `BlobStore`."""
        return self._blobs.get(name)

    async def get_range(self, name: str, position: int, size_bytes: int) -> bytes | None:
        """See `BlobStore`."""
        data = self._blobs.get(name)
        return None if data is None else data[position : position + size_bytes]

    async def delete(self, name: str) -> None:
        """See `BlobStore`."""
        self._blobs.pop(name, None)

    async def is_empty(self) -> bool:
        """See `SearchableBlobStore`."""
        return not self._blobs


_order_store: type[AnchoredOrderStore] = MemoryOrderStore
_loadable_store: type[LoadableOrderStore] = MemoryOrderStore
_blob_store: type[SearchableBlobStore] = MemoryBlobStore
