"""Engine nodes on an order store that can go back in time. A node that exits is restarted."""

import asyncio
from collections.abc import Sequence
from random import Random
from typing import Final

from tidings.core.entry import Entry, mark_of
from tidings.core.pages import PageFormat
from tidings.core.state import Applied
from tidings.engine.calls.base import eraser_of
from tidings.engine.log import Log
from tidings.engine.upkeep.batch_format import BatchFormat
from tidings.errors import Corrupt
from tidings.inputs.topic_configs import BLOB_MERGE_AGE
from tidings.ports import Appended, AppendOutcome, BlobsLost, BlobStore, Trimmed, append_after
from tidings.simulator.faults.fault_model import FaultModel
from tidings.simulator.nodes.faulty_stores import FaultyOrderStore
from tidings.simulator.nodes.incarnation import Incarnation
from tidings.simulator.nodes.storage import MemoryStorage
from tidings.simulator.plan import Plan
from tidings.simulator.trace import Trace
from tidings.store_wrappers import (
    BlobStoreWrapper,
    Call,
    Send,
)
from tidings.stores.memory import MemoryOrderStore
from tidings.testing.clock import SimClock
from tidings.types import Offset, Slot, TopicPartition

RESTART_S_MAX: Final = 3.0


class RecordedSlots:
    """Makes an order store reject gaps, as real ones do, and records its history."""

    def __init__(self, storage: MemoryStorage) -> None:
        # The entry in each slot of the current history, also if it is trimmed.
        self.entries: list[bytes] = []
        self._storage = storage
        self._order = storage.order
        # Whether to take a snapshot after each append, and the snapshot after the newest append.
        self.remembers = False
        self.newest: StoreSnapshot | None = None
        self._append = storage.order.append
        storage.order.append = self.append  # type: ignore[method-assign]  # where it is stored

    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        """See `OrderStore`."""
        if slot > self._order._end:  # noqa: SLF001 -- this goes back in time
            raise Corrupt(f"slot {slot} would leave a gap")
        outcome = await self._append(slot, entry)
        if isinstance(outcome, Appended):
            self.entries.append(entry)
            if self.remembers:
                self.newest = StoreSnapshot(self._storage)
        return outcome

    async def append_with_blobs(
        self, slot: Slot, entry: bytes, before: bytes, blobs: Sequence[str]
    ) -> AppendOutcome | BlobsLost:
        """See `JointStore`."""
        lost = [name for name in blobs if name not in self._storage.blobs._blobs]  # noqa: SLF001
        if lost and slot == self._order._end:  # noqa: SLF001 -- as above
            return BlobsLost(lost)
        return await append_after(self._order, slot, entry, before)


class StoreSnapshot:
    """A snapshot of the order store and the blobs."""

    def __init__(self, storage: MemoryStorage) -> None:
        self._order, self._blobs = dict(vars(storage.order)), dict(storage.blobs._blobs)  # noqa: SLF001
        self._slots, self._cells = dict(self._order["_slots"]), dict(self._order["_cells"])
        self.end: Slot = self._order["_end"]

    def restore_order(self, storage: MemoryStorage) -> None:
        """Restore the order store to this state."""
        vars(storage.order).update(self._order, _slots=self._slots, _cells=self._cells)

    def restore_blobs(self, storage: MemoryStorage, *, loses_newer: bool) -> None:
        """Bring back the blobs that were deleted since this state."""
        since = {} if loses_newer else storage.blobs._blobs  # noqa: SLF001
        storage.blobs._blobs = {**self._blobs, **since}  # noqa: SLF001


class RestartingNode:
    """A node, across restarts."""

    def __init__(self, world: RollbackWorld, node_id: str) -> None:
        self.node_id = node_id
        self.node_ids = [f"n{number}" for number in range(world.plan.node_count)]
        self.life_count = 0
        self.log: Log | None = None
        self.life: Incarnation | None = None
        # The marks of the entries that this life has folded since it last jumped.
        self.folded: dict[Slot, bytes] = {}
        # The loop times until which this life's reads of slots, and its calls to the blob store,
        # are held up.
        self.slots_stall_until_s = self.blobs_stall_until_s = 0.0
        self._lifetime: asyncio.Timeout | None = None
        self._world = world
        self._rng = Random(f"{world.plan.seed}/{node_id}")

    def send(self, node_id: str, message: bytes) -> None:
        """See `Peers`."""
        loop = asyncio.get_running_loop()
        for delay_s in self._world.fault_model.message_delays_s():
            loop.call_later(delay_s, self._world.deliver, self.node_id, node_id, message)

    def observe(self, slot: Slot, _entry: Entry, _applied: list[Applied]) -> None:
        """Remember the folded entry."""
        assert self.log is not None, f"{self.node_id} folds an entry while it is down"
        cached = self.log.journal.entries.get(slot)
        assert cached is not None, f"slot {slot} was folded, but is not cached"
        self.folded[slot] = mark_of(cached[0])

    def _observe_jump(self) -> None:
        if self.has_lost_entries:
            self._world.trace.count("jump from a lost history")
        self.folded.clear()

    @property
    def has_lost_entries(self) -> bool:
        """Whether the node has folded an entry that the store does not hold."""
        entries = self._world.slots.entries
        return self.log is not None and any(
            slot >= len(entries) or mark_of(entries[slot]) != mark
            for slot, mark in self.folded.items()
        )

    def kill(self) -> None:
        """End the current life, if there is one."""
        if self._lifetime is not None and not self._lifetime.expired():
            self._lifetime.reschedule(0)

    async def run(self) -> None:
        """Run the node, and restart it whenever it exits, until cancelled."""
        world = self._world
        while True:
            self.life_count += 1
            life = Incarnation(
                self.node_id,
                self.life_count,
                fault_model=world.fault_model,
                trace=world.trace,
                crash=lambda _life, _fault: None,
            )
            self.log = Log(
                _StallingSlots(self, world.storage.order, life, world.trace),
                _stalling_blobs(self, world.storage.blobs_of(life, world.trace)),
                peers=self,
                clock=SimClock(asyncio.get_running_loop().time),
                rng=Random(f"{world.plan.seed}/{self.node_id}/{self.life_count}"),
                settings=world.plan.settings,
                page_format=world.page_format,
                batch_format=world.batch_format,
            )
            self.life, life.is_cut_off = life, world.is_away
            self.log.set_delete_delay(world.delete_delay_s)
            eraser_of(self.log).set_max_lag(world.plan.erasure_lag_ms)
            self.log.set_topic_defaults({BLOB_MERGE_AGE: "0"})
            self.folded.clear()
            self.slots_stall_until_s = self.blobs_stall_until_s = 0.0
            self.log.journal.observers.insert(0, self.observe)
            self.log.journal.jump_observers.append(self._observe_jump)
            try:
                async with asyncio.timeout(None) as self._lifetime:
                    await self.log.run()
            except* TimeoutError:
                world.trace.add(self.node_id, "is killed")
            except* Corrupt as ended:
                if not world.has_gone_back:
                    raise
                world.trace.count("node ended")
                world.trace.add(self.node_id, "ends", ended.exceptions)
            finally:
                self.log, self._lifetime, life.is_over = None, None, True
            await asyncio.sleep(self._rng.uniform(0, RESTART_S_MAX))


async def _sleep_until(time_s: float) -> None:
    if (pause_s := time_s - asyncio.get_running_loop().time()) > 0:
        await asyncio.sleep(pause_s)


class _StallingSlots(FaultyOrderStore):
    """A node's order store, whose reads of slots may be slower than its writes."""

    def __init__(
        self, node: RestartingNode, inner: MemoryOrderStore, life: Incarnation, trace: Trace
    ) -> None:
        super().__init__(inner, life, trace)
        self._node = node

    async def read(self, start: Slot, count_max: int) -> list[bytes] | Trimmed:
        await _sleep_until(self._node.slots_stall_until_s)
        return await super().read(start, count_max)


def _stalling_blobs(node: RestartingNode, blobs: BlobStore) -> BlobStore:
    """Return a node's blob store, whose calls may hang across a rollback of the order store."""

    async def stall[T](call: Call, send: Send[T]) -> T:
        del call
        await _sleep_until(node.blobs_stall_until_s)
        return await send()

    return BlobStoreWrapper(blobs, stall)


class RollbackWorld:
    """The nodes and stores of one run."""

    def __init__(
        self,
        plan: Plan,
        trace: Trace,
        batch_format: BatchFormat | None = None,
        delete_delay_s: float = 0.0,
    ) -> None:
        self.plan = plan
        self.batch_format = batch_format
        self.delete_delay_s = delete_delay_s
        self.trace = trace
        self.fault_model = FaultModel(plan, trace)
        self.storage = MemoryStorage(plan)
        self.slots = RecordedSlots(self.storage)
        self.page_format = PageFormat(plan.page_slots, 2**31, 2**31, has_segments=plan.trims)
        self.has_gone_back = False
        # The acknowledged batches that were sent since the last rollback, which begins a new list.
        self.acknowledged: list[tuple[TopicPartition, Offset, bytes]] = []
        # Whether all nodes are cut off from the stores.
        self.is_away = False
        self.nodes = [RestartingNode(self, f"n{number}") for number in range(plan.node_count)]

    def go_back(self, snapshot: StoreSnapshot) -> None:
        """Roll the order store back."""
        snapshot.restore_order(self.storage)
        del self.slots.entries[snapshot.end :]
        self.has_gone_back, self.acknowledged = True, []
        self.trace.count("store went back")
        self.trace.add("world", "goes back", f"to slot {snapshot.end}")

    def deliver(self, source: str, target: str, message: bytes) -> None:
        """Hand a message to a node that is up."""
        log = next(node for node in self.nodes if node.node_id == target).log
        if log is not None:
            log.handle_message(source, message)

    def cut_off(self, *, is_away: bool) -> None:
        """Disconnect all nodes from the stores, or reconnect them."""
        self.is_away = is_away
        for node in self.nodes:
            if node.life is not None:
                node.life.is_cut_off = is_away
