"""Acknowledged writes survive a crash at any point.

Each seed simulates several successive processes on one file. Each process appends, swaps, trims
and scrubs until a kill, power loss or disk failure at a random point.
"""

from collections.abc import Awaitable
from contextlib import closing, nullcontext
from dataclasses import dataclass, field, replace
from pathlib import Path
from random import Random

import apsw
import pytest

from tests.support.stores.lossy_disk import NAME, LossyDisk, lossy_disk
from tests.support.stores.real_loop import run_real
from tidings.errors import Corrupt, Indeterminate, Unavailable
from tidings.ports import Trimmed, Unsettled
from tidings.stores.direct_writes import DirectWrites
from tidings.stores.sqlite import SqliteOrderStore, store
from tidings.types import Slot

SEEDS = 25
PROCESS_COUNT = 6
STEPS_MAX = 60
"""The maximum number of disk writes and syncs per process."""


@dataclass
class Acknowledged:
    """The acknowledged state at the time of a crash."""

    entries: list[bytes] = field(default_factory=list)
    below: int = 0
    cell: bytes | None = None
    pending_entry: bytes | None = None
    """An unacknowledged entry that may be in the next slot."""
    pending_cells: list[bytes] = field(default_factory=list)
    pending_below: int = 0

    def copy(self) -> Acknowledged:
        return replace(self, entries=[*self.entries], pending_cells=[*self.pending_cells])


class CrashingProcess:
    """A simulated process that writes at random until it crashes."""

    def __init__(self, disk: LossyDisk, acked: Acknowledged, rng: Random) -> None:
        self.acked = acked
        self._disk = disk
        self._rng = rng
        self._steps = rng.randrange(STEPS_MAX)
        self._crash_kind = rng.choice(["kill", "power", "power", "sync"])
        self._error_rate = 0.02 if rng.random() < 0.5 else 0.0
        # The state that the next process must find.
        self.state_at_crash: Acknowledged | None = None
        disk.on_event = self._on_disk_call

    def _on_disk_call(self, operation: str) -> None:
        if self.state_at_crash is not None:
            return
        self._steps -= 1
        if self._steps < 0 and self._crash_kind != "sync":
            self.crash()
        elif self._steps < 0 and operation == "sync":
            # Fail this sync. The store then refuses writes until the process is killed.
            self._steps = STEPS_MAX
            self._crash_kind = "kill"
            error = apsw.IOError("the disk failed to sync")
            error.extendedresult = apsw.SQLITE_IOERR_FSYNC  # type: ignore[attr-defined]
            raise error
        elif operation != "sync" and self._rng.random() < self._error_rate:
            # SQLite can also fail after the sync, for example if its WAL index cannot grow. The
            # rejected write then survives if the process dies before its next write.
            self._steps = self._rng.choice([0, self._steps])
            raise self._rng.choice([apsw.FullError, apsw.NoMemError, apsw.IOError])("once")

    def crash(self) -> None:
        """Simulate the crash. Later actions of this process have no effect."""
        self.state_at_crash = self.acked.copy()
        seen, kept = self._disk.cached, self._disk.durable
        rng = self._rng if self._crash_kind == "power" else None
        self._disk.crash(seen.with_name(f"{seen.name}+"), kept.with_name(f"{kept.name}+"), rng)

    async def run(self, order: SqliteOrderStore) -> None:
        number = 0
        while self.state_at_crash is None:
            number += 1
            try:
                await self._random_write(order, b"%d" % number)
            except Corrupt:
                # A sync has failed. The process would exit, but may be killed first.
                if self.state_at_crash is None:
                    self.crash()

    async def _random_write(self, order: SqliteOrderStore, new: bytes) -> None:
        acked = self.acked
        match self._rng.randrange(9):
            case 0:
                acked.pending_cells.append(new)
                match await was_applied(order.swap_cell("x", acked.cell, new)):
                    case True:
                        acked.cell = new
                        acked.pending_cells.clear()
                    case False:
                        acked.pending_cells.remove(new)
            case 1:
                below = self._rng.randint(acked.below, len(acked.entries))
                acked.pending_below = max(below, acked.pending_below)
                if await was_applied(order.trim(Slot(below))):
                    acked.below = below
            case 2:
                await was_applied(order.scrub())
            case _:
                size = self._rng.choice([1, 10, 20_000, 90_000])
                was_pending = acked.pending_entry is not None
                entry = acked.pending_entry or new + self._rng.randbytes(size)
                acked.pending_entry = entry
                match await was_applied(order.append(Slot(len(acked.entries)), entry)):
                    case True:
                        acked.entries.append(entry)
                        acked.pending_entry = None
                    case False if not was_pending:
                        acked.pending_entry = None


async def was_applied(call: Awaitable[object]) -> bool | None:
    """Await a write, and return whether it was applied, or None if that is unknown."""
    try:
        result = await call
        return None if isinstance(result, Unsettled) else result is not False
    except Unavailable:
        return False
    except Indeterminate:
        return None


async def check_recovered(order: SqliteOrderStore, acked: Acknowledged) -> None:
    """Check the acknowledged state, and adopt the outcome of indeterminate writes."""
    below = acked.below
    while await order.read(Slot(below), 1) == Trimmed():
        below += 1
    assert below <= max(acked.below, acked.pending_below)
    acked.below = below
    entries = await order.read(Slot(below), 10_000)
    assert not isinstance(entries, Trimmed)
    if len(entries) > len(acked.entries) - below:
        assert acked.pending_entry is not None
        acked.entries.append(acked.pending_entry)
    assert entries == acked.entries[below:]
    cell = await order.read_cell("x")
    assert cell in (acked.cell, *acked.pending_cells)
    acked.cell = cell
    acked.pending_entry = None
    acked.pending_cells.clear()


@pytest.mark.guarantee(name="failed-sync")
@pytest.mark.extended
@pytest.mark.parametrize("seed", range(SEEDS))
def test_acknowledged_writes_survive_any_crash(
    tmp_path: Path, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(store, "WAL_BYTES_MAX", 400_000)
    monkeypatch.setattr(store, "RECHECK_DELAYS_S", ())
    rng = Random(seed)
    # With odd seeds, appends run on the loop's thread whenever the writer thread is idle.
    monkeypatch.setattr(DirectWrites, "is_disk_fast", True)
    direct_writes = DirectWrites() if seed % 2 else None

    async def main() -> None:
        acked = Acknowledged()
        seen, kept = tmp_path / "seen", tmp_path / "kept"
        seen.mkdir()
        kept.mkdir()
        for _ in range(PROCESS_COUNT):
            with lossy_disk(seen, kept) as disk:
                order = SqliteOrderStore(
                    seen / "journal.sqlite", vfs=NAME, direct_writes=direct_writes
                )
                await check_recovered(order, acked)
                process = CrashingProcess(disk, acked, rng)
                await process.run(order)
                assert process.state_at_crash is not None
                acked = process.state_at_crash
                await order.close()
            seen, kept = seen.with_name(f"{seen.name}+"), kept.with_name(f"{kept.name}+")

    with closing(direct_writes) if direct_writes else nullcontext():
        run_real(main())
