"""The delay of a backoff doubles up to its maximum."""

import asyncio
from random import Random

import pytest

from tests.support.virtual_time import on_virtual_time
from tidings.system.backoff import HURRIED_PAUSE_S, Backoff


async def pauses_s(backoff: Backoff, count: int, is_hurried=None) -> list[float]:
    loop, lengths_s = asyncio.get_running_loop(), []
    for _ in range(count):
        began_s = loop.time()
        await backoff.pause(is_hurried)
        lengths_s.append(loop.time() - began_s)
    return lengths_s


@on_virtual_time
async def test_pause_doubles_up_to_the_maximum_until_reset() -> None:
    backoff = Backoff(1, 5)
    assert await pauses_s(backoff, 5) == pytest.approx([1, 2, 4, 5, 5])
    backoff.reset()
    assert await pauses_s(backoff, 2) == pytest.approx([1, 2])


@on_virtual_time
async def test_jitter_shortens_a_pause_by_up_to_half() -> None:
    lengths_s = await pauses_s(Backoff(4, 4, Random(1)), 50)
    assert 2 <= min(lengths_s) < 3 < max(lengths_s) <= 4


@on_virtual_time
async def test_hurried_pause_ends_early() -> None:
    assert await pauses_s(Backoff(4, 4), 1, lambda: True) == pytest.approx([HURRIED_PAUSE_S])
