"""The metrics of share groups."""

import asyncio

import pytest

from tests.kafka.groups.test_sharing import ACCEPT, A, Member, append, with_share_group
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
