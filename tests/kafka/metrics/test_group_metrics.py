"""The metrics of share groups."""

import asyncio

import pytest

from tests.kafka.groups.test_queues import create_queue, worker
from tests.kafka.groups.test_sharing import (
    ACCEPT,
    REJECT,
    RELEASE,
    A,
    Member,
    append,
    with_share_group,
)
from tests.support.kafka.single_broker import working_broker
from tests.support.virtual_time import on_virtual_time
from tidings.deployment.standalone import new_memory
from tidings.kafka.metrics.groups import GroupMetrics


async def figures(metrics):
    families = {family.name: family.samples for family in await metrics.families()}
    names = ("group_lag_records", "share_acquired_records", "share_oldest_unfinished_seconds")
    return [sample.value for name in names for sample in families[f"tidings_{name}"]]


@with_share_group()
async def test_lag_and_age_follow_the_unfinished_records(broker):
    metrics, member = GroupMetrics(broker), Member(broker)
    await append(broker, b"old")
    await asyncio.sleep(100)
    await append(broker, b"new", b"newer", b"newest")
    await member.acquire()
    await member.acknowledge((2, 2, ACCEPT))
    await asyncio.sleep(10)
    assert await figures(metrics) == pytest.approx([3, 3, 110], abs=0.5)
    await member.acknowledge((0, 0, ACCEPT))
    assert await figures(metrics) == pytest.approx([2, 2, 10], abs=0.5)
    await broker.log.delete_records(A, 3)
    assert (await figures(metrics))[0] == 1
    await member.acknowledge((1, 1, ACCEPT), (3, 3, ACCEPT))
    assert await figures(metrics) == [0, 0, 0]


async def counts(metrics):
    """Return the jobs that wait, run, wait for a retry, wait for a letter, and have a letter."""
    families = {family.name: family.samples for family in await metrics.families()}
    names = [f"{state}_records" for state in ("waiting", "acquired", "retrying", "failed")]
    names.append("dead_letters")
    return [sample.value for name in names for sample in families[f"tidings_share_{name}"]]


@on_virtual_time
async def test_jobs_are_counted_by_state_from_the_creation_of_their_queue():
    stores = new_memory()
    async with working_broker(stores) as broker:
        await create_queue(broker)
        metrics, member = GroupMetrics(broker), worker(broker)
        assert await counts(metrics) == [0, 0, 0, 0, 0]
        await append(broker, *[b"job"] * 10)
        await asyncio.sleep(20)
        assert await counts(metrics) == [10, 0, 0, 0, 0]
        assert (await figures(metrics))[-1] == pytest.approx(20, abs=0.5)
        await member.acquire()
        for offset, verdict in enumerate((RELEASE, REJECT, RELEASE, ACCEPT)):
            await member.acquire((offset, offset, verdict))
        await asyncio.sleep(1)
        assert await counts(metrics) == [5, 1, 2, 0, 1]
        await asyncio.sleep(10)
        assert await counts(metrics) == [7, 1, 0, 0, 1]
        await broker.log.delete_topic("dlq.a")
        await member.acknowledge((4, 4, REJECT))
    async with working_broker(stores) as broker:
        assert await counts(GroupMetrics(broker)) == [5, 0, 2, 1]


@on_virtual_time
async def test_counter_of_incidents_begins_at_0_so_that_the_first_one_raises_an_alert():
    async def rejected():
        families = {family.name: family.samples for family in await GroupMetrics(broker).families()}
        return [(one.labels, one.value) for one in families["tidings_share_rejected_records_total"]]

    async with working_broker(new_memory()) as broker:
        await create_queue(broker)
        assert await rejected() == [({"group": "a"}, 0)]
        await append(broker, b"job")
        member = worker(broker)
        await member.acquire()
        await member.acknowledge((0, 0, REJECT))
        assert await rejected() == [({"group": "a"}, 1)]
