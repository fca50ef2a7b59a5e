"""A program that runs only briefly still erases deleted records."""

import asyncio
from random import Random

from tests.support.virtual_time import on_virtual_time
from tidings.deployment.standalone import new_memory
from tidings.embedded.opening import running
from tidings.testing.clock import SimClock

DAY_S = 86_400


@on_virtual_time
async def test_program_that_runs_for_two_seconds_a_day_erases_within_a_week():
    stores, clock = new_memory(), SimClock(asyncio.get_running_loop().time)

    def is_stored(value):
        return any(
            value in data for data in (*stores.order._slots.values(), *stores.blobs._blobs.values())
        )

    for day in range(7):
        async with running(stores, clock, Random(day)) as log:
            if not day:
                await log.create_topic("orders")
                await log.create_topic("people")
                await log.append("people", b"ada@example.org")
                await log.delete_topic("people")
                assert is_stored(b"ada@example.org")
            await log.append("orders", b"kept %d" % day)
            await asyncio.sleep(2)
        await asyncio.sleep(DAY_S)
    assert not is_stored(b"ada@example.org")
    assert is_stored(b"kept 0")
