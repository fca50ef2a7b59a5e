"""An order store that also notifies brokers of filled slots.

It works like an etcd watch. Most notifications arrive promptly with the entry; some arrive late,
without the entry, or never. A watch that restarts after a compaction only reports the newest slot.
"""

import asyncio
from collections.abc import Callable
from random import Random
from typing import Final

from tidings.deployment.registrations import CELL as BROKERS_CELL
from tidings.deployment.shared import FollowedOrderStore, OnEntry
from tidings.errors import Indeterminate, Unavailable
from tidings.ports import Appended, AppendOutcome, CellSwap
from tidings.simulator.brokers.process import ProcessLoop, SimulatedProcess
from tidings.simulator.nodes.faulty_stores import FaultyOrderStore
from tidings.simulator.nodes.incarnation import Incarnation
from tidings.simulator.nodes.storage import MemoryStorage
from tidings.simulator.plan import Plan
from tidings.simulator.trace import Trace
from tidings.store_wrappers import Send
from tidings.stores.memory import MemoryOrderStore
from tidings.types import Slot

LATE_S_MAX: Final = 3.0

BARE_SHARE: Final = 0.1
"""The fraction of notifications that omit the entry."""

Notify = Callable[[Slot, bytes | None], None]


class Watches:
    """Notifies watching processes of filled slots, and injects notification faults."""

    def __init__(self, plan: Plan, loop: ProcessLoop, trace: Trace) -> None:
        self._rng = Random(f"{plan.seed}/watches")
        self._loop = loop
        self._trace = trace
        self._chances = {name: plan.chances.get(name, 0.0) for name in ("push-lost", "push-late")}
        # For each process: the life that decides whether notifications arrive, and its callback.
        self._watching: dict[SimulatedProcess, tuple[Incarnation, Notify]] = {}
        self._newest = Slot(0)
        # Processes whose heartbeats do not reach the store.
        self.unheard: dict[SimulatedProcess, None] = {}
        # Processes whose watch is broken.
        self._blind: dict[SimulatedProcess, None] = {}

    def heal(self) -> None:
        """End all notification and heartbeat faults."""
        self._chances = dict.fromkeys(self._chances, 0.0)
        self.unheard.clear()
        for process in list(self._blind):
            self.restart(process)

    def begin(self, process: SimulatedProcess, life: Incarnation, notify: Notify) -> None:
        """Notify a process of slots from now on."""
        self._watching[process] = (life, notify)

    def end(self, process: SimulatedProcess) -> None:
        """Stop notifying a process."""
        self._watching.pop(process, None)
        self._blind.pop(process, None)
        self.unheard.pop(process, None)

    def blind(self, process: SimulatedProcess) -> None:
        """Withhold all notifications from a process until its watch restarts."""
        self._blind[process] = None

    def restart(self, process: SimulatedProcess) -> None:
        """Restart a watch, and report only the newest slot, as after a compaction."""
        if self._blind.pop(process, process) is None and process in self._watching:
            self._trace.count("watch gap")
            self._notify(process, self._newest, None)

    def filled(self, slot: Slot, entry: bytes) -> None:
        """Notify all processes of a slot."""
        self._newest = slot
        for process in self._watching:
            if process not in self._blind:
                self._notify(process, slot, None if self._rng.random() < BARE_SHARE else entry)

    def _notify(self, process: SimulatedProcess, slot: Slot, entry: bytes | None) -> None:
        life, notify = self._watching[process]
        if life.is_cut_off or self._strikes("push-lost"):
            return
        delay_s = self._rng.uniform(0, 0.02)
        if self._strikes("push-late"):
            delay_s = self._rng.uniform(0, LATE_S_MAX)

        def arrive() -> None:
            if process in self._watching:
                self._trace.count("push" if entry is not None else "push without entry")
                notify(slot, entry)

        self._loop.call_later(delay_s, arrive, context=process.context)

    def _strikes(self, what: str) -> bool:
        if self._rng.random() >= self._chances[what]:
            return False
        self._trace.count(what)
        return True


class WatchedSlots:
    """Patches the in-memory order store to notify the watches after each append."""

    def __init__(self, storage: MemoryStorage, watches: Watches) -> None:
        self._append = storage.order.append
        self._watches = watches
        storage.order.append = self.append  # type: ignore[method-assign]  # where it is stored

    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        """See `OrderStore`."""
        outcome = await self._append(slot, entry)
        if isinstance(outcome, Appended):
            self._watches.filled(slot, entry)
        return outcome


class WatchedOrderStore(FaultyOrderStore):
    """One process's view of the order store, with slot notifications."""

    def __init__(
        self,
        inner: MemoryOrderStore,
        life: Incarnation,
        trace: Trace,
        *,
        process: SimulatedProcess,
        watches: Watches,
    ) -> None:
        super().__init__(inner, life, trace)
        self._process = process
        self._watches = watches

    async def read_cell(self, name: str) -> bytes | None:
        """See `OrderStore`."""
        if self._is_unheard(name):
            await asyncio.sleep(self._life.call_timeout_s)
            raise Unavailable("no answer")
        return await super().read_cell(name)

    async def around_swap(self, swap: CellSwap, send: Send[bool]) -> bool:
        """See `OrderStoreWrapper`."""
        if self._is_unheard(swap.name):
            await asyncio.sleep(self._life.call_timeout_s)
            raise Indeterminate("no answer")
        return await super().around_swap(swap, send)

    def _is_unheard(self, name: str) -> bool:
        return name == BROKERS_CELL and self._process in self._watches.unheard

    async def follow(self, on_entry: OnEntry) -> None:
        """See `FollowedOrderStore`."""
        self._watches.begin(self._process, self._life, on_entry)
        try:
            await asyncio.get_running_loop().create_future()
        finally:
            self._watches.end(self._process)


_order_store: type[FollowedOrderStore] = WatchedOrderStore
