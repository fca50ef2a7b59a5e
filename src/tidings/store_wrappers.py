"""The one way to wrap a store, for example to count its calls or to inject faults.

A wrapper has exactly the optional abilities of its store, such as `append_after`. Every call passes
the function `around` that the wrapper was created with. A subclass that needs a call's arguments
overrides a hook, which sees every variant of the call. Hooks get a function `send`, which starts a
new attempt at the call each time:

    append, append_after, append_with_blobs, append_anchored  ->  around_append -> around
    swap_cell                                                 ->  around_swap -> around
    swap_and_trim                                 ->  around_swap -> around_trim -> around

So `around` runs exactly once for each call, closest to the store. `follow` is a subscription
rather than a call, and passes no hook.
"""

from collections.abc import Callable, Coroutine, Sequence
from enum import StrEnum
from functools import partial
from typing import Any, Protocol, cast

from tidings.errors import Indeterminate, Unavailable
from tidings.ports import (
    Anchor,
    AppendOutcome,
    BlobsLost,
    BlobSpan,
    BlobStore,
    CellSwap,
    OrderStore,
    Room,
    Trimmed,
    Unsettled,
)
from tidings.types import Slot

type Pending[T] = Coroutine[Any, Any, T]
type Send[T] = Callable[[], Coroutine[Any, Any, T]]

AnyAppendOutcome = AppendOutcome | BlobsLost

HUNG_PUT_S = 2.0
"""A wrapper counts a put as failed if its caller abandons it after this long."""


class Call(StrEnum):
    """A kind of call. Its variants have the same kind."""

    APPEND = "append"
    READ = "read"
    TRIM = "trim"
    READ_CELL = "read_cell"
    SWAP = "swap_cell"
    LOAD = "load"
    ROOM = "room"
    PUT = "put"
    GET = "get"
    GET_RANGE = "get_range"
    DELETE = "delete"
    IS_EMPTY = "is_empty"
    SCRUB = "scrub"
    SHRINK = "shrink"

    @property
    def is_write(self) -> bool:
        """Whether the call may change the contents of the store."""
        return self in (Call.APPEND, Call.TRIM, Call.SWAP, Call.LOAD, Call.PUT, Call.DELETE)

    def without_response[T](self, reason: str, send: Send[T]) -> T:
        """Return or raise what the port prescribes for a call of this kind that has timed out."""
        del send  # It gives the type of the result.
        if self is Call.APPEND:
            return cast("T", Unsettled(reason))
        raise (Indeterminate if self is Call.SWAP else Unavailable)(reason) from None


class Around(Protocol):
    """The hook that every call passes."""

    def __call__[T](self, call: Call, send: Send[T]) -> Pending[T]:
        """Make a call with `send`, and return its result."""


def _directly[T](call: Call, send: Send[T]) -> Pending[T]:
    del call
    return send()


def _take_abilities(wrapper: object, store: object, names: Sequence[str]) -> None:
    """Give a wrapper each of these optional methods if its store has the method."""
    for name in names:
        if hasattr(store, name):
            setattr(wrapper, name, getattr(wrapper, f"_{name}"))


class OrderStoreWrapper:
    """An order store that passes every call through its hooks to another order store."""

    ABILITIES = (
        *("append_after", "append_with_blobs", "append_anchored", "swap_and_trim"),
        *("load", "room", "scrub", "follow"),
    )

    def __init__(self, inner: OrderStore, around: Around = _directly) -> None:
        self._around = around
        self.inner = inner
        self._able: Any = inner  # the same store, for the calls that its type does not promise
        self.entry_bytes_max = inner.entry_bytes_max
        self.inline_bytes_max = inner.inline_bytes_max
        self.can_trim = inner.can_trim
        self.is_exclusive = inner.is_exclusive
        _take_abilities(self, inner, self.ABILITIES)

    # Hooks ----------------------------------------------------------------------------------------

    def around_append(
        self, slot: Slot, entry: bytes, send: Send[AnyAppendOutcome]
    ) -> Pending[AnyAppendOutcome]:
        """Append an entry, with or without further conditions."""
        del slot, entry
        return send()

    def around_swap(self, swap: CellSwap, send: Send[bool]) -> Pending[bool]:
        """Swap a cell, with or without a trim."""
        del swap
        return send()

    def around_trim[T](self, below: Slot, send: Send[T]) -> Pending[T]:
        """Trim, with or without a swap. If `send` returns False, nothing was trimmed."""
        del below
        return send()

    # Calls with one variant. A wrapper that needs their arguments overrides them. -----------------

    def read(self, start: Slot, count_max: int) -> Pending[list[bytes] | Trimmed]:
        """See `OrderStore`."""
        return self._around(Call.READ, lambda: self.inner.read(start, count_max))

    def read_cell(self, name: str) -> Pending[bytes | None]:
        """See `OrderStore`."""
        return self._around(Call.READ_CELL, lambda: self.inner.read_cell(name))

    def _load(self, start: Slot, entries: Sequence[bytes]) -> Pending[None]:
        return self._around(Call.LOAD, lambda: self._able.load(start, entries))

    def _room(self) -> Pending[Room]:
        return self._around(Call.ROOM, self._able.room)

    def _scrub(self) -> Pending[None]:
        return self._around(Call.SCRUB, self._able.scrub)

    def _follow(self, on_entry: Callable[..., None]) -> Pending[None]:
        return cast("Pending[None]", self._able.follow(on_entry))

    # Calls with several variants. A wrapper overrides their hooks instead. ------------------------

    def append(self, slot: Slot, entry: bytes) -> Pending[AppendOutcome]:
        """See `OrderStore`."""
        pending = self._append(slot, entry, partial(self.inner.append, slot, entry))
        return cast("Pending[AppendOutcome]", pending)

    def _append_after(self, slot: Slot, entry: bytes, before: bytes) -> Pending[AnyAppendOutcome]:
        return self._append(slot, entry, partial(self._able.append_after, slot, entry, before))

    def _append_with_blobs(
        self, slot: Slot, entry: bytes, before: bytes, blobs: Sequence[str]
    ) -> Pending[AnyAppendOutcome]:
        return self._append(
            slot, entry, partial(self._able.append_with_blobs, slot, entry, before, blobs)
        )

    def _append_anchored(
        self, slot: Slot, entry: bytes, anchor: Anchor, blobs: Sequence[str]
    ) -> Pending[AnyAppendOutcome]:
        return self._append(
            slot, entry, partial(self._able.append_anchored, slot, entry, anchor, blobs)
        )

    def _append(
        self, slot: Slot, entry: bytes, send: Send[AnyAppendOutcome]
    ) -> Pending[AnyAppendOutcome]:
        # This runs for every entry, so it avoids closures and calls that do nothing.
        if self._around is not _directly:
            send = partial(self._around, Call.APPEND, send)
        return self.around_append(slot, entry, send)

    def trim(self, below: Slot) -> Pending[None]:
        """See `OrderStore`."""
        return self.around_trim(
            below, lambda: self._around(Call.TRIM, lambda: self.inner.trim(below))
        )

    def swap_cell(self, name: str, old: bytes | None, new: bytes) -> Pending[bool]:
        """See `OrderStore`."""
        return self.around_swap(
            CellSwap(name, old, new),
            lambda: self._around(Call.SWAP, lambda: self.inner.swap_cell(name, old, new)),
        )

    def _swap_and_trim(self, swap: CellSwap, below: Slot, anchor: Anchor) -> Pending[bool]:
        def send() -> Pending[bool]:
            return self._around(Call.SWAP, lambda: self._able.swap_and_trim(swap, below, anchor))

        return self.around_swap(swap, lambda: self.around_trim(below, send))


class BlobStoreWrapper:
    """A blob store that passes every call through its hooks to another blob store."""

    ABILITIES = ("is_empty", "get_ranges", "scrub", "shrink")

    def __init__(self, inner: BlobStore, around: Around = _directly) -> None:
        self._around = around
        self.inner = inner
        self.can_delete = inner.can_delete
        _take_abilities(self, inner, self.ABILITIES)

    def around_get(
        self, name: str, span: slice | None, send: Send[bytes | None]
    ) -> Pending[bytes | None]:
        """Read a span of a blob, or the whole blob if `span` is None."""
        del name, span
        return send()

    # Calls with one variant. A wrapper that needs their arguments overrides them. -----------------

    def put(self, name: str, data: bytes) -> Pending[None]:
        """See `BlobStore`."""
        return self._around(Call.PUT, lambda: self.inner.put(name, data))

    def delete(self, name: str) -> Pending[None]:
        """See `BlobStore`."""
        return self._around(Call.DELETE, lambda: self.inner.delete(name))

    def _is_empty(self) -> Pending[bool]:
        return self._around(Call.IS_EMPTY, cast("Any", self.inner).is_empty)

    def _scrub(self) -> Pending[None]:
        return self._around(Call.SCRUB, cast("Any", self.inner).scrub)

    def _shrink(self, live_share: float, spare_bytes: int) -> Pending[bool]:
        shrink = cast("Any", self.inner).shrink
        return self._around(Call.SHRINK, partial(shrink, live_share, spare_bytes))

    def _get_ranges(self, spans: Sequence[BlobSpan]) -> Pending[bytes | None]:
        return self._around(Call.GET_RANGE, partial(cast("Any", self.inner).get_ranges, spans))

    # The variants of a read. A wrapper overrides `around_get` instead. ----------------------------

    def get(self, name: str) -> Pending[bytes | None]:
        """See `BlobStore`."""
        return self.around_get(
            name, None, lambda: self._around(Call.GET, lambda: self.inner.get(name))
        )

    def get_range(self, name: str, position: int, size_bytes: int) -> Pending[bytes | None]:
        """See `BlobStore`."""

        def send() -> Pending[bytes | None]:
            return self._around(
                Call.GET_RANGE, lambda: self.inner.get_range(name, position, size_bytes)
            )

        return self.around_get(name, slice(position, position + size_bytes), send)


_order_store: type[OrderStore] = OrderStoreWrapper
_blob_store: type[BlobStore] = BlobStoreWrapper
