"""The ports: the engine's interfaces to the outside world. Their docstrings are the contract.

Each store applies a timeout to every call, so no call waits forever. A store object serves one
journal, whose name is part of every key that the store uses. `tidings.testing.contract` tests any
implementation, and quotes these sentences when one is violated. A store has an optional ability if
it has its method. `tidings.store_wrappers` keeps these abilities when a store is wrapped.
"""

from collections.abc import Coroutine, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple, Protocol, cast, runtime_checkable

import msgspec

from tidings.errors import Unavailable
from tidings.types import Slot

NAME_CHARACTERS_MAX = 200
"""The longest name of a cell or blob. A name is any non-empty string without NUL."""

MESSAGE_BYTES_MAX = 2 * 1024 * 1024
"""The maximum size of a message between nodes. It fits the largest entry of every store."""


@dataclass(frozen=True, slots=True)
class Appended:
    """The slot now holds the entry permanently.

    After an unsettled append, it may have held the entry already.
    """


@dataclass(frozen=True, slots=True)
class Occupied:
    """The slot was already filled; nothing was changed.

    After an unsettled append, the slot may hold this very entry. `entry` is the slot's content, if
    the store learns it at no extra cost.
    """

    entry: bytes | None = None


@dataclass(frozen=True, slots=True)
class Trimmed:
    """The slot is below the trim boundary: it was filled once and can never be filled again."""


@dataclass(frozen=True, slots=True)
class Unsettled:
    """The append timed out. The slot may hold the entry now, or may still receive it.

    This is not a failure: repeat the same append to the same slot until it is settled.
    """

    reason: str = ""


class AccessDenied(Unavailable):
    """The store is reachable, but denies this client access.

    Do not retry: an operator must fix the credentials or permissions.
    """


class RangeIgnored(AccessDenied):
    """The blob store has responded to `get_range` with other bytes, such as the whole blob."""


AppendOutcome = Appended | Occupied | Trimmed | Unsettled


class OrderStore(Protocol):
    """The linearizable store that orders everything: slots, and a few named cells.

    Any call may raise `Corrupt` when the store can no longer be trusted, for example because a disk
    failed to sync. The calling node then stops.
    """

    entry_bytes_max: int
    """The largest entry that fits a slot."""

    can_trim: bool
    """Whether `trim` deletes slots. If not, it does nothing, and no call returns `Trimmed`."""

    is_exclusive: bool
    """Whether no other client writes while this one is open.

    If so, there is only one client, which may be shared, and it knows every entry.
    """

    inline_bytes_max: int
    """Record batches up to this size are best stored in the entry; larger ones go to a blob."""

    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        """Fill `slot` with `entry` if it is empty: one compare-and-swap.

        Slot *n* may be appended to only after *n - 1* was filled, so there are no gaps. Whether *n*
        was trimmed is decided in the same atomic step. An append that timed out may arrive at any
        later time, even after it was repeated. Even then, a filled or trimmed slot never changes.

        Raises:
            InvalidRequest: The entry is larger than `entry_bytes_max`, and nothing was done. A
                store may also accept such an entry, but only as a whole.
            Unavailable: The store rejected the call, for example because it is full. This call had
                no effect and never will. An earlier, unsettled append may still fill the slot.
        """

    async def read(self, start: Slot, count_max: int) -> list[bytes] | Trimmed:
        """Return the entries from `start` on, in order, up to the first empty slot.

        Reads are linearizable: an empty list means that `start` was empty at some point during the
        call, so every append that was settled before the call is below `start`. This holds for each
        slot, but a store may read different slots at different times. The result is `Trimmed` if
        `start` was trimmed, and otherwise has at most `count_max` entries.

        Raises:
            Unavailable: The call timed out.
            Corrupt: A slot does not hold what was written to it.
        """

    async def trim(self, below: Slot) -> None:
        """Delete the slots below `below`, if the store can. The boundary never moves back.

        All of these slots must be filled. When this returns, each of them is trimmed for every
        client, and the others are unchanged.

        Raises:
            Unavailable: The call timed out. Some slots may be deleted, now or later.
        """

    async def read_cell(self, name: str) -> bytes | None:
        """Return a cell's value (a linearizable read), or None if it was never set.

        Raises:
            Unavailable: The call timed out.
            Corrupt: The cell does not hold what was written to it.
        """

    async def swap_cell(self, name: str, old: bytes | None, new: bytes) -> bool:
        """Set a cell if it holds `old` (None: if it was never set); return whether it was set.

        Raises:
            Indeterminate: The call timed out. The swap may still happen, at most once.
            Unavailable: The store rejected the call. The swap did not happen and never will.
        """


class ChainedOrderStore(OrderStore, Protocol):
    """An order store that also checks the previous slot, because the store may be rolled back.

    That happens when a backup is restored, or when a lagging replica takes over. A node that knows
    the lost entries must not write afterwards.
    """

    async def append_after(self, slot: Slot, entry: bytes, before: bytes) -> AppendOutcome:
        """Append if the previous slot was trimmed, or its entry starts with `before`.

        Both conditions are checked in the same atomic step as the slot itself.

        Raises:
            Corrupt: The previous slot is empty or holds another entry; nothing was done.
            InvalidRequest, Unavailable: See `append`.
        """


def append_after(
    store: OrderStore, slot: Slot, entry: bytes, before: bytes
) -> Coroutine[Any, Any, AppendOutcome]:
    """Append, and check the previous entry if `before` is known and the store supports it."""
    if not before or not hasattr(store, "append_after"):
        return store.append(slot, entry)
    return cast("ChainedOrderStore", store).append_after(slot, entry, before)


@runtime_checkable
class LoadableOrderStore(OrderStore, Protocol):
    """An order store that can import the journal of another one."""

    async def load(self, start: Slot, entries: Sequence[bytes]) -> None:
        """Fill the slots from `start` on, in a journal to which no node appends.

        If the previous slot is empty, all slots below `start` count as trimmed. Filled slots are
        left unchanged, so the call is idempotent. Read them to verify their contents.

        Raises:
            Unavailable: The call timed out. Some slots may be filled, now or later.
        """


class BlobsLost(NamedTuple):
    """An entry was not appended, because blobs that it refers to are missing from the store."""

    names: Sequence[str]
    """The missing blobs."""


class JointStore(ChainedOrderStore, Protocol):
    """An order store that also holds the blobs, and may lose recent writes of both.

    A lagging replica may have every slot but lack a blob that was stored just before it took over.
    No entry may refer to such a blob.
    """

    async def append_with_blobs(
        self, slot: Slot, entry: bytes, before: bytes, blobs: Sequence[str]
    ) -> AppendOutcome | BlobsLost:
        """Append as `append_after` does, if the store holds all these blobs.

        They are checked in the same atomic step. After `BlobsLost`, this call had no effect and
        never will.

        Raises:
            Corrupt, InvalidRequest, Unavailable: See `append_after`.
        """


def append_with_blobs(
    store: OrderStore, slot: Slot, entry: bytes, before: bytes, blobs: Sequence[str]
) -> Coroutine[Any, Any, AppendOutcome | BlobsLost]:
    """Like `append_after`, but also check that the blobs exist if the store supports it."""
    if not blobs or not hasattr(store, "append_with_blobs"):
        return append_after(store, slot, entry, before)
    return cast("JointStore", store).append_with_blobs(slot, entry, before, blobs)


class Anchor(msgspec.Struct, frozen=True, gc=False):
    """Identifies an entry, and with it the journal's history up to that entry."""

    slot: Slot
    mark: bytes
    """The first bytes of the entry."""


class CellSwap(NamedTuple):
    """The arguments of `OrderStore.swap_cell`."""

    name: str
    old: bytes | None
    new: bytes


class AnchoredOrderStore(ChainedOrderStore, Protocol):
    """An order store that can make a write depend on any earlier slot.

    A call may reach the store after a rollback. The anchor proves that the store still holds the
    history on which the write is based.
    """

    async def append_anchored(
        self, slot: Slot, entry: bytes, anchor: Anchor, blobs: Sequence[str]
    ) -> AppendOutcome | BlobsLost:
        """Append if the anchor's slot, which is below `slot - 1`, holds an entry with its mark.

        That is checked in the same atomic step as the slot itself, and so are the `blobs` in a
        `JointStore`. If the anchor's slot was trimmed, nothing is appended. The result is then
        `Trimmed` or `Occupied`. A store must not repeat a call whose outcome is unknown.

        Raises:
            Corrupt: The anchor's slot holds another entry, or `slot - 1` is empty; nothing was
                done.
            InvalidRequest, Unavailable: See `append`.
        """

    async def swap_and_trim(self, swap: CellSwap, below: Slot, anchor: Anchor) -> bool:
        """Swap a cell and trim below a slot, if the anchor's slot holds an entry with its mark.

        Return False, and do neither, if the anchor or the cell's old value does not match. Both are
        checked in the atomic step that sets the cell and moves the trim boundary.

        Raises:
            Indeterminate, Unavailable: Both may have happened, now or later.
        """


async def append_anchored(
    store: OrderStore, slot: Slot, entry: bytes, anchor: Anchor, blobs: Sequence[str]
) -> AppendOutcome | BlobsLost:
    """Append, and check the anchor if the store checks any slots.

    If it can check only the previous slot, the result is `Trimmed`, so that the caller reads it.
    """
    if hasattr(store, "append_anchored"):
        return await cast("AnchoredOrderStore", store).append_anchored(slot, entry, anchor, blobs)
    return Trimmed() if hasattr(store, "append_after") else await store.append(slot, entry)


async def swap_and_trim(
    store: OrderStore, swap: CellSwap, below: Slot, anchor: Anchor | None
) -> bool:
    """Swap a cell and then trim; atomically if there is an anchor and the store can check it."""
    if anchor is not None and hasattr(store, "swap_and_trim"):
        return await cast("AnchoredOrderStore", store).swap_and_trim(swap, below, anchor)
    if swap.old != swap.new and not await store.swap_cell(*swap):
        return False
    if below:
        await store.trim(below)
    return True


@dataclass(frozen=True, slots=True)
class Room:
    """The disk space of an order store, which it shares with the blobs."""

    free_bytes: int
    total_bytes: int
    is_quota: bool = False
    """Whether this is instead a quota of the order store alone."""


class RoomyOrderStore(OrderStore, Protocol):
    """An order store that knows how much disk space is left."""

    async def room(self) -> Room:
        """Return the free and total disk space.

        Raises:
            Unavailable: The call timed out.
        """


async def room_of(store: OrderStore) -> Room | None:
    """Return a store's disk space, or None if the store does not report it."""
    if not hasattr(store, "room"):
        return None
    return await cast("RoomyOrderStore", store).room()


@runtime_checkable
class ScrubbedOrderStore(OrderStore, Protocol):
    """An order store whose files keep the bytes of trimmed slots until it is scrubbed."""

    async def scrub(self) -> None:
        """Overwrite all slots that were trimmed before the call. Calls must not overlap.

        This may take long, and other calls continue meanwhile.

        Raises:
            Unavailable: Some bytes may remain.
        """


class BlobStore(Protocol):
    """A store of immutable, named blobs.

    A name stands for one content, also after a restore (`core.blob_names`). The engine verifies
    what it reads, because a store may be damaged or restored behind its back.
    """

    can_delete: bool
    """Whether blobs can be deleted. If not, `delete` does nothing."""

    async def put(self, name: str, data: bytes) -> None:
        """Store a blob durably. Repeating a put with the same data is harmless.

        Once a put has returned, every later get by any client finds the blob. A put with other data
        either replaces the whole blob or has no effect. After a delete, it stores the new data.

        Raises:
            Unavailable: The blob may be stored, now or later. Retry the put.
        """

    async def get(self, name: str) -> bytes | None:
        """Return a blob's bytes, or None if it definitely did not exist when the call began.

        If a store's reads can be stale, the adapter confirms a miss before it returns None. Once
        any client has read a blob, it is visible to all clients until it is deleted.

        Raises:
            Unavailable: The call timed out.
            Corrupt: The stored bytes differ from those that were put.
        """

    async def get_range(self, name: str, position: int, size_bytes: int) -> bytes | None:
        """Return at most `size_bytes` of a blob, starting at `position`.

        The result is shorter only at the end of the blob: `get_range` returns a slice of the result
        of `get`, and None if `get` returns None.

        Raises:
            Unavailable: The call timed out.
            Corrupt: The stored bytes differ from those that were put. A store whose checksums
                cover only whole blobs returns damaged ranges, so the caller must verify them.
        """

    async def delete(self, name: str) -> None:
        """Delete a blob, if the store can. A missing blob is not an error.

        The caller must ensure that no node needs the blob. When this returns, the blob stays
        deleted for every client, unless a put that is still in flight restores it.

        Raises:
            Unavailable: The call timed out. The blob may be deleted, now or later.
        """


@runtime_checkable
class SearchableBlobStore(BlobStore, Protocol):
    """A blob store that knows whether it has any blobs."""

    async def is_empty(self) -> bool:
        """Return whether this journal has no blobs at all.

        Raises:
            Unavailable: The call timed out.
        """


BlobSpan = tuple[str, int, int]
"""The name of a blob, a position in it, and a size."""


class ScatteredBlobStore(BlobStore, Protocol):
    """A blob store that reads many small ranges at once, so cheaply that they need no cache."""

    async def get_ranges(self, spans: Sequence[BlobSpan]) -> bytes | None:
        """Return the concatenated bytes of the spans, unverified.

        The result is None if a span cannot be read completely. `get_range` then reports the cause.
        The result may be a bytearray, which belongs to the caller.

        Raises:
            Unavailable: The call timed out.
        """


@runtime_checkable
class PackedBlobStore(BlobStore, Protocol):
    """A blob store whose blobs share files, which may keep the bytes and space of deleted blobs."""

    async def scrub(self) -> None:
        """Overwrite all blobs that were deleted before the call. This may take long.

        Raises:
            Unavailable: Some bytes may remain.
        """

    async def shrink(self, live_share: float, spare_bytes: int) -> bool:
        """Take a step to free the space of deleted blobs; return whether to call this again.

        Blobs are moved out of file ranges of which at most `live_share` is live. That takes at most
        `spare_bytes` of additional space.

        Raises:
            Unavailable: The call timed out.
        """


class Peers(Protocol):
    """The other nodes. Messages may be lost, delayed, duplicated or reordered, but never altered.

    A lossless link delivers every message. The program that created the node passes it each
    incoming message with the sender's id.
    """

    node_id: str
    """The id of this node."""

    node_ids: list[str]
    """The ids of all nodes that may exist, including this one.

    The list is updated in place when nodes join or leave.
    """

    def send(self, node_id: str, message: bytes) -> None:
        """Send a message to another node, without waiting and without a delivery guarantee.

        A message arrives intact, only at its target and with this node's id, or not at all. If the
        target is down, the message is silently dropped. If the target is not in `node_ids`, the
        message is silently dropped too. Some links also drop messages longer than
        `MESSAGE_BYTES_MAX`.
        """


class Clock(Protocol):
    """The wall clock. Deadlines and intervals use the event loop's own time instead."""

    def now_ms(self) -> int:
        """Return milliseconds since the Unix epoch. The value may jump."""
