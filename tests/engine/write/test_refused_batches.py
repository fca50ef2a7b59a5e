"""Once a batch is refused, later batches of its producer and partition are held back (R5)."""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

import pytest

from tests.support.engine.single_node import (
    A,
    WatchedBlobs,
    WatchedOrder,
    create_of,
    entry_of,
    make_log,
    read_all,
    running,
)
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import DeleteTopic, ProducerStamp
from tidings.core.idle_producers import PRODUCER_IDLE_MS_MAX
from tidings.core.producers import SEQUENCE_MODULUS
from tidings.core.results import Placed, Reason, Refused
from tidings.engine.log import Log, NewBatch
from tidings.engine.settings import Settings
from tidings.engine.write import refused_batches
from tidings.engine.write.publisher import SLOW_APPEND_S
from tidings.engine.write.request import Sender
from tidings.errors import Unavailable
from tidings.ports import Room
from tidings.testing.clock import SimClock
from tidings.types import TopicPartition

B = TopicPartition("b", 0)
HELD_BACK = Refused(Reason.EARLIER_BATCH_REFUSED)
GAP = Refused(Reason.OUT_OF_ORDER_SEQUENCE)
LARGE = bytes(2000)
"""Exceeds the inline limit of `WatchedOrder`, so it is stored in a blob."""


@dataclass
class Node:
    log: Log
    order: WatchedOrder
    blobs: WatchedBlobs
    senders: dict = field(default_factory=lambda: defaultdict(Sender))

    def send(self, sequence, data=None, *, name=A, producer_id=7, epoch=0, sender=None):
        batches = [batch(sequence, data, name, producer_id, epoch)]
        return self.log.append_soon(batches, senders=[self.senders[sender]])

    async def block_lane(self):
        """Keep the lane busy with an unrelated request until `order.is_open` is set."""
        self.order.is_open.clear()
        _ = self.log.append_soon([NewBatch(B, b"other")])
        await asyncio.sleep(0.1)

    async def refuse(self, sequence, **batch):
        self.order.script = ["refused"]
        with pytest.raises(Unavailable):
            await self.send(sequence, **batch)


def batch(sequence, data=None, name=A, producer_id=7, epoch=0):
    return NewBatch(name, data or b"%d" % sequence, 1, ProducerStamp(producer_id, epoch, sequence))


@asynccontextmanager
async def one_node(clock=None, **settings) -> AsyncIterator[Node]:
    order = WatchedOrder(disk_bytes=2**40)
    blobs = WatchedBlobs(order)
    log = make_log(order, blobs, settings=Settings(**settings), clock=clock)
    async with running(log):
        await log.create_topic("a")
        await log.create_topic("b")
        yield Node(log, order, blobs)


# Each scenario causes batch 0 to be refused, and returns the future of batch 1.


async def order_store_refuses(node):
    node.order.is_open.clear()
    first = node.send(0)
    await asyncio.sleep(0.1)
    second = node.send(1)
    node.order.script = ["refused"]
    node.order.is_open.set()
    with pytest.raises(Unavailable):
        await first
    return second


async def order_store_refuses_after_the_timeout(node):
    node.order.is_open.clear()
    first = node.send(0)
    await asyncio.sleep(0.1)
    first.cancel()
    second = node.send(1)
    node.order.script = ["refused"]
    node.order.is_open.set()
    return second


async def blob_store_refuses(node):
    node.blobs.lost_puts = 1000
    first, second = node.send(0, LARGE), node.send(1)
    with pytest.raises(Unavailable):
        await first
    node.blobs.lost_puts = 0
    return second


async def disk_is_nearly_full(node):
    await asyncio.sleep(1.5)
    node.order.respond("room", Room(0, 2**40), times=1)
    with pytest.raises(Unavailable, match="nearly full"):
        await node.send(0)
    return node.send(1)


async def queue_is_full(node):
    await node.block_lane()
    _ = node.log.append_soon([NewBatch(B, b"other")] * 3)
    with pytest.raises(Unavailable, match="too many"):
        _ = node.log.append_soon([batch(0), NewBatch(B, b"other")])
    second = node.send(1)
    node.order.is_open.set()
    return second


async def caller_cancels_while_queued(node):
    await node.block_lane()
    node.send(0).cancel()
    second = node.send(1)
    node.order.is_open.set()
    return second


async def caller_cancels_during_a_slow_append(node):
    node.order.is_open.clear()
    first, second = node.send(0), node.send(1)
    await asyncio.sleep(2 * SLOW_APPEND_S)
    first.cancel()
    node.order.fill(entry_of(create_of("c")))
    node.order.is_open.set()
    return second


async def topic_is_recreated_before_the_fold(node):
    node.order.is_open.clear()
    first = node.send(0)
    await asyncio.sleep(0.1)
    node.order.fill(entry_of(DeleteTopic("a"), create_of("a")))
    node.order.is_open.set()
    assert await first == [Refused(Reason.UNKNOWN_TOPIC_OR_PARTITION)]
    return node.send(1)


async def topic_is_recreated_between_two_queued_batches(node):
    await node.block_lane()
    _ = node.send(0)
    node.order.fill(entry_of(DeleteTopic("a"), create_of("a")))
    node.log.journal.learn(2, await node.order.inner.read(2, 1), is_stored=True)
    second = node.send(1)
    node.order.is_open.set()
    return second


async def front_end_refuses_the_third_while_the_second_is_queued(node):
    await node.block_lane()
    node.log.note_refused("a", 0, ProducerStamp(7, 0, 0))
    second = node.send(1)
    node.log.note_refused("a", 0, ProducerStamp(7, 0, 2))
    node.order.is_open.set()
    return second


async def front_end_refuses_many_while_the_second_is_queued(node):
    second = await front_end_refuses_the_third_while_the_second_is_queued(node)
    for _ in range(2 * refused_batches.PRODUCER_REFUSALS_MAX):
        node.log.note_refused("a", 0, ProducerStamp(7, 0, 2))
    return second


async def front_end_refuses_long_before(node):
    node.log.note_refused("a", 0, ProducerStamp(7, 0, 0))
    await asyncio.sleep(1000)
    return node.send(1)


async def front_end_refuses_by_topic_id(node):
    topic_id = node.log.state.topics["a"].topic_id
    node.log.note_refused(topic_id, 0, ProducerStamp(7, 0, 0))
    return node.send(1)


@pytest.mark.guarantee(name="refused-batches")
@pytest.mark.parametrize(
    "refusal",
    [
        order_store_refuses,
        order_store_refuses_after_the_timeout,
        blob_store_refuses,
        disk_is_nearly_full,
        queue_is_full,
        caller_cancels_while_queued,
        caller_cancels_during_a_slow_append,
        topic_is_recreated_before_the_fold,
        topic_is_recreated_between_two_queued_batches,
        front_end_refuses_the_third_while_the_second_is_queued,
        front_end_refuses_many_while_the_second_is_queued,
        front_end_refuses_long_before,
        front_end_refuses_by_topic_id,
    ],
)
@on_virtual_time
async def test_r5_second_batch_is_not_stored_after_the_first_was_refused(refusal):
    async with one_node(queued_operations_max=4) as node:
        assert await (await refusal(node)) == [HELD_BACK]
        assert await node.send(3) == [HELD_BACK]
        resent = [node.send(sequence) for sequence in range(3)]
        assert [await result for result in resent] == [[Placed(offset)] for offset in range(3)]
        assert await read_all(node.log) == [b"0", b"1", b"2"]


@on_virtual_time
async def test_r5_holdback_is_per_producer_epoch_and_partition():
    async with one_node() as node:
        await node.refuse(0)
        batches = [batch(1), batch(1, name=B), batch(2), batch(1, producer_id=8), batch(3)]
        other = node.send(1, epoch=1, producer_id=9)
        results = await node.log.append_soon(batches)
        assert results == [HELD_BACK, Placed(0), HELD_BACK, Placed(1), HELD_BACK]
        assert await other == [Placed(0)]
        assert await node.send(5, epoch=1) == [Placed(2)]


@on_virtual_time
async def test_r5_results_keep_their_order_when_a_request_is_resubmitted():
    async with one_node() as node:
        await node.refuse(0)
        node.blobs.lost_puts = 1000
        large = node.send(0, LARGE, producer_id=8)
        batches = [batch(1), batch(1, producer_id=8), NewBatch(A, b"plain"), batch(2)]
        assert await node.log.append_soon(batches) == [HELD_BACK, HELD_BACK, Placed(0), HELD_BACK]
        with pytest.raises(Unavailable):
            await large


@pytest.mark.guarantee(name="refused-batches")
@pytest.mark.parametrize("first", [40, SEQUENCE_MODULUS - 1])
@on_virtual_time
async def test_r5_producer_continues_with_any_sequence_in_a_recreated_topic(first):
    second = (first + 1) % SEQUENCE_MODULUS
    async with one_node() as node:
        await node.refuse(first - 1)
        await node.send(first - 1)
        await node.log.delete_topic("a")
        await node.log.create_topic("a")
        await node.refuse(first)
        assert await node.send(second) == [HELD_BACK]
        assert await node.send(first) == [Placed(0)]
        await node.log.delete_topic("a")
        await node.log.create_topic("a")
        assert await node.send(second) == [Placed(0)]


@on_virtual_time
async def test_r5_refusal_is_forgotten_when_another_node_stores_the_batch():
    async with one_node() as node:
        await node.refuse(0)
        other = make_log(node.order.inner, node.blobs, life=2)
        async with running(other):
            await other.append_soon([batch(0)])
            await other.delete_topic("a")
            await other.create_topic("a")
        await node.log.barrier()
        assert await node.send(1) == [Placed(0)]


@on_virtual_time
async def test_r5_producer_that_drops_an_invalid_batch_is_held_back_once():
    async with one_node() as node:
        node.log.note_refused("a", 0, ProducerStamp(7, 0, 0))
        assert [await node.send(sequence) for sequence in (1, 2)] == [[HELD_BACK]] * 2
        assert [await node.send(sequence) for sequence in (1, 2)] == [[Placed(0)], [Placed(1)]]


@pytest.mark.parametrize("connections", ["aaa", "abc"])
@on_virtual_time
async def test_r5_producer_can_skip_a_refused_batch(connections):
    async with one_node() as node:
        await node.refuse(0, sender=connections[0])
        assert await node.send(1, sender=connections[1]) == [HELD_BACK]
        assert await node.send(1, sender=connections[2]) == [Placed(0)]


@on_virtual_time
async def test_r5_delayed_request_on_an_old_connection_is_not_a_retry():
    async with one_node() as node:
        await node.refuse(0, sender="old")
        for _ in range(refused_batches.PRODUCER_REFUSALS_MAX):
            await node.refuse(0, sender="new")
            assert await node.send(1, sender="new") == [HELD_BACK]
        assert await node.send(1, sender="old") == [HELD_BACK]


@on_virtual_time
async def test_r6_known_producer_gets_a_sequence_error_only_after_it_gave_up():
    async with one_node() as node:
        await node.send(0)
        await node.refuse(1)
        assert [await node.send(2), await node.send(3)] == [[HELD_BACK], [HELD_BACK]]
        assert await node.send(2) == [GAP]


@on_virtual_time
async def test_r6_batch_behind_a_refused_one_is_held_back_after_the_first_was_stored():
    async with one_node() as node:
        await node.block_lane()
        first = node.send(0)
        node.log.note_refused(*A, ProducerStamp(7, 0, 1))
        third = node.send(2)
        node.order.is_open.set()
        assert [await first, await third] == [[Placed(0)], [HELD_BACK]]


@on_virtual_time
async def test_r5_known_producer_that_is_close_to_expiry_does_not_reach_the_fold():
    idle_s = [0.0]
    async with one_node(SimClock(lambda: idle_s[0])) as node:
        await node.send(0)
        await node.refuse(1)
        idle_s[0] = PRODUCER_IDLE_MS_MAX / 1000
        next_slot = node.log.state.next_slot
        assert await node.send(2) == [HELD_BACK]
        assert node.log.state.next_slot == next_slot


@on_virtual_time
async def test_remembered_refusals_are_bounded(monkeypatch):
    monkeypatch.setattr(refused_batches, "REFUSALS_MAX", 2)
    async with one_node() as node:
        for producer_id in range(3):
            await node.refuse(0, producer_id=producer_id)
        assert await node.send(1, producer_id=0) == [Placed(0)]
        assert await node.send(1, producer_id=1) == [HELD_BACK]


@on_virtual_time
async def test_stored_batches_do_not_count_toward_the_refusal_limit(monkeypatch):
    monkeypatch.setattr(refused_batches, "REFUSALS_MAX", 2)
    async with one_node() as node:
        await node.refuse(0)
        for producer_id in range(3):
            await node.refuse(0, producer_id=producer_id)
            assert await node.send(0, producer_id=producer_id) == [Placed(producer_id)]
        assert await node.send(1) == [HELD_BACK]


@on_virtual_time
async def test_one_producer_cannot_evict_the_refusals_of_another(monkeypatch):
    monkeypatch.setattr(refused_batches, "REFUSALS_MAX", 2 * refused_batches.PRODUCER_REFUSALS_MAX)
    async with one_node() as node:
        await node.refuse(0)
        for _ in range(refused_batches.REFUSALS_MAX):
            node.log.note_refused("a", 0, ProducerStamp(8, 0, 0))
        assert await node.send(1) == [HELD_BACK]


@on_virtual_time
async def test_r5_batch_is_held_back_behind_requests_of_other_producers():
    async with one_node() as node:
        await node.send(0, producer_id=8)
        await node.refuse(0)
        requests = [node.send(1, producer_id=8), node.send(2, producer_id=8), node.send(1)]
        results = [await request for request in requests]
        assert results == [[Placed(1)], [Placed(2)], [HELD_BACK]]


@on_virtual_time
async def test_r5_refusal_survives_a_duplicate_entry():
    async with one_node() as node:
        await node.refuse(0)
        node.order.fill(node.order.entries()[-1])
        await node.log.barrier()
        assert await node.send(1) == [HELD_BACK]


@on_virtual_time
async def test_r5_resent_batch_unblocks_its_successor_in_the_same_request():
    async with one_node() as node:
        await node.refuse(0)
        assert await node.log.append_soon([batch(0), batch(1)]) == [Placed(0), Placed(1)]
