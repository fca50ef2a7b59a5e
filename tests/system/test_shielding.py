"""A future outlives a wait for it, and its exception belongs to its owner."""

import asyncio

import pytest

from tests.support.virtual_time import on_virtual_time
from tidings.system.shielding import shielded


@on_virtual_time
async def test_exception_after_a_timeout_reaches_the_next_wait_and_is_not_logged():
    loop = asyncio.get_running_loop()
    future = loop.create_future()
    loop.call_later(2, future.set_exception, KeyError("late"))
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(1):
            await shielded(future)
    with pytest.raises(KeyError, match="late"):
        await shielded(future)
    assert not loop.unhandled
