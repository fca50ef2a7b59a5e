"""Produce requests wait until their records fit."""

import asyncio

from tests.support.virtual_time import on_virtual_time
from tidings.services.rest_proxy.record_budget import RecordBudget


@on_virtual_time
async def test_requests_proceed_in_order_and_cancelled_ones_hold_nothing():
    budget, started = RecordBudget(10), {}

    async def request(name: str, count: int) -> None:
        async with budget.holding(count):
            started[name] = asyncio.get_running_loop().time() - began_s
            await asyncio.sleep(10)

    began_s = asyncio.get_running_loop().time()
    async with asyncio.TaskGroup() as tasks:
        counts = {"a": 4, "dropped": 6, "gone": 9, "large": 10, "small": 1, "fits": 9}
        running = {name: tasks.create_task(request(name, count)) for name, count in counts.items()}
        await asyncio.sleep(1)
        running["dropped"].cancel()
        running["gone"].cancel()
    assert started == {"a": 0, "dropped": 0, "large": 10, "small": 20, "fits": 20}
