"""Barriers on a store whose reads hang or are slow. All times are virtual."""

import asyncio
from contextlib import asynccontextmanager, suppress

import pytest

from tests.support.virtual_time import on_virtual_time
from tidings.deployment.shared import ENGINE
from tidings.engine.barriers import READS_MAX, Barriers
from tidings.errors import Unavailable


@asynccontextmanager
async def serving(catch_up):
    barriers = Barriers(catch_up, ENGINE)
    async with asyncio.TaskGroup() as tasks:
        server = tasks.create_task(barriers.serve(tasks))
        yield barriers, tasks
        server.cancel()


class HeldReads(list):
    """A future for each read that has begun. The test ends the reads."""

    async def __call__(self):
        self.append(asyncio.get_running_loop().create_future())
        await self[-1]


@on_virtual_time
async def test_hung_read_holds_up_neither_its_callers_nor_later_ones():
    reads = HeldReads()
    async with serving(reads) as (barriers, tasks):
        for number in (1, 2):
            caller = tasks.create_task(barriers.wait())
            await asyncio.sleep(1.1 if number == 1 else 0.1)
            reads[number].set_result(None)
            await caller
        assert not reads[0].cancelled()
        reads[0].set_exception(Unavailable("no answer"))


@on_virtual_time
async def test_overdue_read_serves_only_the_callers_that_arrived_before_it():
    reads = HeldReads()
    async with serving(reads) as (barriers, tasks):
        early = tasks.create_task(barriers.wait())
        await asyncio.sleep(0.5)
        late = tasks.create_task(barriers.wait())
        await asyncio.sleep(1)
        reads[0].set_result(None)
        await asyncio.sleep(0.1)
        assert early.done()
        assert not late.done()
        reads[1].set_result(None)
        await late


@on_virtual_time
async def test_reads_in_flight_are_bounded():
    is_open, reads = asyncio.Event(), []

    async def read():
        reads.append(None)
        await is_open.wait()

    async with serving(read) as (barriers, tasks):
        callers = []
        for _ in range(10):
            callers.append(tasks.create_task(barriers.wait()))
            await asyncio.sleep(2)
        assert len(reads) == READS_MAX
        is_open.set()
        for caller in callers:
            await caller


@pytest.mark.parametrize("times_out", [False, True])
@on_virtual_time
async def test_store_that_stays_slow_or_silent_gets_one_hedge(times_out):
    reads = []

    async def read():
        reads.append(None)
        await asyncio.sleep(5)
        if times_out:
            raise Unavailable("no answer")

    async with serving(read) as (barriers, _):
        for _ in range(10):
            with suppress(Unavailable):
                await barriers.wait()
    assert len(reads) == 11
