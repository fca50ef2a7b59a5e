"""A share group at format level 10.

Commit 104b679e wrote `level_10.msgpack.xz`. Of the first 400 jobs, the even ones wait for a retry.
Jobs 400 to 402 are rejected. The letters of the first two are stored, but the broker was killed
before it knew that. Job 403 was running, and job 404 was never delivered.
"""

import asyncio

import pytest

from tests.kafka.groups.test_dead_letters import SWEEP_S, lettered, start_offset
from tests.kafka.groups.test_sharing import ACCEPT, Member
from tests.released.test_level_8 import load
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.topics.share_documents import PARTS

BACKOFF_S = 600


@pytest.mark.parametrize("level", [10, 11])
@on_virtual_time
async def test_each_job_continues_where_it_was(level: int) -> None:
    stores = await load(level=10)
    async with (
        single_broker(order=stores.order, blobs=stores.blobs, known_level=lambda: level) as broker,
        asyncio.TaskGroup() as tasks,
    ):
        running = tasks.create_task(broker.run())
        await asyncio.sleep(2 * SWEEP_S)
        assert await lettered(broker) == [400, 401, 402]
        assert broker.log.state.level == level
        assert bool(broker.log.state.shared.size_of(PARTS)) == (level == 11)
        await asyncio.sleep(BACKOFF_S)
        member, attempts = Member(broker), {}
        while acquired := await member.acquire():
            await member.acknowledge(*[(first, last, ACCEPT) for first, last, _ in acquired])
            attempts |= {
                n: count for first, last, count in acquired for n in range(first, last + 1)
            }
        assert attempts == dict.fromkeys([*range(0, 400, 2), 403], 2) | {404: 1}
        assert start_offset(broker) == 405
        running.cancel()
