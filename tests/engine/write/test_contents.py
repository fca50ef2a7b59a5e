"""A late submission is published without its abandoned operations (U5). All times are virtual."""

import asyncio

import pytest

from tests.engine.write.test_abandoned_batches import STAMP, any_departure
from tests.engine.write.test_uploader import FIRST, LARGE, PUT_S, SECOND, cluster_node
from tests.support.engine.single_node import append_of, entry_of, read_all
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import ProducerStamp
from tidings.core.results import Placed
from tidings.engine.log import NewBatch
from tidings.engine.write.refused_batches import HELD_BACK
from tidings.engine.write.uploader import SPARE_S
from tidings.errors import Unavailable

SLOW_S = 2


async def reserve_blob_numbers(node) -> None:
    await node.send(LARGE, SECOND)
    await asyncio.sleep(PUT_S)


async def lose_slot(node) -> int:
    """Let a rival win the slot of the pending append. Return how many entries follow."""
    node.order.fill(entry_of(append_of(b"rival", SECOND)))
    entry_count = len(node.order.entries())
    node.order.is_open.set()
    await asyncio.sleep(SLOW_S)
    return len(node.order.entries()) - entry_count


@pytest.mark.parametrize("padding", [b"", LARGE], ids=["inline", "in a blob"])
@any_departure
@on_virtual_time
async def test_abandoned_batch_does_not_cost_the_others_a_slot(leave, padding):
    async with cluster_node() as node:
        await reserve_blob_numbers(node)
        node.order.is_open.clear()
        before, abandoned, after = (
            node.send(name.encode() + padding, sender=name) for name in ("before", "old", "after")
        )
        await asyncio.sleep(SLOW_S)
        leave(node, abandoned)
        assert await lose_slot(node) == 1
        assert (await before, await after) == ([Placed(0)], [Placed(1)])
        await asyncio.sleep(2 * SPARE_S)
        assert await read_all(node.log, FIRST) == [b"before" + padding, b"after" + padding]
        assert len(node.blobs.names()) == len(node.blobs.put_sizes)


@pytest.mark.parametrize("is_lost", [False, True])
@on_virtual_time
async def test_callers_get_the_results_of_the_version_that_was_applied(is_lost):
    async with cluster_node() as node:
        node.order.is_open.clear()
        abandoned, wanted = node.send(b"old", sender="old"), node.send(b"wanted")
        await asyncio.sleep(SLOW_S)
        node.close("old")
        # As when the submission is sent to the peers while the full version is in flight.
        (offer,) = node.log._parts.publisher._offered.values()
        assert len(offer.wanted_part().operations) == 1
        if is_lost:
            await lose_slot(node)
        node.order.is_open.set()
        assert [*map(type, await abandoned)] == [Unavailable if is_lost else Placed]
        assert await wanted == [Placed(0 if is_lost else 1)]


@any_departure
@on_virtual_time
async def test_r5_batches_behind_an_omitted_one_are_held_back(leave):
    async with cluster_node() as node:
        node.order.is_open.clear()
        first = node.send(b"0", sender="old", stamp=STAMP)
        second = node.send(b"1", stamp=ProducerStamp(7, 0, 1))
        other = node.send(b"other", stamp=ProducerStamp(8, 0, 1))
        await asyncio.sleep(SLOW_S)
        queued = node.send(b"2", stamp=ProducerStamp(7, 0, 2))
        leave(node, first)
        assert await lose_slot(node) == 1
        assert [*await second, *await queued, *await other] == [HELD_BACK, HELD_BACK, Placed(0)]


@pytest.mark.parametrize("stamp", [STAMP, ProducerStamp(7, 1, 1)], ids=["resend", "new epoch"])
@on_virtual_time
async def test_batch_that_does_not_continue_the_omitted_one_is_stored(stamp):
    async with cluster_node() as node:
        node.order.is_open.clear()
        first, second = node.send(b"0", stamp=STAMP), node.send(b"0", stamp=stamp)
        await asyncio.sleep(SLOW_S)
        first.cancel()
        await lose_slot(node)
        assert await second == [Placed(0)]


@on_virtual_time
async def test_atomic_request_is_not_divided():
    async with cluster_node() as node:
        await node.send(b"0", stamp=STAMP)
        node.order.is_open.clear()
        duplicate = node.send(b"0", stamp=STAMP)
        batches = [NewBatch(FIRST, b"1", 1, ProducerStamp(7, 0, 1)), NewBatch(FIRST, b"plain")]
        atomic = node.log.append_soon(batches)
        await asyncio.sleep(SLOW_S)
        duplicate.cancel()
        await lose_slot(node)
        assert await atomic == [Placed(1), Placed(2)]


@pytest.mark.parametrize("is_resent", [False, True])
@on_virtual_time
async def test_blob_of_omitted_batches_waits_for_a_resend_and_is_then_deleted(is_resent):
    async with cluster_node() as node:
        await reserve_blob_numbers(node)
        node.order.is_open.clear()
        large, small = node.send(LARGE), node.send(b"small")
        await asyncio.sleep(SLOW_S)
        large.cancel()
        assert await lose_slot(node) == 1
        assert await small == [Placed(0)]
        if is_resent:
            assert await node.latency_s(LARGE) < PUT_S / 10
        await asyncio.sleep(2 * SPARE_S)
        assert await read_all(node.log, FIRST) == [b"small", LARGE][: 1 + is_resent]
        assert len(node.blobs.names()) == 1 + is_resent
