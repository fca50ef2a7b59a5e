"""A database that holds both entries and blobs fails over and loses its newest blobs."""

import asyncio
from collections.abc import Sequence
from contextlib import nullcontext

import pytest

from tests.support.engine.single_node import A, RecordingPeers, make_log, read_all, running
from tests.support.virtual_time import on_virtual_time
from tidings.core.pages import PageFormat
from tidings.errors import Unavailable
from tidings.ports import AppendOutcome, BlobsLost, Unsettled
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.types import Slot

FORMAT = PageFormat(8, 8192, 2**24, has_segments=True)
LARGE = bytes(2000)


class FailingOverOrder(MemoryOrderStore):
    """Loses blobs with the given name prefixes, and rejects entries that refer to lost blobs."""

    def __init__(self, *lost: str, blobs: MemoryBlobStore, lost_answers: int = 0) -> None:
        super().__init__(inline_bytes_max=1000)
        self.lost = list(lost)
        self._stored = blobs
        self._lost_answers = lost_answers

    def lose_blobs(self) -> None:
        """For each prefix, delete the first matching blob and all newer ones, once."""
        for prefix in list(self.lost):
            names = list(self._stored._blobs)
            positions = [position for position, name in enumerate(names) if name.startswith(prefix)]
            if positions:
                for name in names[positions[0] :]:
                    del self._stored._blobs[name]
                self.lost.remove(prefix)

    async def append_with_blobs(
        self, slot: Slot, entry: bytes, before: bytes, blobs: Sequence[str]
    ) -> AppendOutcome | BlobsLost:
        if self._lost_answers:
            self._lost_answers -= 1
            return Unsettled()
        self.lose_blobs()
        missing = [name for name in blobs if name not in self._stored._blobs]
        return BlobsLost(missing) if missing else await self.append_after(slot, entry, before)

    async def read_cell(self, name: str) -> bytes | None:
        self.lose_blobs()
        return await super().read_cell(name)


@pytest.mark.parametrize("lost_answers", [0, 1])
@on_virtual_time
async def test_data_blob_lost_before_its_entry_is_stored_again(
    lost_answers: int,
) -> None:
    blobs = MemoryBlobStore()
    order = FailingOverOrder("data/", blobs=blobs, lost_answers=lost_answers)
    log = make_log(order, blobs, page_format=FORMAT)
    async with running(log):
        for value in (b"small", LARGE, b"last"):
            await log.append(A, value, create_topic=True)
    assert not order.lost
    async with running(
        other := make_log(order, blobs, peers=RecordingPeers("n1", ("n1",)), page_format=FORMAT)
    ):
        assert await read_all(other) == [b"small", LARGE, b"last"]


@pytest.mark.parametrize("lost", ["index/", "segment/", "checkpoint/"])
@on_virtual_time
async def test_lost_index_segment_or_checkpoint_is_stored_again(lost: str) -> None:
    blobs = MemoryBlobStore()
    order = FailingOverOrder(lost, blobs=blobs)
    values = [b"%d" % number for number in range(50)]
    async with running(log := make_log(order, blobs, page_format=FORMAT)):
        for value in values:
            await log.append(A, value, create_topic=True)
            await asyncio.sleep(10)
    assert not order.lost
    assert order._trimmed, "the journal was never trimmed"
    async with running(
        other := make_log(order, blobs, peers=RecordingPeers("n1", ("n1",)), page_format=FORMAT)
    ):
        assert await read_all(other) == values


class FullAfterFailover(FailingOverOrder):
    """Reports lost blobs, after a timeout if `times_out` is set, and rejects the next append."""

    is_full = False
    times_out = False

    async def append_after(self, slot: Slot, entry: bytes, before: bytes) -> AppendOutcome:
        if self.is_full:
            self.is_full = False
            raise Unavailable("the disk is full")
        return await super().append_after(slot, entry, before)

    async def append_with_blobs(
        self, slot: Slot, entry: bytes, before: bytes, blobs: Sequence[str]
    ) -> AppendOutcome | BlobsLost:
        if self.times_out:
            self.times_out = False
            return Unsettled()
        outcome = await super().append_with_blobs(slot, entry, before, blobs)
        self.is_full = isinstance(outcome, BlobsLost)
        return outcome


@pytest.mark.parametrize("times_out", [False, True])
@on_virtual_time
async def test_u4_append_is_rejected_after_a_failover_only_if_it_never_timed_out(
    times_out: bool,
) -> None:
    blobs = MemoryBlobStore()
    order = FullAfterFailover("data/", blobs=blobs)
    order.times_out = times_out
    async with running(log := make_log(order, blobs, page_format=FORMAT)):
        await log.create_topic("a")
        with nullcontext() if times_out else pytest.raises(Unavailable, match="disk is full"):
            await log.append(A, LARGE)
        assert await read_all(log) == ([LARGE] if times_out else [])
