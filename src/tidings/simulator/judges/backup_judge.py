"""Runs `tidings verify` and `tidings copy` on the stores of a simulated run (A15, A16)."""

import asyncio
from contextlib import suppress
from random import Random
from typing import Final

from tidings.core.entry import decode_entry
from tidings.core.pages import PageFormat
from tidings.engine.journal import CHECKPOINT_CELL, Journal
from tidings.engine.read.batches import RecordBatch
from tidings.engine.read.readers import new_reader
from tidings.engine.settings import Settings
from tidings.maintenance.copy.claim import decode_mark
from tidings.maintenance.copy.copier import Copier
from tidings.maintenance.copy.slots import find_start
from tidings.maintenance.verify import index
from tidings.maintenance.verify.report import Report
from tidings.ports import Trimmed
from tidings.simulator.faults.copy_faults import CopyEndpoint, CopyFaults, Killed, MemoryStores
from tidings.simulator.judges.audit import digest
from tidings.simulator.nodes.storage import Storage
from tidings.simulator.trace import Trace
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore, at_once
from tidings.stores.transfer import CELL
from tidings.types import Offset, Slot, TopicPartition

VERIFY_INTERVAL_S: Final = 1.0
"""The mean time between two checks of the stores while nodes run."""

COPY_SHARE: Final = 0.3
"""The fraction of store checks that are followed by a backup attempt."""

BASE_CALLS: Final = 100
CALLS_PER_BLOB: Final = 4
"""Used to estimate the number of store calls in a copy, so that a kill can hit any phase."""

KILLS_MAX: Final = 2
"""The maximum number of times that the final backup is killed."""

FAILURE_RATE: Final = 0.01

SETTLE_S: Final = 10.0
"""The time within which all in-flight store calls of a killed node arrive."""

_ALL: Final = 2**40


class BackupJudge:
    """Checks the stores of one run."""

    def __init__(self, storage: Storage, page_format: PageFormat, trace: Trace, seed: int) -> None:
        self._storage = storage
        self._page_format = page_format
        self._trace = trace
        self._rng = Random(f"{seed}/backups")
        self._backup = _empty_stores()

    async def watch(self) -> None:
        """Verify the stores and work on a backup while nodes run, until cancelled."""
        while True:
            await asyncio.sleep(self._rng.uniform(0, 2 * VERIFY_INTERVAL_S))
            self._verify(self._storage.stores(), "A15: the stores are damaged")
            if self._rng.random() < COPY_SHARE:
                await self._copy(self._storage.stores(), self._draw_kill())

    async def check_final(self) -> None:
        """Verify the stores, finish the backup and compare both. All nodes must have ended."""
        await asyncio.sleep(SETTLE_S)
        source = self._storage.stores()
        self._verify(source, "A15: the stores are damaged")
        for _ in range(self._rng.randint(0, KILLS_MAX)):
            await self._copy(source, self._draw_kill())
            if self._is_complete:
                break
        else:
            await self._copy(source, None)
        state, records = await _read_all(source, self._page_format)
        copied_state, copied_records = await _read_all(self._backup, self._page_format)
        assert copied_state == state, "A16: the backup has a different state"
        assert copied_records == records, "A16: the backup has different records"
        self._trace.count("backup compared")

    def _draw_kill(self) -> int:
        """Return the number of the call at which a copy is killed."""
        return self._rng.randint(1, BASE_CALLS + CALLS_PER_BLOB * len(self._storage.blob_names()))

    @property
    def _is_complete(self) -> bool:
        cell = at_once(self._backup.order.read_cell(CELL))
        return cell is not None and decode_mark(cell) is None

    async def _copy(self, source: MemoryStores, kill_at: int | None) -> None:
        """Resume the backup, or begin a new one if the previous backup is complete."""
        if self._is_complete:
            self._backup = _empty_stores()
        elif at_once(self._backup.order.read_cell(CELL)) is not None:
            self._trace.count("backup resumed")
        faults = CopyFaults(self._rng, FAILURE_RATE, kill_at)
        copier = Copier(
            CopyEndpoint("source", source, faults),
            CopyEndpoint("backup", self._backup, faults),
            self._rng,
            lambda message: self._trace.add("backup", "reports", message),
            page_format=self._page_format,
        )
        with suppress(Killed):
            await copier.back_up()
        if self._is_complete:
            self._verify(self._backup, "A16: the backup is damaged")

    def _verify(self, stores: MemoryStores, message: str) -> None:
        report = verify_stores(stores, self._page_format)
        assert report.is_sound, f"{message}: {report.lines()[0]}"


def _empty_stores() -> MemoryStores:
    return MemoryStores(MemoryOrderStore(), MemoryBlobStore())


def verify_stores(stores: MemoryStores, page_format: PageFormat) -> Report:
    """Return what `tidings verify` would report for a data folder with these contents."""
    order = stores.order
    start = at_once(find_start(order, Slot(-1), Slot(_ALL)))
    slots = at_once(order.read(start, _ALL))
    assert not isinstance(slots, Trimmed), "nothing was trimmed since the search"
    entries = {Slot(slot): decode_entry(data) for slot, data in enumerate(slots, start)}
    journal = index.IntactJournal(entries, at_once(order.read_cell(CHECKPOINT_CELL)), page_format)
    report = Report()
    at_once(index.IndexWalk(journal, stores.blobs, report, index.Checks()).run())
    return report


async def _read_all(
    stores: MemoryStores, page_format: PageFormat
) -> tuple[bytes, dict[TopicPartition, list[RecordBatch]]]:
    """Return the digest of the state and all batches, as a newly started node reads them."""
    settings = Settings()
    journal = Journal(stores.order, stores.blobs, settings, page_format)
    reader = new_reader(journal, stores.blobs, settings)
    records: dict[TopicPartition, list[RecordBatch]] = {}
    async with asyncio.TaskGroup() as tasks:
        following = tasks.create_task(journal.run())
        await journal.recovered.wait()
        for name in journal.state.partitions:
            offset, records[name] = journal.state.log_start_offset(name), []
            while batches := await reader.fetch(name, offset, _ALL):
                records[name] += batches
                offset = Offset(batches[-1].last_offset + 1)
        following.cancel()
    return digest(journal.state), records
