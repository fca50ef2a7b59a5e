"""A batch that is pending while its transaction is aborted does not affect the next one (T8, T9).

The producer keeps its epoch, as librdkafka does. All times are virtual.
"""

import asyncio
from contextlib import asynccontextmanager

import pytest
from kio.schema.errors import ErrorCode

from tests.kafka.server.test_produce_rounds import WITHOUT_ROUNDS, Clients, results
from tests.support.batch_builders import SampleRecord, batch_of
from tests.support.engine.distant_blobs import DistantBlobs
from tests.support.engine.single_node import read_all
from tests.support.kafka.produce_requests import produce_frame
from tests.support.kafka.single_broker import single_broker
from tests.support.stores.scripted import GatedOrder
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import InTransaction
from tidings.kafka.known_brokers import OneBroker
from tidings.kafka.server.request_handler import REQUEST_HANDLER
from tidings.protocol.batches.record_batch import TRANSACTIONAL
from tidings.types import TopicPartition

PUT_S = 20
ORDERS = TopicPartition("orders", 0)
LARGE = b"aborted".ljust(2000)

any_route = pytest.mark.parametrize(
    "handler", [REQUEST_HANDLER, WITHOUT_ROUNDS], ids=["round", "general"]
)


class Shop:
    """A producer whose leader and coordinator are different brokers. They do not gossip."""

    def __init__(self, clients, coordinator, order, holder):
        self.clients, self.order = clients, order
        self.leader, self._coordinator = clients.broker, coordinator
        self._holder = holder

    async def begin(self):
        claim = InTransaction("shop", *self._holder, joins=True)
        assert await self._coordinator.transactions.add(claim, [ORDERS])

    async def end(self, *, is_commit):
        await self._coordinator.transactions.end(
            "shop", self._holder, is_commit=is_commit, raises_epoch=False
        )

    async def send(self, value, sequence=0, count=1, timeout_ms=60_000):
        records = [SampleRecord(value=value)] * count
        batch = batch_of(records, producer=(*self._holder, sequence), attributes=TRANSACTIONAL)
        topics = [(ORDERS.topic, [(0, batch)])]
        sent = self.clients.send(
            produce_frame(9, topics, transactional_id="shop", timeout=timeout_ms)
        )
        await asyncio.sleep(0.01)
        return sent

    async def has_stored(self, value):
        await self.leader.log.barrier()
        return any(value in data for data in await read_all(self.leader.log, ORDERS))


@asynccontextmanager
async def open_shop(handler=REQUEST_HANDLER):
    order, blobs = GatedOrder(inline_bytes_max=1000), DistantBlobs(0)
    async with (
        single_broker(order=order, blobs=blobs) as leader,
        single_broker(order=order, blobs=blobs, seed="other") as coordinator,
        asyncio.TaskGroup() as tasks,
    ):
        await leader.log.create_topic(ORDERS.topic)
        producer = await coordinator.transactions.register("shop", 60_000)
        blobs.latency_s = PUT_S
        holder = producer.producer_id, producer.epoch
        yield Shop(Clients(leader, tasks, handler), coordinator, order, holder)


@pytest.mark.guarantee(name="pending-batches")
@any_route
@pytest.mark.parametrize("is_lagging", [False, True])
@on_virtual_time
async def test_t8_pending_batch_does_not_join_the_next_transaction(handler, is_lagging):
    async with open_shop(handler) as shop:
        await shop.begin()
        if not is_lagging:
            await shop.leader.log.barrier()
        late = await shop.send(LARGE)
        await shop.end(is_commit=False)
        await shop.begin()
        await asyncio.sleep(2 * PUT_S)
        assert results(late) == [ErrorCode.not_enough_replicas]
        assert results(await shop.send(b"second")) == [1]
        assert not await shop.has_stored(LARGE)


@any_route
@on_virtual_time
async def test_t8_batch_that_arrives_between_transactions_joins_neither(handler):
    async with open_shop(handler) as shop:
        await shop.begin()
        await shop.end(is_commit=False)
        await shop.leader.log.barrier()
        _ = await shop.send(LARGE)
        await shop.begin()
        await asyncio.sleep(2 * PUT_S)
        assert not await shop.has_stored(LARGE)


@any_route
@on_virtual_time
async def test_t8_leader_that_has_not_seen_the_transaction_begin_accepts_its_batch(handler):
    async with open_shop(handler) as shop:
        await shop.begin()
        assert list(shop.leader.log.state.transactions.open) == []
        assert results(await shop.send(b"first")) == [0]


@on_virtual_time
async def test_t8_leader_that_has_not_seen_a_transaction_end_accepts_the_resend():
    async with open_shop() as shop:
        await shop.begin()
        await shop.leader.log.barrier()
        await shop.end(is_commit=True)
        await shop.begin()
        assert results(await shop.send(b"first")) == [ErrorCode.not_enough_replicas]
        assert results(await shop.send(b"first")) == [1]


@on_virtual_time
async def test_broker_that_may_have_stood_still_refuses_batches_without_a_new_epoch():
    class Suspected(OneBroker):
        may_count_as_dead = True

    async with open_shop() as shop:
        await shop.begin()
        shop.leader.brokers = Suspected(0)
        assert results(await shop.send(b"first")) == [ErrorCode.not_leader_or_follower]


@pytest.mark.guarantee(name="pending-batches")
@pytest.mark.parametrize("value", [b"second", b"second".ljust(2000)], ids=["small", "large"])
@pytest.mark.parametrize(("sequence", "count"), [(0, 2), (0, 1), (1, 3)])
@on_virtual_time
async def test_t9_batch_that_timed_out_while_it_was_published_hides_no_later_one(
    value, sequence, count
):
    async with open_shop() as shop:
        await shop.begin()
        await shop.leader.log.barrier()
        shop.order.gate.clear()
        late = await shop.send(b"aborted", count=2, timeout_ms=1000)
        await asyncio.sleep(2)
        assert results(late) == [ErrorCode.request_timed_out]
        shop.order.gate.set()
        await asyncio.sleep(1)
        await shop.end(is_commit=False)
        await shop.begin()
        assert await shop.has_stored(b"aborted")
        reused = await shop.send(value, sequence, count)
        await asyncio.sleep(2 * PUT_S)
        assert results(reused) == [ErrorCode.unknown_producer_id]


@on_virtual_time
async def test_t9_resend_within_a_transaction_or_after_its_commit_is_a_duplicate():
    async with open_shop() as shop:
        for sequence, offset in enumerate((0, 2)):
            await shop.begin()
            for _ in range(2):
                assert results(await shop.send(b"x", sequence)) == [offset]
            await shop.end(is_commit=True)
            assert results(await shop.send(b"x", sequence)) == [offset]
