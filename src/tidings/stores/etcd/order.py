"""The order store in etcd: a key for each slot.

<prefix>/<journal>/slot/<20 digits>   an entry; created once, deleted below the boundary
<prefix>/<journal>/cell/<name>        a cell
<prefix>/<journal>/boundary           20 digits: slots below were trimmed; always there

W1  One transaction fills a slot: if its key is absent and the boundary is not above it. Deleted
keys are absent as well; only the boundary distinguishes them from slots that were never filled.
W2  The boundary moves BEFORE the keys below it are deleted. Keys below it are no slots any
more; a crash leaves some, and the next trim deletes them.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from tidings.errors import Corrupt, Indeterminate, InvalidRequest, Unavailable
from tidings.ports import (
    Appended,
    AppendOutcome,
    LoadableOrderStore,
    Occupied,
    Trimmed,
    Unsettled,
)
from tidings.stores.etcd.address import EtcdAddress
from tidings.stores.etcd.client import EtcdClient, OutOfSpace
from tidings.stores.etcd.following import Follower, Heard
from tidings.stores.etcd.keys import SLOT_DIGITS, digits, slot_of
from tidings.stores.etcd.messages import (
    DELETE_RANGE,
    RANGE,
    TXN,
    Carried,
    Found,
    begins_with,
    delete_range_request,
    get,
    holds,
    is_absent,
    is_below,
    is_present,
    keys_only,
    put,
    put_if_absent,
    range_request,
    transaction,
)
from tidings.stores.steps import read_in_steps
from tidings.types import Slot

ENTRY_BYTES_MAX = 1024 * 1024
"""etcd accepts requests of 1.5 MiB by default (--max-request-bytes)."""

INLINE_BYTES_MAX = 16 * 1024
"""etcd keeps everything until it is compacted, and is full at 2 GiB by default."""

READ_SLOTS_MAX = 64
"""Slots read with one request, so that an answer has some 64 MiB at most."""

TRIM_STEP_SLOTS = 256
"""Keys deleted with one request. Longer requests delay all others."""

LOAD_SLOTS_MAX = 100
"""Slots filled with one request. etcd allows 128 steps in a transaction (--max-txn-ops)."""

TIMEOUT_S = 5.0
"""How long a call may take: longer than some elections.

`members.SILENCE_SHARE` of it is for one member.
"""


@asynccontextmanager
async def open_etcd(
    url: str, journal: str = "journal", *, timeout_s: float = TIMEOUT_S
) -> AsyncIterator["EtcdOrderStore"]:
    """Open the order store of a journal; for `url` see `tidings.stores.etcd.address`.

    Raises:
        InvalidRequest: The URL is wrong.
        Unavailable: No member answers, or the credentials are refused.
    """
    address = EtcdAddress.parse(url)
    client = EtcdClient(address, timeout_s=timeout_s)
    try:
        store = EtcdOrderStore(client, f"{address.prefix}/{journal}")
        await store.prepare()
        yield store
    finally:
        await client.close()


class EtcdOrderStore:
    """Slots and cells of one journal. `open_etcd` makes it."""

    entry_bytes_max = ENTRY_BYTES_MAX
    inline_bytes_max = INLINE_BYTES_MAX
    can_trim = True
    is_exclusive = False

    def __init__(self, client: EtcdClient, prefix: str) -> None:
        """Use the keys that begin with `prefix` and a slash."""
        self._client = client
        self._slots = f"{prefix}/slot/"
        self._cells = f"{prefix}/cell/"
        self._boundary = f"{prefix}/boundary".encode()

    async def prepare(self) -> None:
        """Make the boundary if it is not there.

        Raises:
            Unavailable: No answer.
        """
        request = transaction([is_absent(self._boundary)], [put(self._boundary, digits(0))])
        await self._ask(TXN, request)

    def _slot_key(self, slot: int) -> bytes:
        return self._slots.encode() + digits(slot)

    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        """See `OrderStore`."""
        return await self.append_after(slot, entry, b"")

    async def append_after(self, slot: Slot, entry: bytes, before: bytes) -> AppendOutcome:
        """See `ChainedOrderStore`."""
        if len(entry) > ENTRY_BYTES_MAX:
            raise InvalidRequest(f"an entry has {len(entry)} bytes; at most {ENTRY_BYTES_MAX} fit")
        try:
            former = [self._is_boundary(slot)]
            if slot:
                key = self._slot_key(slot - 1)
                former = begins_with(key, before) if before else [is_present(key)]
            outcome = await self._append(slot, entry, former)
            if outcome is None:
                # The slot before was trimmed, so the boundary may be here.
                outcome = await self._append(slot, entry, [self._is_boundary(slot)])
        except OutOfSpace as error:
            return await self._see_whether_filled(slot, error)
        except Indeterminate as error:
            return Unsettled(str(error))
        if outcome is None:
            raise Corrupt(
                f"slot {slot - 1} does not hold what it held: was etcd restored from a backup"
                " while nodes ran? Start them all again; what the backup lacks is lost"
            )
        return outcome

    async def _see_whether_filled(self, slot: Slot, error: OutOfSpace) -> AppendOutcome:
        """Read the slot after an append that etcd answered with `OutOfSpace`."""
        try:
            found = await self.read(slot, 1)
        except Unavailable:
            return Unsettled(str(error))
        if isinstance(found, Trimmed):
            return found
        if not found:
            raise Unavailable(str(error)) from error
        return Occupied(found[0])

    def _is_boundary(self, slot: Slot) -> bytes:
        return holds(self._boundary, digits(slot))

    async def _append(
        self, slot: Slot, entry: bytes, former: list[bytes]
    ) -> Appended | Occupied | Trimmed | None:
        """Fill a slot if the conditions `former` hold, too; return None if only those fail."""
        key = self._slot_key(slot)
        request = transaction(
            [is_absent(key), is_below(self._boundary, digits(slot + 1)), *former],
            [put(key, entry)],
            [get(self._boundary), get(key)],
        )
        carried = Carried.decode(await self._client.call(TXN, request))
        if carried.succeeded:
            return Appended()
        boundary, held = carried.found
        if slot < self._below(boundary):
            return Trimmed()
        return None if held.value is None else Occupied(held.value)

    async def read(self, start: Slot, count_max: int) -> list[bytes] | Trimmed:
        """See `OrderStore`."""
        return await read_in_steps(self._read, start, count_max, step_max=READ_SLOTS_MAX)

    async def _read(self, start: Slot, count: int) -> list[bytes] | Trimmed:
        place = (self._slot_key(start), self._slot_key(start + count))
        answer = await self._ask(TXN, transaction([], [get(self._boundary), get(*place)]))
        boundary, found = Carried.decode(answer).found
        if start < self._below(boundary):
            return Trimmed()
        for expected, pair in enumerate(found.pairs, start):
            if slot_of(pair) != expected:
                raise Corrupt(f"slot {expected} is missing, though slots after it are there")
        return [pair.value for pair in found.pairs]

    def _below(self, boundary: Found) -> Slot:
        value = boundary.value
        if value is None or len(value) != SLOT_DIGITS or not value.isdigit():
            raise Corrupt(f"etcd holds {value!r:.60} where the trim boundary should be")
        return Slot(int(value))

    async def trim(self, below: Slot) -> None:
        """See `OrderStore`."""
        new = digits(below)
        await self._ask(
            TXN, transaction([is_below(self._boundary, new)], [put(self._boundary, new)])
        )
        boundary = Found.decode(await self._ask(RANGE, range_request(self._boundary)))
        end = self._below(boundary)
        # Limited to one key, because etcd loads the value of each key that it finds.
        oldest = keys_only(range_request(self._slot_key(0), self._slot_key(end), count_max=1))
        while pairs := Found.decode(await self._ask(RANGE, oldest)).pairs:
            last = min(slot_of(pairs[0]) + TRIM_STEP_SLOTS, end)
            step = delete_range_request(pairs[0].key, self._slot_key(last))
            await self._ask(DELETE_RANGE, step)

    async def load(self, start: Slot, entries: Sequence[bytes]) -> None:
        """See `LoadableOrderStore`."""
        if start:
            here = digits(start)
            is_gap = [is_absent(self._slot_key(start - 1)), is_below(self._boundary, here)]
            await self._ask(TXN, transaction(is_gap, [put(self._boundary, here)]))
        steps: list[bytes] = []
        size = 0
        for slot, entry in enumerate(entries, start):
            if steps and (len(steps) == LOAD_SLOTS_MAX or size + len(entry) > ENTRY_BYTES_MAX):
                await self._ask(TXN, transaction([], steps))
                steps, size = [], 0
            # Each slot has its own condition: an earlier load may have filled only some of them.
            steps.append(put_if_absent(self._slot_key(slot), entry))
            size += len(entry)
        if steps:
            await self._ask(TXN, transaction([], steps))

    async def read_cell(self, name: str) -> bytes | None:
        """See `OrderStore`."""
        return Found.decode(await self._ask(RANGE, range_request(self._cell_key(name)))).value

    async def swap_cell(self, name: str, old: bytes | None, new: bytes) -> bool:
        """See `OrderStore`."""
        key = self._cell_key(name)
        condition = is_absent(key) if old is None else holds(key, old)
        try:
            answer = await self._client.call(TXN, transaction([condition], [put(key, new)]))
        except OutOfSpace as error:
            if old is None and await self._is_known_unset(name):
                raise Unavailable(str(error)) from error
            raise
        return Carried.decode(answer).succeeded

    async def _is_known_unset(self, name: str) -> bool:
        """Whether a cell was certainly never set; none is ever deleted."""
        try:
            return await self.read_cell(name) is None
        except Unavailable:
            return False

    def _cell_key(self, name: str) -> bytes:
        return (self._cells + name).encode()

    async def _ask(self, method: str, request: bytes) -> bytes:
        """Make a call that may be repeated."""
        try:
            return await self._client.call(method, request, may_repeat=True)
        except Indeterminate as error:
            raise Unavailable(str(error)) from error

    # Following ----------------------------------------------------------------------------------

    async def follow(self, heard: Heard) -> None:
        """Call `heard` for filled slots until cancelled, which only makes reads fresher.

        While the watch lasts, all slots are reported with their entries. A new watch also reports
        those filled meanwhile, or only the last of them if etcd was compacted since.
        """
        await Follower(self._client, self._slots, heard).run()


_order_store: type[LoadableOrderStore] = EtcdOrderStore
