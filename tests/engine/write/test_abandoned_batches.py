"""Batches that nobody waits for are dropped (B7), and their resends take over their uploads.

All times are virtual.
"""

import asyncio
from contextlib import suppress

import pytest

from tests.engine.write.test_uploader import (
    FIRST,
    HUNG,
    LARGE,
    PUT_S,
    SECOND,
    SMALL,
    cluster_node,
)
from tests.support.engine.single_node import append_of, entry_of, read_all
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import ProducerStamp
from tidings.core.results import Placed
from tidings.engine.log import NewBatch
from tidings.engine.settings import KIB
from tidings.engine.write.refused_batches import HELD_BACK
from tidings.engine.write.request import Sender
from tidings.engine.write.uploader import SPARE_S
from tidings.errors import Unavailable

STAMP = ProducerStamp(7, 0, 0)

any_producer = pytest.mark.parametrize("stamp", [None, STAMP], ids=["plain", "idempotent"])


def time_out(_node, results):
    results.cancel()


def disconnect(node, results):
    node.close("old")
    results.add_done_callback(lambda _: results.exception())


any_departure = pytest.mark.parametrize("leave", [time_out, disconnect])


@any_producer
@any_departure
@on_virtual_time
async def test_b7_waiting_batch_is_dropped_and_delays_no_successor(stamp, leave):
    async with cluster_node() as node:
        leave(node, await node.hang(sender="old", stamp=stamp))
        assert await node.latency_s(SMALL, stamp=stamp) < PUT_S / 10
        node.recover()
        await asyncio.sleep(2 * SPARE_S)
        assert await read_all(node.log, FIRST) == [SMALL]
        assert node.blobs.names() == []


@on_virtual_time
async def test_b7_drops_only_the_waiting_batches_of_the_closed_connection():
    async with cluster_node() as node:
        _ = await node.hang(sender="other")
        old, other = node.senders["old"], node.senders["other"]
        batches = [NewBatch(FIRST, b"old"), NewBatch(FIRST, b"other"), NewBatch(FIRST, b"acks=0")]
        shared = node.log.append_soon(batches, senders=[old, other, None])
        await asyncio.sleep(PUT_S)
        node.close("old")
        assert await node.send(SMALL, SECOND, sender="old") == [Placed(0)]
        node.recover()
        dropped, *kept = await shared
        assert isinstance(dropped, Unavailable)
        assert kept == [Placed(1), Placed(2)]


@on_virtual_time
async def test_b7_batch_of_a_closed_connection_is_dropped_after_a_slow_lost_append():
    async with cluster_node() as node:
        node.order.is_open.clear()
        late = node.send(SMALL, sender="old")
        await asyncio.sleep(2)
        node.close("old")
        node.order.fill(entry_of(append_of(b"successor", FIRST)))
        node.order.is_open.set()
        with pytest.raises(Unavailable, match="connection was closed"):
            await late
        assert await read_all(node.log, FIRST) == [b"successor"]


@pytest.mark.parametrize("is_known", [False, True])
@any_departure
@on_virtual_time
async def test_r5_batch_behind_a_dropped_one_is_held_back(is_known, leave):
    async with cluster_node() as node:
        if is_known:
            await node.send(SMALL, stamp=STAMP)
        first = await node.hang(sender="old", stamp=ProducerStamp(7, 0, is_known + 0))
        second = node.send(SMALL, sender="new", stamp=ProducerStamp(7, 0, is_known + 1))
        leave(node, first)
        assert await second == [HELD_BACK]


@on_virtual_time
async def test_batch_that_times_out_while_it_is_published_is_stored_once():
    async with cluster_node() as node:
        node.order.is_open.clear()
        first = node.send(SMALL, stamp=STAMP)
        await asyncio.sleep(2)
        first.cancel()
        second = node.send(SMALL, stamp=ProducerStamp(7, 0, 1))
        node.order.is_open.set()
        assert await second == [Placed(1)]
        assert await node.send(SMALL, stamp=STAMP) == [Placed(0, duplicate=True)]


@pytest.mark.parametrize("backoff_s", [0.1, 5], ids=["during the put", "after the put"])
@any_producer
@any_departure
@on_virtual_time
async def test_resend_takes_over_the_upload_of_its_first_attempt(backoff_s, stamp, leave):
    async with cluster_node(hedges_uploads=False, uploads_max=1) as node:
        node.blobs.latency_s = 3
        first = node.send(LARGE, sender="old", stamp=stamp)
        await asyncio.sleep(2)
        leave(node, first)
        await asyncio.sleep(backoff_s)
        assert await node.latency_s(LARGE, sender="new", stamp=stamp) < 1
        assert await read_all(node.log, FIRST) == [LARGE]
        assert len(node.blobs.put_sizes) == 1


@pytest.mark.parametrize(
    "other",
    [
        NewBatch(FIRST, LARGE[:-1] + b"x"),
        NewBatch(SECOND, LARGE),
        NewBatch(FIRST, LARGE, 1, STAMP),
    ],
    ids=["records", "partition", "producer"],
)
@on_virtual_time
async def test_other_batch_does_not_take_over_an_upload(other):
    async with cluster_node() as node:
        first = node.send(LARGE)
        await asyncio.sleep(PUT_S / 2)
        first.cancel()
        await asyncio.sleep(PUT_S)
        assert await node.log.append_soon([other], senders=[Sender()]) == [Placed(0)]
        assert await read_all(node.log, other.partition) == [other.data]
        assert len(node.blobs.put_sizes) == 2


@on_virtual_time
async def test_b6_resend_does_not_return_to_a_place_that_others_have_followed():
    async with cluster_node(hedges_uploads=False) as node:
        first, sharing = node.send(LARGE), node.send(LARGE, SECOND)
        await asyncio.sleep(PUT_S / 10)
        first.cancel()
        await asyncio.sleep(PUT_S / 10)
        between = node.send(HUNG)
        await asyncio.sleep(PUT_S / 2)
        assert not sharing.done()
        assert [await node.send(LARGE), await between] == [[Placed(1)], [Placed(0)]]


@pytest.mark.parametrize("size_bytes", [20 * KIB, 15 * KIB], ids=["large", "spilled"])
@pytest.mark.parametrize("backoff_s", [0.1, 1.5])
@pytest.mark.parametrize("is_idempotent", [False, True])
@on_virtual_time
async def test_producers_progress_if_every_put_outlasts_their_timeout(
    size_bytes, backoff_s, is_idempotent
):
    async def produce(producer_id):
        await asyncio.sleep(producer_id % 3 * 0.3)
        for sequence in range(3):
            data = (b"%d %d" % (producer_id, sequence)).ljust(size_bytes)
            stamp = ProducerStamp(producer_id, 0, sequence) if is_idempotent else None
            while True:
                if await is_stored(node.send(data, stamp=stamp, timeout_s=2)):
                    break
                await asyncio.sleep(backoff_s)

    async def is_stored(results):
        with suppress(Unavailable, TimeoutError):
            async with asyncio.timeout(2):
                return isinstance((await results)[0], Placed)
        return False

    async with cluster_node() as node:
        node.blobs.latency_s = 3
        async with asyncio.timeout(60), asyncio.TaskGroup() as tasks:
            for producer_id in range(60):
                tasks.create_task(produce(producer_id))
        assert len({*await read_all(node.log, FIRST)}) == 60 * 3


@on_virtual_time
async def test_number_of_spare_uploads_is_bounded():
    async with cluster_node(uploads_max=2) as node:
        for number in range(10):
            results = node.send(LARGE + b"%d" % number)
            await asyncio.sleep(PUT_S / 2)
            results.cancel()
            await asyncio.sleep(PUT_S)
        assert len(node.blobs.put_sizes) == 10
        assert len(node.blobs.names()) == 3
