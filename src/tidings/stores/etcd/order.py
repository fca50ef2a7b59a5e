"""The order store in etcd: one key per slot.

<prefix>/<journal>/slot/<20 digits>   an entry; created once, deleted below the boundary
<prefix>/<journal>/cell/<name>        a cell
<prefix>/<journal>/boundary           20 digits: slots below it are trimmed; always exists

W1  One transaction fills a slot if its key is absent and the boundary is not above it. Deleted
keys are absent too, so only the boundary distinguishes them from slots that were never filled.
W2  The boundary moves BEFORE the keys below it are deleted. Keys below it no longer count
as slots. A crash may leave some, and the next trim deletes them.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from tidings.errors import Corrupt, Indeterminate, InvalidRequest, Unavailable
from tidings.ports import (
    AccessDenied,
    Anchor,
    AnchoredOrderStore,
    Appended,
    AppendOutcome,
    CellSwap,
    LoadableOrderStore,
    Occupied,
    Room,
    Trimmed,
    Unsettled,
)
from tidings.stores.etcd.address import EtcdAddress
from tidings.stores.etcd.client import EtcdClient, OutOfSpace
from tidings.stores.etcd.keys import SLOT_DIGITS, digits, slot_of
from tidings.stores.etcd.messages import (
    DELETE_RANGE,
    RANGE,
    TXN,
    RangeResponse,
    TxnResponse,
    begins_with,
    delete_range_request,
    get,
    holds,
    is_above,
    is_absent,
    is_below,
    is_present,
    keys_only,
    put,
    range_request,
    transaction,
)
from tidings.stores.etcd.quota import Quota
from tidings.stores.etcd.watcher import Follower, OnEntry
from tidings.stores.steps import read_in_steps
from tidings.types import Slot

ENTRY_BYTES_MAX = 1024 * 1024
"""The maximum entry size. etcd accepts requests of 1.5 MiB by default (--max-request-bytes)."""

INLINE_BYTES_MAX = 16 * 1024
"""etcd retains all revisions until compaction, and its default quota is 2 GiB."""

READ_SLOTS_MAX = 64
"""Slots per read request, which limits a response to about 64 MiB."""

TRIM_STEP_SLOTS = 256
"""Keys per delete request. Larger requests delay all others."""

LOAD_SLOTS_MAX = 100
"""Slots per load request. etcd allows 128 operations per transaction (--max-txn-ops)."""

TIMEOUT_S = 5.0
"""The timeout of a call, which outlasts several leader elections.

Each member initially gets the fraction `members.TIMEOUT_SHARE` of this timeout.
"""

OPENING_ATTEMPTS = 4
"""The first call is repeated on the same client, which keeps its half-open connections and the
members' longer timeouts. A new client would never get through to a slow cluster.
"""


@asynccontextmanager
async def open_etcd(
    url: str, journal: str = "journal", *, timeout_s: float = TIMEOUT_S
) -> AsyncIterator[EtcdOrderStore]:
    """Open the order store of a journal. `tidings.stores.etcd.address` describes the URL.

    Raises:
        InvalidRequest: The URL is invalid.
        Unavailable: No member responds, or the credentials are rejected.
    """
    address = EtcdAddress.parse(url)
    client = EtcdClient(address, timeout_s=timeout_s)
    try:
        store = EtcdOrderStore(client, f"{address.prefix}/{journal}", Quota(client, address))
        for attempts_left in reversed(range(OPENING_ATTEMPTS)):
            try:
                await store.prepare()
                break
            except Unavailable as error:
                if not attempts_left or isinstance(error, AccessDenied):
                    raise
        yield store
    finally:
        await client.close()


class EtcdOrderStore:
    """The slots and cells of one journal. Create it with `open_etcd`."""

    entry_bytes_max = ENTRY_BYTES_MAX
    inline_bytes_max = INLINE_BYTES_MAX
    can_trim = True
    is_exclusive = False

    def __init__(self, client: EtcdClient, prefix: str, quota: Quota | None = None) -> None:
        """Use the keys that begin with `prefix` and a slash."""
        self._client = client
        self._quota = quota
        self._slots = f"{prefix}/slot/"
        self._cells = f"{prefix}/cell/"
        self._boundary = f"{prefix}/boundary".encode()

    async def room(self) -> Room | None:
        """See `RoomyOrderStore`. Returns None if etcd does not report its quota."""
        return await self._quota.room() if self._quota else None

    async def prepare(self) -> None:
        """Create the trim boundary if it does not exist.

        Raises:
            Unavailable: etcd did not respond.
        """
        request = transaction([is_absent(self._boundary)], [put(self._boundary, digits(0))])
        await self._request(TXN, request)

    def _slot_key(self, slot: int) -> bytes:
        return self._slots.encode() + digits(slot)

    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        """See `OrderStore`."""
        return await self.append_after(slot, entry, b"")

    async def append_after(self, slot: Slot, entry: bytes, before: bytes) -> AppendOutcome:
        """See `ChainedOrderStore`."""
        at_boundary = [self._is_boundary(slot)]
        if not slot:
            return await self._append_if(slot, entry, at_boundary)
        key = self._slot_key(slot - 1)
        former = begins_with(key, before) if before else [is_present(key)]
        # If the previous slot was trimmed, the boundary may be at this one.
        return await self._append_if(slot, entry, former, at_boundary)

    async def append_anchored(
        self, slot: Slot, entry: bytes, anchor: Anchor, blobs: Sequence[str]
    ) -> AppendOutcome:
        """See `AnchoredOrderStore`."""
        del blobs
        conditions = begins_with(self._slot_key(anchor.slot), anchor.mark)
        conditions.append(is_present(self._slot_key(slot - 1)))
        return await self._append_if(slot, entry, conditions, oldest=anchor.slot)

    async def _append_if(
        self, slot: Slot, entry: bytes, *alternatives: list[bytes], oldest: Slot | None = None
    ) -> AppendOutcome:
        """Fill a slot if all conditions of one alternative hold, and `oldest` is not trimmed."""
        if len(entry) > ENTRY_BYTES_MAX:
            raise InvalidRequest(f"an entry has {len(entry)} bytes; the limit is {ENTRY_BYTES_MAX}")
        try:
            for former in alternatives:
                outcome = await self._append(
                    slot, entry, former, slot if oldest is None else oldest
                )
                if outcome is not None:
                    return outcome
        except OutOfSpace as error:
            return await self._read_outcome(slot, error)
        except Indeterminate as error:
            return Unsettled(str(error))
        raise Corrupt(
            f"slot {slot - 1} has changed: was etcd restored from a backup while nodes were"
            " running? Restart all nodes. Everything written after the backup is lost"
        )

    async def _read_outcome(self, slot: Slot, error: OutOfSpace) -> AppendOutcome:
        """Find the outcome of an append that failed with `OutOfSpace` by reading its slot."""
        try:
            entries = await self.read(slot, 1)
        except Unavailable:
            return Unsettled(str(error))
        if isinstance(entries, Trimmed):
            return entries
        if not entries:
            raise Unavailable(str(error)) from error
        return Occupied(entries[0])

    def _is_boundary(self, slot: Slot) -> bytes:
        return holds(self._boundary, digits(slot))

    async def _append(
        self, slot: Slot, entry: bytes, former: list[bytes], oldest: Slot
    ) -> Appended | Occupied | Trimmed | None:
        """Fill a slot, subject to the extra `former` conditions; return None if only those fail."""
        key = self._slot_key(slot)
        request = transaction(
            [is_absent(key), is_below(self._boundary, digits(oldest + 1)), *former],
            [put(key, entry)],
            [get(self._boundary), get(key)],
        )
        result = TxnResponse.decode(await self._client.call(TXN, request))
        if result.succeeded:
            return Appended()
        boundary, current = result.ranges
        if oldest < self._below(boundary):
            return Trimmed()
        return None if current.value is None else Occupied(current.value)

    async def read(self, start: Slot, count_max: int) -> list[bytes] | Trimmed:
        """See `OrderStore`."""
        return await read_in_steps(self._read, start, count_max, step_max=READ_SLOTS_MAX)

    async def _read(self, start: Slot, count: int) -> list[bytes] | Trimmed:
        key_range = (self._slot_key(start), self._slot_key(start + count))
        response = await self._request(TXN, transaction([], [get(self._boundary), get(*key_range)]))
        boundary, slots = TxnResponse.decode(response).ranges
        if start < self._below(boundary):
            return Trimmed()
        for expected, pair in enumerate(slots.pairs, start):
            if slot_of(pair) != expected:
                raise Corrupt(f"slot {expected} is missing, although later slots exist")
        return [pair.value for pair in slots.pairs]

    def _below(self, boundary: RangeResponse) -> Slot:
        value = boundary.value
        if value is None or len(value) != SLOT_DIGITS or not value.isdigit():
            raise Corrupt(f"etcd holds {value!r:.60} instead of a trim boundary")
        return Slot(int(value))

    async def trim(self, below: Slot) -> None:
        """See `OrderStore`."""
        new = digits(below)
        await self._request(
            TXN, transaction([is_below(self._boundary, new)], [put(self._boundary, new)])
        )
        await self._delete_trimmed()

    async def swap_and_trim(self, swap: CellSwap, below: Slot, anchor: Anchor) -> bool:
        """See `AnchoredOrderStore`."""
        key, boundary = self._cell_key(swap.name), digits(below)
        conditions = begins_with(self._slot_key(anchor.slot), anchor.mark)
        conditions.append(is_absent(key) if swap.old is None else holds(key, swap.old))
        # The boundary never moves back, so the second transaction leaves a higher one alone.
        at_most = is_below(self._boundary, digits(below + 1))
        above = is_above(self._boundary, boundary)
        for condition, moves in (at_most, [put(self._boundary, boundary)]), (above, []):
            request = transaction([*conditions, condition], [put(key, swap.new), *moves])
            if TxnResponse.decode(await self._client.call(TXN, request)).succeeded:
                await self._delete_trimmed()
                return True
        return False

    async def _delete_trimmed(self) -> None:
        boundary = RangeResponse.decode(await self._request(RANGE, range_request(self._boundary)))
        end = self._below(boundary)
        # Limited to one key, because etcd loads the value of every key that it finds.
        oldest = keys_only(range_request(self._slot_key(0), self._slot_key(end), count_max=1))
        while pairs := RangeResponse.decode(await self._request(RANGE, oldest)).pairs:
            last = min(slot_of(pairs[0]) + TRIM_STEP_SLOTS, end)
            step = delete_range_request(pairs[0].key, self._slot_key(last))
            await self._request(DELETE_RANGE, step)

    async def load(self, start: Slot, entries: Sequence[bytes]) -> None:
        """See `LoadableOrderStore`."""
        if start:
            start_digits = digits(start)
            is_gap = [is_absent(self._slot_key(start - 1)), is_below(self._boundary, start_digits)]
            await self._request(TXN, transaction(is_gap, [put(self._boundary, start_digits)]))
        chunk: dict[bytes, bytes] = {}
        size = 0
        for slot, entry in enumerate(entries, start):
            if len(chunk) == LOAD_SLOTS_MAX or size + len(entry) > ENTRY_BYTES_MAX:
                await self._create_missing(chunk)
                chunk, size = {}, 0
            chunk[self._slot_key(slot)] = entry
            size += len(entry)
        await self._create_missing(chunk)

    async def _create_missing(self, values: dict[bytes, bytes]) -> None:
        """Create the missing keys; an earlier load may have created the others."""
        while values:
            request = transaction(
                map(is_absent, values),
                [put(key, value) for key, value in values.items()],
                [get(min(values), max(values) + b"\0")],
            )
            result = TxnResponse.decode(await self._request(TXN, request))
            if result.succeeded:
                return
            existing = {pair.key for pair in result.ranges[0].pairs}
            values = {key: value for key, value in values.items() if key not in existing}

    async def read_cell(self, name: str) -> bytes | None:
        """See `OrderStore`."""
        return RangeResponse.decode(
            await self._request(RANGE, range_request(self._cell_key(name)))
        ).value

    async def swap_cell(self, name: str, old: bytes | None, new: bytes) -> bool:
        """See `OrderStore`."""
        key = self._cell_key(name)
        condition = is_absent(key) if old is None else holds(key, old)
        try:
            response = await self._client.call(TXN, transaction([condition], [put(key, new)]))
        except OutOfSpace as error:
            if old is None and await self._is_known_unset(name):
                raise Unavailable(str(error)) from error
            raise
        return TxnResponse.decode(response).succeeded

    async def _is_known_unset(self, name: str) -> bool:
        """Whether a cell was certainly never set. Cells are never deleted."""
        try:
            return await self.read_cell(name) is None
        except Unavailable:
            return False

    def _cell_key(self, name: str) -> bytes:
        return (self._cells + name).encode()

    async def _request(self, method: str, request: bytes) -> bytes:
        """Send an idempotent request, with retries."""
        try:
            return await self._client.call(method, request, may_repeat=True)
        except Indeterminate as error:
            raise Unavailable(str(error)) from error

    # Following ----------------------------------------------------------------------------------

    async def follow(self, on_entry: OnEntry) -> None:
        """Call `on_entry` for filled slots until cancelled. This only makes reads fresher.

        While a watch is open, every slot is reported with its entry. A new watch also reports the
        slots that were filled since the previous watch, or only the newest slot if etcd has been
        compacted in the meantime.
        """
        await Follower(self._client, self._slots, on_entry).run()


_order_store: type[LoadableOrderStore] = EtcdOrderStore
_anchored_store: type[AnchoredOrderStore] = EtcdOrderStore
