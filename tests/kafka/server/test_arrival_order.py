"""Produce requests take their places on arrival (B6), and are dropped if their client leaves (B7).

All times are virtual.
"""

import asyncio
from contextlib import asynccontextmanager

import pytest
from kio.schema.errors import ErrorCode

from tests.kafka.handlers.test_produce_large import SlowWorkers
from tests.kafka.server.test_produce_rounds import (
    connected_clients,
    produce_request,
    responses,
    results,
)
from tests.support.batch_builders import SampleRecord, batch_of
from tests.support.engine.distant_blobs import DistantBlobs
from tests.support.engine.single_node import make_log, read_all, running
from tests.support.kafka.produce_requests import produce_frame
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.engine.settings import Settings
from tidings.kafka.handlers import produce
from tidings.kafka.server.connection import LINGER_PIPELINE_FACTOR
from tidings.stores.memory import MemoryOrderStore
from tidings.types import TopicPartition

PUT_S = 20
WIDE = 250
OLD, NEW, LARGE = (batch_of([SampleRecord(value=value)]) for value in (b"old", b"new", bytes(400)))


@asynccontextmanager
async def slow_uploads(*, is_exclusive=False, **settings):
    order = MemoryOrderStore(inline_bytes_max=300, is_exclusive=is_exclusive)
    broker = single_broker(order=order, blobs=DistantBlobs(PUT_S), **settings)
    async with connected_clients(broker) as clients:
        await clients.broker.log.create_topic("wide", WIDE)
        yield clients


def request(batches, timeout=60_000, **values):
    """Return a request with these batches, by partition."""
    return produce_frame(9, [("wide", [*batches.items()])], timeout=timeout, **values)


async def stored(clients, partition):
    return await read_all(clients.broker.log, TopicPartition("wide", partition))


def codes(transport):
    (response,) = responses(transport)
    return [partition.error_code for partition in response.responses[0].partition_responses]


@pytest.mark.guarantee(name="batch-order")
@pytest.mark.parametrize("delay_s", [0.5, 10], ids=["during validation", "during the upload"])
@pytest.mark.parametrize("is_closed", [False, True], ids=["half open", "closed"])
@pytest.mark.parametrize("is_exclusive", [False, True], ids=["cluster", "single"])
@on_virtual_time
async def test_b6_wide_request_takes_all_its_places_on_arrival(delay_s, is_closed, is_exclusive):
    async with slow_uploads(is_exclusive=is_exclusive) as clients:
        clients.broker.workers = SlowWorkers()
        first = clients.send(request(dict.fromkeys(range(WIDE), OLD) | {WIDE // 2: LARGE}))
        await asyncio.sleep(delay_s)
        if is_closed:
            first.abort()
        for partition in range(WIDE):
            clients.send(request({partition: NEW}))
        await asyncio.sleep(2 * PUT_S)
        assert [(await stored(clients, index))[-1] for index in range(WIDE)] == [NEW] * WIDE


@on_virtual_time
async def test_b6_parts_of_a_wide_request_do_not_wait_for_each_other():
    async with slow_uploads() as clients:
        wide = clients.send(request(dict.fromkeys(range(WIDE), OLD) | {0: LARGE}))
        await asyncio.sleep(1)
        assert [await stored(clients, index) for index in range(1, WIDE)] == [[OLD]] * (WIDE - 1)
        await asyncio.sleep(PUT_S)
        assert codes(wide) == [ErrorCode.none] * WIDE


@on_virtual_time
async def test_request_that_is_wider_than_the_queue_is_stored(monkeypatch):
    monkeypatch.setattr(produce, "PENDING_PARTS_MAX", 2)
    settings = Settings(queued_operations_max=2 * produce.BATCHES_PER_PART)
    async with slow_uploads(log_settings=settings) as clients:
        wide = clients.send(request(dict.fromkeys(range(WIDE), LARGE)))
        await asyncio.sleep(5 * PUT_S)
        assert codes(wide) == [ErrorCode.none] * WIDE


@on_virtual_time
async def test_round_answers_the_requests_that_follow_no_upload():
    async with slow_uploads() as clients:
        clients.send(request({0: LARGE}))
        await asyncio.sleep(1)
        sent = [
            clients.send(request(batches)) for batches in ({1: OLD}, {0: OLD, 1: OLD}, {1: NEW})
        ]
        await asyncio.sleep(1)
        assert [results(transport) for transport in sent] == [[0], [], [2]]
        await asyncio.sleep(PUT_S)
        assert [results(transport) for transport in sent] == [[0], [1], [2]]


@on_virtual_time
async def test_round_answers_other_topics_before_lingering_ones():
    async with connected_clients() as clients:
        await clients.broker.log.create_topic("wide", configs={"blob.linger.ms": "250"})
        sent = clients.send(request({0: OLD}, timeout=5000)), clients.send(produce_request())
        await asyncio.sleep(0.2)
        assert [results(transport) for transport in sent] == [[], [0]]
        await asyncio.sleep(0.1)
        assert [results(transport) for transport in sent] == [[0], [0]]
        assert clients.rounds == [1, 1]


@on_virtual_time
async def test_connection_keeps_the_usual_limit_without_lingering_topics():
    async with slow_uploads(pipelined_requests_max=2) as clients:
        clients.send(request({0: LARGE}), request({1: OLD}), request({1: NEW}))
        await asyncio.sleep(1)
        assert await stored(clients, 1) == [OLD]


@pytest.mark.parametrize("acks", [0, 1])
@on_virtual_time
async def test_lingering_requests_of_a_connection_share_a_blob_beyond_the_usual_limit(acks):
    async with connected_clients(single_broker(pipelined_requests_max=4)) as clients:
        await clients.broker.log.create_topic("wide", configs={"blob.linger.ms": "250"})
        clients.send(*[request({0: OLD}, acks=acks)] * 100)
        await asyncio.sleep(0.3)
        assert len(await stored(clients, 0)) == 4 * LINGER_PIPELINE_FACTOR


@pytest.mark.parametrize(
    "limit", [{"queued_operations_max": 20}, {"queued_bytes_max": 40 * len(OLD)}], ids=str
)
@on_virtual_time
async def test_lingering_requests_beyond_the_usual_limit_wait_instead_of_filling_the_queue(limit):
    settings = Settings(uploads_max=1, **limit)
    async with slow_uploads(pipelined_requests_max=8, log_settings=settings) as clients:
        await clients.broker.log.create_topic("cheap", configs={"blob.linger.ms": "250"})
        # Requests with different timeouts share no round.
        frames = [produce_frame(9, [("cheap", [(0, OLD)])], timeout=10**6 + n) for n in range(100)]
        sent = clients.send(*frames)
        await asyncio.sleep(20 * PUT_S)
        assert results(sent) == list(range(100))


@pytest.mark.parametrize("width", [2, WIDE])
@on_virtual_time
async def test_timeout_fails_only_the_batches_that_were_waiting(width):
    async with slow_uploads() as clients:
        sent = clients.send(request(dict.fromkeys(range(width), OLD) | {0: LARGE}, timeout=2000))
        await asyncio.sleep(2 * PUT_S)
        assert codes(sent) == [ErrorCode.request_timed_out, *[ErrorCode.none] * (width - 1)]
        assert await stored(clients, 0) == []


@pytest.mark.parametrize("is_exclusive", [False, True], ids=["cluster", "single"])
@on_virtual_time
async def test_b7_waiting_requests_of_a_closed_connection_are_dropped_only_in_a_cluster(
    is_exclusive,
):
    async with slow_uploads(is_exclusive=is_exclusive, pipelined_requests_max=2) as clients:
        # The connection has not begun the last request when it is closed.
        sent = clients.send(request({0: LARGE}), request({0: OLD}), request({1: OLD}))
        await asyncio.sleep(1)
        sent.abort()
        await asyncio.sleep(2 * PUT_S)
        expected = [[LARGE, OLD], [OLD]] if is_exclusive else [[], []]
        assert [await stored(clients, 0), await stored(clients, 1)] == expected


@on_virtual_time
async def test_b7_batches_with_acks_0_outlive_their_timeout_and_their_connection():
    async with slow_uploads(pipelined_requests_max=2) as clients:
        sent = clients.send(*[request({0: data}, 1000, acks=0) for data in (LARGE, OLD, NEW)])
        await asyncio.sleep(1)
        sent.abort()
        clients.send(request({1: NEW}))
        await asyncio.sleep(2 * PUT_S)
        assert await stored(clients, 0) == [LARGE, OLD, NEW]


@on_virtual_time
async def test_b7_wide_request_with_acks_0_outlives_its_timeout_and_its_connection():
    async with slow_uploads() as clients:
        sent = clients.send(request(dict.fromkeys(range(WIDE), OLD) | {0: LARGE}, 1000, acks=0))
        await asyncio.sleep(2)
        sent.abort()
        await asyncio.sleep(2 * PUT_S)
        assert await stored(clients, 0) == [LARGE]


@pytest.mark.parametrize(
    ("count", "gap_s", "is_idempotent", "stored_count"),
    [(5, 0, True, 5), (4, 0, True, 0), (5, 0.02, True, 0), (5, 0, False, 0)],
    ids=["full", "not full", "no backlog", "not idempotent"],
)
@on_virtual_time
async def test_linger_ends_if_a_producer_can_send_no_more(
    count, gap_s, is_idempotent, stored_count
):
    async with connected_clients() as clients:
        await clients.broker.log.create_topic("wide", 5, configs={"blob.linger.ms": "250"})
        batch = batch_of(producer=(0, 0, 0)) if is_idempotent else OLD
        transport = clients.send(request({0: batch}))
        for partition in range(1, count):
            await asyncio.sleep(gap_s)
            frame = request({partition: batch})
            transport._protocol.data_received(len(frame).to_bytes(4) + frame)
        await asyncio.sleep(0.1)
        assert results(transport) == [0] * stored_count


@pytest.mark.parametrize("is_new_topic", [True, False], ids=["topic", "partition"])
@on_virtual_time
async def test_broker_catches_up_before_it_refuses_an_unknown_partition(is_new_topic):
    order, blobs = MemoryOrderStore(), DistantBlobs(0)
    async with connected_clients(single_broker(order=order, blobs=blobs)) as clients:
        log, clients.broker.known = clients.broker.log, clients.broker.brokers
        other = make_log(order, blobs, page_format=log.state.page_format, life=2)
        async with running(other):
            if is_new_topic:
                await other.create_topic("wide", 2)
            else:
                await log.create_topic("wide")
                await other.barrier()
                await other.create_partitions("wide", 2)
            assert not log.state.has_partition(TopicPartition("wide", 1))
            clients.send(request({1: OLD}, acks=0), request({1: NEW}, acks=0))
            await asyncio.sleep(0.1)
            assert await stored(clients, 1) == [OLD, NEW]
