"""A copy that overlaps an erasure pass does not bring deleted records back (V9)."""

import asyncio

import pytest

from tests.engine.upkeep.test_eraser import COUNT, KEPT, fill, new_stores, readable, stored
from tests.support.engine.compacted_topic import EAGER_COMPACTION, ROUND_S
from tests.support.engine.erasure import erase, mark
from tests.support.engine.single_node import A, WatchedBlobs, running
from tests.support.virtual_time import on_virtual_time
from tidings.topics.compaction_keys import KeyedBatches

NEVER = 10**6
LIVE = set(range(25, COUNT))


class HeldBlobs(WatchedBlobs):
    """Another client of the blobs, which holds up calls with a record that will be deleted."""

    def __init__(self, stores, moment):
        super().__init__(stores.order, stores.blobs.inner)
        self.is_held, self.may_go_on = asyncio.Event(), asyncio.Event()
        if moment == "after its reads":
            self.after("get get_range", lambda _, data: self._hold(bytes(data or b"")))
        elif moment == "before its put":
            self.before("put", lambda put: self._hold(put.data))
        else:
            self.after("put", lambda put, _: self._hold(put.data))

    async def _hold(self, data):
        if mark("a", 24) in data:
            self.is_held.set()
            await self.may_go_on.wait()


@pytest.mark.parametrize("moment", ["after its reads", "before its put", "after its put"])
@pytest.mark.parametrize("deletes_topic", [False, True])
@on_virtual_time
async def test_v9_compaction_that_began_before_a_pass_brings_nothing_back(moment, deletes_topic):
    stores = new_stores()
    async with running(log := stores.log(compaction_interval_s=NEVER)):
        await fill(log, EAGER_COMPACTION)
        blobs, left = HeldBlobs(stores, moment), set() if deletes_topic else LIVE
        async with running(stores.log(blobs=blobs)):
            await blobs.is_held.wait()
            await (log.delete_topic("a") if deletes_topic else log.delete_records(A, 25))
            await erase(log)
            assert stored(stores) == left
            blobs.may_go_on.set()
            await asyncio.sleep(3 * ROUND_S)
            assert stored(stores) == left
            await log.barrier()
            if not deletes_topic:
                assert log.state.partitions[A].compacted_offset == COUNT
                assert await readable(log) == LIVE
            assert len(await readable(log, KEPT)) == COUNT


@on_virtual_time
async def test_v9_pass_waits_for_the_copy_of_its_own_node():
    stores = new_stores()
    async with running(log := stores.log()):
        await fill(log)
    blobs = HeldBlobs(stores, "before its put")
    async with running(log := stores.log(blobs=blobs)), asyncio.TaskGroup() as tasks:
        await log.barrier()
        tasks.create_task(log.remove_empty_batches(A, COUNT - 1, KeyedBatches()))
        await blobs.is_held.wait()
        await log.delete_records(A, 25)
        asyncio.get_running_loop().call_later(100, blobs.may_go_on.set)
        await erase(log)
        assert blobs.may_go_on.is_set()
        assert stored(stores) == LIVE


@on_virtual_time
async def test_copy_that_loses_a_race_is_deleted_at_once():
    stores = new_stores()
    async with running(log := stores.log()), asyncio.TaskGroup() as tasks:
        await fill(log)
        blobs = HeldBlobs(stores, "after its put")
        async with running(slow := stores.log(blobs=blobs)):
            await slow.barrier()
            copying = tasks.create_task(slow.remove_empty_batches(A, COUNT - 1, KeyedBatches()))
            await blobs.is_held.wait()
            await log.remove_empty_batches(A, COUNT - 1, KeyedBatches())
            blobs.may_go_on.set()
            await copying
            copies = [name for name in stores.blobs._blobs if ".gathered/" in name]
            assert copies == [extent.document.name for extent in log.state.partitions[A].extents]
