"""A quiet log frees the space that a busy one would."""

import asyncio
from random import Random

import pytest

from tests.support.engine.single_node import A, RecordingPeers, running
from tests.support.virtual_time import on_virtual_time
from tidings.core.pages import PageFormat
from tidings.engine.log import Log
from tidings.engine.settings import KIB, MIB
from tidings.engine.upkeep.padding import INTERVAL_S
from tidings.ports import Trimmed
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.testing.clock import SimClock
from tidings.types import Offset, Slot, TopicPartition

PAGES = PageFormat(400, 1000, 16 * MIB, has_segments=True, stored_bytes_max=256 * MIB)
KEPT = TopicPartition("kept", 0)
DELAY_S = 20
SETTLE_S = 90


class Stores:
    def __init__(self, *, is_shared: bool = False) -> None:
        self.order, self.blobs = MemoryOrderStore(is_exclusive=not is_shared), MemoryBlobStore()

    def log(self, life: int = 0) -> Log:
        clock = SimClock(asyncio.get_running_loop().time)
        log = Log(
            self.order,
            self.blobs,
            peers=RecordingPeers(),
            clock=clock,
            rng=Random(life),
            page_format=PAGES,
        )
        log.set_delete_delay(DELAY_S)
        return log

    async def size_bytes(self) -> int:
        slots = [await self.order.read(Slot(slot), 1) for slot in range(3 * PAGES.slots_max)]
        entries = [entry for read in slots if not isinstance(read, Trimmed) for entry in read]
        return sum(map(len, [*entries, *self.blobs._blobs.values()]))


async def write(
    log: Log, partition: TopicPartition, size_bytes: int, batch_bytes: int = 256 * KIB
) -> None:
    for _ in range(size_bytes // batch_bytes):
        await log.append(partition, bytes(batch_bytes), create_topic=True)


async def delete_topic(log: Log) -> None:
    await log.delete_topic(A.topic)


async def purge(log: Log) -> None:
    await log.delete_records(A, await log.end_offset(A))


@pytest.mark.extended
@pytest.mark.parametrize("delete", [delete_topic, purge])
@pytest.mark.parametrize("batch_bytes", [16 * KIB, 256 * KIB], ids=["in slots", "in blobs"])
@pytest.mark.parametrize("is_shared", [False, True], ids=["alone", "shared"])
@pytest.mark.parametrize("restarts", [False, True], ids=["running", "restarted"])
@on_virtual_time
async def test_deleted_records_leave_the_stores(delete, batch_bytes, is_shared, restarts) -> None:
    stores = Stores(is_shared=is_shared)
    async with running(log := stores.log()):
        await log.append(KEPT, b"still here", create_topic=True)
        await write(log, A, 2 * MIB, batch_bytes)
        await delete(log)
        await asyncio.sleep(0 if restarts else SETTLE_S)
        assert (await stores.size_bytes() > MIB) == restarts
    async with running(log := stores.log(1)):
        await asyncio.sleep(SETTLE_S)
        assert await stores.size_bytes() < 100 * KIB
        assert [batch.data for batch in await log.fetch(KEPT, Offset(0), MIB)] == [b"still here"]
        assert log.state.open_page == 1


@pytest.mark.parametrize(
    ("kept_bytes", "deleted_bytes"),
    [(3 * MIB, 2 * MIB), (0, 768 * KIB)],
    ids=["mostly live", "small"],
)
@on_virtual_time
async def test_page_that_would_free_little_is_not_padded(kept_bytes, deleted_bytes) -> None:
    async with running(log := Stores().log()):
        await write(log, KEPT, kept_bytes)
        await write(log, A, deleted_bytes)
        await delete_topic(log)
        await asyncio.sleep(SETTLE_S)
        assert log.state.open_page == 0


@on_virtual_time
async def test_repeated_deletions_pad_sooner_the_more_they_free() -> None:
    async with running(log := Stores().log()):

        async def pages_after_deleting(size_bytes: int) -> int:
            await write(log, A, size_bytes)
            await delete_topic(log)
            await asyncio.sleep(INTERVAL_S / 10)
            return log.state.open_page

        assert [await pages_after_deleting(size * MIB) for size in (2, 2, 8)] == [1, 1, 2]
