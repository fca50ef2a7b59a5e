"""Thousands of jobs that wait for a retry."""

import asyncio
import cProfile
import pstats

import pytest

from tests.kafka.groups.test_dead_letters import Level, forget_memory
from tests.kafka.groups.test_sharing import (
    ACCEPT,
    RELEASE,
    A,
    Member,
    append,
    heartbeat,
    with_share_group,
)
from tests.support.kafka.broker_in_memory import call
from tests.support.stores.scripted import ScriptedOrder
from tidings.core.sharing import Tally
from tidings.topics.progress import progress_in
from tidings.topics.share_documents import DOCUMENTS, PARTS

BACKOFF_S = 3000
BACKOFF = {"redelivery_backoff_ms": f"{BACKOFF_S}000"}


async def let_wait(broker, count):
    """Fail every other job, so that no two that wait are neighbors. Return how many wait."""
    member = Member(broker, "failing")
    for waiting in range(0, count, 250):
        await append(broker, *[b"job"] * 500)
        if not (acquired := await member.acquire()):
            return waiting
        for first, last, _ in acquired:
            verdicts = ((RELEASE + ACCEPT) * 250)[: last - first + 1]
            assert not await member.acknowledge((first, last, verdicts))
    return count


def part_count(broker):
    return sum(name.startswith(PARTS) for name in broker.log.state.shared.by_name)


@pytest.mark.extended
def test_healthy_job_costs_at_most_twice_as_much_beside_10_000_that_wait():
    order = ScriptedOrder()

    async def cost(broker):
        """Return the function calls and the written bytes of 300 jobs."""
        member, acknowledgements = Member(broker), []
        await append(broker, *[b"job"] * 300)
        order.requests.clear()
        with cProfile.Profile() as profile:
            for _ in range(301):
                jobs = await member.acquire(*acknowledgements, max_records=1, share_acquire_mode=1)
                acknowledgements = [(first, last, ACCEPT) for first, last, _ in jobs]
        assert order.count("append") >= 300
        return pstats.Stats(profile).total_calls, sum(
            one.size_bytes for one in order.seen("append")
        )

    @with_share_group(lambda: {"order": order}, **BACKOFF)
    async def test(broker):
        calls, size_bytes = await cost(broker)
        assert await let_wait(broker, 10_000) == 10_000
        calls_beside, size_bytes_beside = await cost(broker)
        assert calls_beside < 2 * calls
        assert size_bytes_beside < size_bytes + 300 * 1000

    test()


@with_share_group(**BACKOFF)
async def test_waiting_jobs_survive_a_restart_and_leave_no_document_behind(broker):
    assert await let_wait(broker, 2500) == 2500
    assert part_count(broker) > 10
    assert progress_in(broker.log.state, "q", A).lag == 2500
    forget_memory(broker)
    member, retried = Member(broker), []
    assert await member.acquire() == []
    assert [live.partition.tally for live in broker.sharing.partitions] == [Tally(delayed=2500)]
    await asyncio.sleep(BACKOFF_S + 20)
    member = Member(broker)
    while acquired := await member.acquire():
        retried += acquired
        await member.acknowledge(*[(first, last, ACCEPT) for first, last, _ in acquired])
    assert retried == [(offset, offset, 2) for offset in range(0, 5000, 2)]
    assert (part_count(broker), progress_in(broker.log.state, "q", A).lag) == (0, 0)


@pytest.mark.parametrize("resets", [False, True])
def test_deleting_or_resetting_a_group_removes_its_parts(resets):
    @with_share_group(**BACKOFF)
    async def test(broker):
        await heartbeat(broker)
        await heartbeat(broker, member_epoch=-1, subscribed_topic_names=None)
        await let_wait(broker, 500)
        assert part_count(broker)
        if resets:
            topic = {"topic_name": "a", "partitions": [{"partition_index": 0, "start_offset": 1}]}
            await call(broker, "alter_share_group_offsets", 0, group_id="q", topics=[topic])
        else:
            await call(broker, "delete_groups", 2, groups_names=["q"])
        assert not part_count(broker)
        assert bool(broker.log.state.shared.size_of(DOCUMENTS)) == resets

    test()


def test_level_10_keeps_one_document_and_its_limit():
    level = Level(10)

    @with_share_group(level.options, **BACKOFF)
    async def test(broker):
        assert await let_wait(broker, 5000) < 5000
        (live,) = broker.sharing.partitions
        assert (live.partition.tally.delayed, part_count(broker)) == (2000, 0)
        level.number = 11
        await append(broker, b"job")
        await asyncio.sleep(20)
        assert await Member(broker).acquire()

    test()
