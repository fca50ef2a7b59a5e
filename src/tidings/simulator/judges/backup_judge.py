"""Runs `tidings verify` and `tidings copy` on the stores of a simulated run (A15, A16)."""

import asyncio
import re
from contextlib import suppress
from random import Random
from typing import Final

from tidings.core.entry import decode_entry
from tidings.core.pages import PageFormat
from tidings.core.state import State
from tidings.engine.journal import CHECKPOINT_CELL, Journal
from tidings.engine.read.batches import RecordBatch
from tidings.engine.read.readers import new_reader
from tidings.engine.settings import Settings
from tidings.engine.upkeep.delete_delay import AGES_DOCUMENT
from tidings.engine.upkeep.erasure import LAST_PASS
from tidings.maintenance.copy.claim import decode_mark
from tidings.maintenance.copy.copier import Copier
from tidings.maintenance.copy.slots import find_start
from tidings.maintenance.verify import index
from tidings.maintenance.verify.report import Report
from tidings.ports import Trimmed
from tidings.simulator.faults.copy_faults import CopyEndpoint, CopyFaults, Killed, MemoryStores
from tidings.simulator.nodes.batches import SimulatedBatches
from tidings.simulator.nodes.storage import Storage
from tidings.simulator.trace import Trace
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore, at_once
from tidings.stores.transfer import CELL
from tidings.testing.clock import SimClock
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

MARK: Final = re.compile(rb"<mark \d+>")
"""The value of a record that is searched for in the stores once it is deleted."""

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
        mark = decode_mark(at_once(self._backup.order.read_cell(CELL)))
        if mark and mark.snapshot:
            # That backup is of an earlier state.
            await self._copy(source, None)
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
            SimClock(asyncio.get_running_loop().time),
            self._rng,
            lambda message: self._trace.add("backup", "reports", message),
            page_format=self._page_format,
            batch_format=SimulatedBatches(),
        )
        with suppress(Killed):
            result = await copier.back_up()
            assert not result.erasure_failure, f"A16: {result.erasure_failure}"
        if self._is_complete:
            self._verify(self._backup, "A16: the backup is damaged")
            await self._check_erased()

    async def _check_erased(self) -> None:
        if stored := set(MARK.findall(b"".join(_stored_bytes(self._backup)))):
            _, records = await _read_all(self._backup, self._page_format, keeps_cut_batches=True)
            live = b"".join(batch.data for batches in records.values() for batch in batches)
            left = stored.difference(MARK.findall(live))
            assert not left, f"A16: the backup has the deleted records {sorted(left)}"
            self._trace.count("backup searched")

    def _verify(self, stores: MemoryStores, message: str) -> None:
        report = verify_stores(stores, self._page_format)
        assert report.is_sound, f"{message}: {report.lines()[0]}"


class _ListedBlobs(MemoryBlobStore):
    def values(self) -> list[bytes]:
        return list(self._blobs.values())


def _empty_stores() -> MemoryStores:
    return MemoryStores(MemoryOrderStore(), _ListedBlobs())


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


def _stored_bytes(stores: MemoryStores) -> list[bytes]:
    start = at_once(find_start(stores.order, Slot(-1), Slot(_ALL)))
    slots = at_once(stores.order.read(start, _ALL))
    assert not isinstance(slots, Trimmed), "nothing was trimmed since the search"
    assert isinstance(stores.blobs, _ListedBlobs), "only a backup is searched"
    return [*slots, *stores.blobs.values()]


def _visible(state: State) -> object:
    """Return what clients can observe of a state, besides its records and group members."""
    partitions = {
        name: (
            part.log_start_offset,
            part.end_offset,
            part.producers.known,
            part.isolation.open_since,
        )
        for name, part in state.partitions.items()
    }
    groups = {name: (group.committed, group.pending) for name, group in state.groups.items()}
    documents = {
        name: document
        for name, document in state.shared.by_name.items()
        if not name.startswith((LAST_PASS, AGES_DOCUMENT))
    }
    transactions = dict(state.transactions.by_id)
    return dict(state.topics), partitions, groups, documents, transactions, state.next_producer_id


async def _read_all(
    stores: MemoryStores, page_format: PageFormat, *, keeps_cut_batches: bool = False
) -> tuple[object, dict[TopicPartition, list[RecordBatch]]]:
    """Return the visible state and all batches, as a newly started node reads them.

    By default, this leaves out a batch with deleted records, which a backup stores without them.
    """
    settings = Settings()
    journal = Journal(stores.order, stores.blobs, settings, page_format)
    reader = new_reader(journal, stores.blobs, settings)
    records: dict[TopicPartition, list[RecordBatch]] = {}
    async with asyncio.TaskGroup() as tasks:
        following = tasks.create_task(journal.run())
        await journal.recovered.wait()
        for name in journal.state.partitions:
            start = offset = journal.state.log_start_offset(name)
            records[name] = []
            while batches := await reader.fetch(name, offset, _ALL):
                records[name] += [b for b in batches if keeps_cut_batches or b.base_offset >= start]
                offset = Offset(batches[-1].last_offset + 1)
        following.cancel()
    return _visible(journal.state), records
