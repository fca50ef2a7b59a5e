"""Tests for the bounded wait of fetches under trouble."""

import asyncio
import random
from datetime import timedelta
from types import SimpleNamespace

import pytest

from tidings.deployment.standalone import in_memory
from tidings.embedded.opening import running
from tidings.testing.clock import SimClock
from tidings.testing.loop import run
from tidings.trouble.wire import fetches

FETCH_REQUEST = SimpleNamespace(
    isolation_level=0,
    topics=[
        SimpleNamespace(topic="orders", partitions=[SimpleNamespace(partition=0, fetch_offset=1)])
    ],
    max_wait=timedelta(seconds=5),
)


def test_fetch_waits_for_a_record_or_the_time_limit() -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()
        clock = SimClock(loop.time)
        async with in_memory() as storage, running(storage, clock, random.Random(1)) as log:
            await log.create_topic("orders")
            await log.append("orders", b"apples")
            start_s = loop.time()
            assert not await fetches.wait_for_records(log._log, FETCH_REQUEST)
            assert loop.time() - start_s == pytest.approx(fetches.WAIT_MAX_S)
            async with asyncio.TaskGroup() as tasks:
                task = tasks.create_task(fetches.wait_for_records(log._log, FETCH_REQUEST))
                await asyncio.sleep(0)
                await log.append("orders", b"pears")
            assert task.result()
            assert loop.time() - start_s < 2 * fetches.WAIT_MAX_S

    run(main())
