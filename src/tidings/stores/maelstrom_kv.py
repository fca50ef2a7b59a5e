"""A client for Maelstrom's key-value services, and the order and blob stores built on it.

lin-kv   <journal>/<slot>         an entry, as base64 text; created once, never changed
         <journal>/cell/<name>    a cell, as base64 text
seq-kv   <journal>/<blob name>    a blob, as base64 text; written once
         <journal>/fresh/<node>   written with a new value to force a fresh view
"""

import asyncio
import random
from base64 import b64decode, b64encode
from typing import Protocol

from tidings.errors import Corrupt, Indeterminate, TidingsError, Unavailable
from tidings.ports import (
    Appended,
    AppendOutcome,
    BlobStore,
    Occupied,
    OrderStore,
    Trimmed,
    Unsettled,
)
from tidings.types import Json, Slot

DEFINITE_CODES = (1, 10, 11, 12, 14, 20, 21, 22, 30)
"""The error codes that prove that the operation did not happen and never will."""


class CallFailed(TidingsError):
    """A node or service replied with an error.

    Attributes:
        code: Maelstrom's error code.
        text: The message of the error.
    """

    KEY_DOES_NOT_EXIST = 20
    PRECONDITION_FAILED = 22

    def __init__(self, code: int, text: str) -> None:
        super().__init__(f"error {code}: {text}")
        self.code = code
        self.text = text


class Caller(Protocol):
    """Sends a request and awaits its reply; see `tidings.challenge.node.design.Network.call`."""

    async def call(
        self, destination: str, body: dict[str, Json], *, timeout_s: float
    ) -> dict[str, Json]:
        """Return the reply's body; raise `CallFailed` or `Indeterminate`."""


class KeyValue:
    """A client of lin-kv or seq-kv. Each call is one request and has a deadline."""

    def __init__(self, caller: Caller, service: str, *, timeout_s: float) -> None:
        self._caller = caller
        self._service = service
        self._timeout_s = timeout_s

    async def _call(
        self, body: dict[str, Json], *, expected: tuple[int, ...] = ()
    ) -> dict[str, Json] | None:
        """Return the reply, or None when it is an error whose code is `expected`."""
        try:
            return await self._caller.call(self._service, body, timeout_s=self._timeout_s)
        except CallFailed as failed:
            if failed.code in expected:
                return None
            kind = Unavailable if failed.code in DEFINITE_CODES else Indeterminate
            raise kind(f"{self._service} refused {body['type']}: {failed}") from failed

    async def read(self, key: str, *, default: Json = None) -> Json:
        """Return the value of `key`, or `default` when the service says it does not exist.

        On seq-kv a missing key proves nothing: the view may be stale.

        Raises:
            Indeterminate: The call timed out.
            Unavailable: The service refused.
        """
        body = {"type": "read", "key": key}
        reply = await self._call(body, expected=(CallFailed.KEY_DOES_NOT_EXIST,))
        return default if reply is None else reply["value"]

    async def write(self, key: str, value: Json) -> None:
        """Set `key` unconditionally.

        Raises:
            Indeterminate: Timed out; the write may still happen.
            Unavailable: The service refused.
        """
        await self._call({"type": "write", "key": key, "value": value})

    async def compare_and_swap(
        self, key: str, old: Json, new: Json, *, create: bool = False
    ) -> bool:
        """Set `key` to `new` if it holds `old` (or, with `create`, if it does not exist).

        Returns whether it was set. On seq-kv False may come from a stale view.

        Raises:
            Indeterminate: Timed out; the swap may still happen.
            Unavailable: The service refused for a reason other than the value of the key.
        """
        body = {"type": "cas", "key": key, "from": old, "to": new, "create_if_not_exists": create}
        mismatch = (CallFailed.KEY_DOES_NOT_EXIST, CallFailed.PRECONDITION_FAILED)
        return await self._call(body, expected=mismatch) is not None

    async def create(self, key: str, value: Json) -> bool:
        """Set `key` if it does not exist; return whether it holds `value` now.

        This call is idempotent. For a key that is only ever set by `create`, the result is final
        even on seq-kv: the service advances past any view that is too old to contain the key, and
        every view that contains the key has the same value.

        Raises:
            Indeterminate: Timed out; the key may still be set.
            Unavailable: The service refused for a reason other than the value of the key.
        """
        return await self.compare_and_swap(key, value, value, create=True)


TIMEOUT_S = 2.0
"""The timeout of a call to a service, which can be slow but is never down."""

ENTRY_BYTES_MAX = 1024 * 1024

INLINE_BYTES_MAX = 4 * 1024
"""Every node reads all entries, so they should be small. The services accept any size."""


class MaelstromOrderStore:
    """Slots and cells in lin-kv. Nothing is ever trimmed: lin-kv has no delete."""

    entry_bytes_max = ENTRY_BYTES_MAX
    inline_bytes_max = INLINE_BYTES_MAX
    can_trim = False
    is_exclusive = False

    def __init__(self, caller: Caller, journal: str) -> None:
        self._kv = KeyValue(caller, "lin-kv", timeout_s=TIMEOUT_S)
        self._journal = journal

    def _slot_key(self, slot: int) -> str:
        return f"{self._journal}/{slot}"

    def _cell_key(self, name: str) -> str:
        return f"{self._journal}/cell/{name}"

    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        """See `OrderStore`. A repeated append finds its own entry and returns `Appended`."""
        try:
            created = await self._kv.create(self._slot_key(slot), _to_text(entry))
        except (Indeterminate, Unavailable) as error:
            return Unsettled(str(error))
        return Appended() if created else Occupied()

    async def read(self, start: Slot, count_max: int) -> list[bytes] | Trimmed:
        """See `OrderStore`. The slots are read concurrently."""
        values: list[str | None] = [None] * count_max
        failures: list[TidingsError] = []

        async def read(place: int) -> None:
            try:
                values[place] = await self._kv.read(self._slot_key(start + place))
            except TidingsError as error:
                failures.append(error)

        if count_max == 1:
            await read(0)
        else:
            async with asyncio.TaskGroup() as tasks:
                for index in range(count_max):
                    tasks.create_task(read(index))
        if failures:
            raise Unavailable(str(failures[0])) from failures[0]
        filled = values[: values.index(None)] if None in values else values
        return [_to_bytes(text) for text in filled]

    async def trim(self, below: Slot) -> None:
        """Do nothing, because lin-kv cannot delete."""

    async def read_cell(self, name: str) -> bytes | None:
        """See `OrderStore`."""
        try:
            text = await self._kv.read(self._cell_key(name))
        except Indeterminate as error:
            raise Unavailable(str(error)) from error
        return None if text is None else _to_bytes(text)

    async def swap_cell(self, name: str, old: bytes | None, new: bytes) -> bool:
        """See `OrderStore`."""
        # No cell holds null, so a swap from null succeeds only if the cell does not exist.
        expected = None if old is None else _to_text(old)
        return await self._kv.compare_and_swap(
            self._cell_key(name), expected, _to_text(new), create=old is None
        )


class MaelstromBlobStore:
    """Blobs in seq-kv, whose reads may be stale and which cannot delete."""

    can_delete = False

    def __init__(self, caller: Caller, journal: str, node_id: str, rng: random.Random) -> None:
        self._kv = KeyValue(caller, "seq-kv", timeout_s=TIMEOUT_S)
        self._journal = journal
        self._fresh_key = f"{journal}/fresh/{node_id}"
        # Makes this run's values differ from those of earlier runs, since writing an equal value is
        # a no-op.
        self._life = f"{rng.getrandbits(64):016x}"
        self._fresh_count = 0

    def _blob_key(self, name: str) -> str:
        return f"{self._journal}/{name}"

    async def put(self, name: str, data: bytes) -> None:
        """See `BlobStore`."""
        try:
            await self._kv.write(self._blob_key(name), _to_text(data))
        except Indeterminate as error:
            raise Unavailable(str(error)) from error

    async def get(self, name: str) -> bytes | None:
        """See `BlobStore`. After a miss it reads again from the newest state."""
        try:
            text = await self._kv.read(self._blob_key(name))
            if text is None:
                # seq-kv serves the newest state once this client has written something.
                self._fresh_count += 1
                await self._kv.write(self._fresh_key, f"{self._life}-{self._fresh_count}")
                text = await self._kv.read(self._blob_key(name))
        except Indeterminate as error:
            raise Unavailable(str(error)) from error
        return None if text is None else _to_bytes(text)

    async def get_range(self, name: str, position: int, size_bytes: int) -> bytes | None:
        """See `BlobStore`. seq-kv has no range reads."""
        data = await self.get(name)
        return None if data is None else data[position : position + size_bytes]

    async def delete(self, name: str) -> None:
        """Do nothing, because seq-kv cannot delete."""


def _to_text(data: bytes) -> str:
    return b64encode(data).decode("ascii")


def _to_bytes(text: Json) -> bytes:
    try:
        return b64decode(text, validate=True)
    except (TypeError, ValueError) as error:
        raise Corrupt(
            f"a service returned {text!r:.60} instead of the base64 text that was stored"
        ) from error


_order_store: type[OrderStore] = MaelstromOrderStore
_blob_store: type[BlobStore] = MaelstromBlobStore
