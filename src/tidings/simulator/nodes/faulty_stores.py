"""In-memory stores with all the delays and lost responses that the ports allow."""

import asyncio
from collections.abc import Callable, Container, Coroutine, Sequence
from typing import Any, Final

from tidings.core.blob_numbers import DATA_BLOBS
from tidings.errors import Corrupt, Unavailable
from tidings.ports import (
    Anchor,
    Appended,
    CellSwap,
    Occupied,
)
from tidings.simulator.nodes.incarnation import Callback, Incarnation
from tidings.simulator.trace import Trace
from tidings.store_wrappers import (
    AnyAppendOutcome,
    BlobStoreWrapper,
    Call,
    OrderStoreWrapper,
    Pending,
    Send,
)
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore, at_once
from tidings.types import Slot

REFUSAL_S: Final = 0.001
"""How long a refusal takes if a store is unreachable."""


class _Lost(Exception):
    """The call timed out."""


class _NoResponse(Unavailable):
    """A call to the blob store timed out, which is not the same as a refusal."""


async def _ask[T](
    life: Incarnation,
    kind: str,
    call: Callable[[], Coroutine[Any, Any, T]],
    lack: str = "order-away",
) -> T:
    store = "order" if lack == "order-away" else "blob"
    life.count_request(store)
    if lack in life.lacks:
        await asyncio.sleep(REFUSAL_S)
        raise Unavailable("no route to the store")
    loop = asyncio.get_running_loop()
    response: asyncio.Future[T] = loop.create_future()

    def execute() -> Callback:
        try:
            result = at_once(call())
        except (Unavailable, Corrupt) as error:
            refusal = error
            return lambda: None if response.done() else response.set_exception(refusal)
        return lambda: None if response.done() else response.set_result(result)

    def refuse() -> None:
        if not response.done():
            response.set_exception(Unavailable("connection refused"))

    # A slow store is one that still responds within its client's timeout.
    round_trip_s = life.round_trip_s(store)
    life.call_store(kind, execute, refuse, round_trip_s)
    timeout = loop.call_later(life.call_timeout_s + round_trip_s, _time_out, response)
    try:
        return await response
    finally:
        timeout.cancel()


def _time_out[T](response: asyncio.Future[T]) -> None:
    if not response.done():
        response.set_exception(_Lost())


class FaultyOrderStore(OrderStoreWrapper):
    """One node's view of the order store, with injected faults."""

    def __init__(self, inner: MemoryOrderStore, life: Incarnation, trace: Trace) -> None:
        super().__init__(inner, self._call)
        self._life = life
        self._trace = trace

    async def _call[T](self, call: Call, send: Send[T]) -> T:
        try:
            return await _ask(self._life, "append" if call is Call.APPEND else "call", send)
        except _Lost:
            return call.without_response("no answer", send)

    def _append_anchored(
        self, slot: Slot, entry: bytes, anchor: Anchor, blobs: Sequence[str]
    ) -> Pending[AnyAppendOutcome]:
        self._trace.count("append after unread slots")
        return super()._append_anchored(slot, entry, anchor, blobs)

    async def around_append(
        self, slot: Slot, entry: bytes, send: Send[AnyAppendOutcome]
    ) -> AnyAppendOutcome:
        """See `OrderStoreWrapper`."""
        del entry
        try:
            outcome = await send()
        except Unavailable:
            self._trace.count("append refused")
            self._trace.add(self._life.node_id, "append refused", f"slot {slot}")
            raise
        kind = type(outcome).__name__.lower()
        self._trace.count(f"append {kind}")
        self._trace.add(self._life.node_id, f"append {kind}", f"slot {slot}")
        # Not every store returns the winning entry.
        tells = slot % 2 or outcome == Appended()
        return outcome if tells or not isinstance(outcome, Occupied) else Occupied()

    async def around_trim[T](self, below: Slot, send: Send[T]) -> T:
        """See `OrderStoreWrapper`."""
        result = await send()
        if result is None or (result and below):
            self._trace.count("trimmed")
            self._trace.add(self._life.node_id, "trimmed", f"below {below}")
        return result

    async def around_swap(self, swap: CellSwap, send: Send[bool]) -> bool:
        """See `OrderStoreWrapper`."""
        del swap
        try:
            return await send()
        except Unavailable:
            self._trace.count("swap refused")
            raise


class FaultyBlobStore(BlobStoreWrapper):
    """One node's view of the blob store, with injected faults."""

    def __init__(
        self,
        inner: MemoryBlobStore,
        life: Incarnation,
        trace: Trace,
        *,
        owners: dict[str, Incarnation],
        damaged: Container[str],
    ) -> None:
        """Wrap the blob store for one life of a node.

        `owners` maps each blob to the life whose put was acknowledged, until that life deletes it.
        Blobs in `damaged` are unreadable.
        """
        super().__init__(inner, self._call)
        self._life = life
        self._trace = trace
        self._owners = owners
        self._damaged = damaged
        # The numbers of the latest put that has begun, and of the latest that has completed.
        self._begun_puts = self._completed_puts = 0

    async def _call[T](self, call: Call, send: Send[T]) -> T:
        del call
        try:
            return await _ask(self._life, "call", send, "blobs-away")
        except _Lost:
            raise _NoResponse("no answer") from None

    async def put(self, name: str, data: bytes) -> None:
        """See `BlobStore`."""
        number = self._begun_puts = self._begun_puts + 1
        try:
            await super().put(name, data)
        except _NoResponse:
            raise
        except Unavailable:
            self._trace.count("blob refused")
            self._trace.add(self._life.node_id, "blob refused", name)
            raise
        if name.startswith(DATA_BLOBS):
            if number < self._completed_puts:
                self._trace.count("upload overtaken")
            self._completed_puts = max(self._completed_puts, number)
        self._owners[name] = self._life
        self._trace.add(self._life.node_id, "blob stored", name)

    async def around_get(
        self, name: str, span: slice | None, send: Send[bytes | None]
    ) -> bytes | None:
        """See `BlobStoreWrapper`."""
        del span
        if name in self._damaged:
            raise Corrupt(f"blob {name} is damaged")
        data = await send()
        if pause_s := self._life.read_pause_s():
            await asyncio.sleep(pause_s)
        if data is not None and at_once(self.inner.get(name)) is None:
            self._trace.count("read beside a delete")
            raise Corrupt(f"blob {name} was deleted while it was read, and looks damaged")
        return data

    async def delete(self, name: str) -> None:
        """See `BlobStore`."""
        if self._owners.get(name) is self._life:
            del self._owners[name]
        await super().delete(name)
        self._trace.add(self._life.node_id, "blob deleted", name)
