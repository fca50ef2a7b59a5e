"""The event with which background tasks are woken."""

import asyncio
import gc
import weakref
from contextlib import suppress

import pytest

from tests.support.virtual_time import on_virtual_time
from tidings.engine.wakeup import Wakeup


def now_s() -> float:
    return asyncio.get_running_loop().time()


@on_virtual_time
async def test_set_wakes_all_waiters_but_those_that_were_cancelled() -> None:
    wakeup = Wakeup()
    first, cancelled, last = wakeup.wait(), wakeup.wait(), wakeup.wait()
    cancelled.cancel()
    assert not first.done()
    wakeup.set()
    assert (first.done(), last.done()) == (True, True)


@on_virtual_time
async def test_event_stays_set_until_it_is_cleared() -> None:
    wakeup, start_s = Wakeup(), now_s()
    wakeup.set()
    assert [await wakeup.wait_for(5), await wakeup.wait_for(5)] == [True, True]
    assert now_s() == start_s
    wakeup.clear()
    assert not await wakeup.wait_for(5)


@pytest.mark.parametrize("timeout_s", [2, 10, 30])
@on_virtual_time
async def test_timeout_does_not_depend_on_an_earlier_wait(timeout_s: float) -> None:
    wakeup = Wakeup()
    asyncio.get_running_loop().call_later(1, wakeup.set)
    assert await wakeup.wait_for(10)
    wakeup.clear()
    start_s = now_s()
    assert not await wakeup.wait_for(timeout_s)
    assert now_s() - start_s == pytest.approx(timeout_s)


@on_virtual_time
async def test_timer_of_an_earlier_wait_does_not_end_a_wait_without_timeout() -> None:
    wakeup = Wakeup()
    wakeup.set()
    assert await wakeup.wait_for(1)
    wakeup.clear()
    waiter = wakeup.wait()
    await asyncio.sleep(10)
    assert not waiter.done()


@pytest.mark.extended
def test_cancelled_wait_leaves_no_timer_that_keeps_the_event_alive() -> None:
    async def main() -> None:
        wakeup = Wakeup()
        reference = weakref.ref(wakeup)
        with suppress(TimeoutError):
            async with asyncio.timeout(0):
                await wakeup.wait_for(3600)
        await asyncio.sleep(0)
        del wakeup
        gc.collect()
        assert reference() is None

    # The virtual-time loop keeps the callbacks of cancelled timers.
    asyncio.run(main())
