"""Batches of topics with `blob.linger.ms` share a blob, and never enter an entry (B8).

All times are virtual.
"""

import asyncio
from contextlib import asynccontextmanager

import pytest

from tests.engine.write.test_uploader import (
    FIRST,
    LARGE,
    PUT_S,
    SMALL,
    cluster_node,
    latencies_s,
    now_s,
)
from tests.support.engine.single_node import read_all
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import ProducerStamp
from tidings.core.results import Placed
from tidings.engine.calls.base import submitter_of
from tidings.engine.log import NewBatch
from tidings.engine.settings import MIB
from tidings.engine.write.request import Sender
from tidings.errors import Unavailable
from tidings.types import Slot, TopicPartition

LINGER_S = 0.25
CHEAP, CHEAPER = TopicPartition("cheap", 0), TopicPartition("cheaper", 0)
RECORD = b"a lingering record"


@asynccontextmanager
async def lingering_node(**settings):
    async with cluster_node(**settings) as node:
        await node.log.create_topic(CHEAP.topic, configs={"blob.linger.ms": "250"})
        await node.log.create_topic(CHEAPER.topic, configs={"blob.linger.ms": "1000"})
        yield node


async def is_in_journal(node, data):
    return any(data in entry for entry in await node.order.read(Slot(0), 10_000))


@on_virtual_time
async def test_b8_topics_share_one_blob_that_begins_when_its_first_batch_is_due():
    async with lingering_node() as node:
        start_s = now_s()
        patient = node.send(RECORD, CHEAPER)
        await asyncio.sleep(0.1)
        sent = [patient, node.send(RECORD, CHEAP), node.send(LARGE, CHEAP)]
        assert [await results for results in sent] == [[Placed(0)], [Placed(0)], [Placed(1)]]
        assert now_s() - start_s == pytest.approx(0.1 + LINGER_S + PUT_S, abs=0.01)
        assert node.blobs.put_sizes == [2 * len(RECORD) + len(LARGE)]
        assert await read_all(node.log, CHEAP) == [RECORD, LARGE]
        await node.send(SMALL)
        assert await is_in_journal(node, SMALL)
        assert not await is_in_journal(node, RECORD)


@on_virtual_time
async def test_b8_other_topics_neither_wait_nor_share_a_blob():
    async with lingering_node() as node, asyncio.TaskGroup() as tasks:
        cheap = tasks.create_task(latencies_s(node, RECORD, 0.005, 400, CHEAP))
        small = tasks.create_task(latencies_s(node, SMALL, 0.019, 100, TopicPartition("t", 1)))
        assert max(await latencies_s(node, LARGE, 0.2, 10)) < 1.1 * PUT_S
        assert max(await small) < PUT_S / 10
        assert max(await cheap) < LINGER_S + 1.1 * PUT_S
        assert node.blobs.put_sizes.count(len(LARGE)) == 10
        assert len(node.blobs.put_sizes) == 10 + 2 / LINGER_S


@on_virtual_time
async def test_lagging_reader_gets_the_batches_of_its_partition_with_one_read_per_blob():
    async with lingering_node(fresh_blob_bytes=0) as node:
        records = [b"record %d" % number for number in range(50)]
        for results in [node.send(data, name) for data in records for name in (CHEAP, CHEAPER)]:
            await results
        assert await read_all(node.log, CHEAP) == await read_all(node.log, CHEAPER) == records
        assert node.blobs.get_count == 2


@on_virtual_time
async def test_request_for_both_kinds_of_topic_is_split():
    async with lingering_node() as node:
        batches = [NewBatch(CHEAP, RECORD), NewBatch(FIRST, SMALL)]
        results = node.log.append_soon(batches, senders=[Sender()] * 2)
        await asyncio.sleep(0.01)
        assert await read_all(node.log, FIRST) == [SMALL]
        assert await results == [Placed(0), Placed(0)]
        assert node.blobs.put_sizes == [len(RECORD)]


@on_virtual_time
async def test_b8_atomic_append_to_both_kinds_of_topic_lingers_as_a_whole():
    async with lingering_node() as node:
        slot = node.log.state.next_slot
        assert await node.log.append_all([NewBatch(CHEAP, RECORD), NewBatch(FIRST, SMALL)]) == [
            0,
            0,
        ]
        assert node.blobs.put_sizes == [len(RECORD + SMALL)]
        assert node.log.state.next_slot == slot + 2, "a reservation, and one submission"


@on_virtual_time
async def test_b8_batch_fails_if_its_upload_does():
    async with lingering_node() as node:
        node.blobs.is_refusing = True
        for _ in range(2):
            with pytest.raises(Unavailable, match="could not be stored"):
                await node.send(RECORD, CHEAP)
        assert not await is_in_journal(node, RECORD)


@pytest.mark.parametrize(
    ("settings", "size_bytes"),
    [({"submission_blob_bytes_max": MIB}, MIB // 10), ({"submission_operations_max": 10}, 1)],
    ids=["bytes", "batches"],
)
@on_virtual_time
async def test_full_blob_begins_at_once(settings, size_bytes):
    async with lingering_node(**settings) as node:
        first, *_, last = [node.send(bytes(size_bytes), CHEAPER) for _ in range(11)]
        await asyncio.sleep(1.5 * PUT_S)
        assert (first.done(), last.done()) == (True, False)
        await last


@on_virtual_time
async def test_thousands_of_small_batches_share_one_blob():
    async with lingering_node() as node:
        await node.log.append_soon([NewBatch(CHEAP, RECORD)] * 1000, senders=[None] * 1000)
        for results in [node.send(RECORD, CHEAP) for _ in range(3000)]:
            await results
        assert node.blobs.put_sizes == [1000 * len(RECORD), 3000 * len(RECORD)]


@on_virtual_time
async def test_request_lingers_for_at_most_a_quarter_of_its_timeout():
    async with lingering_node() as node:
        assert await node.latency_s(RECORD, CHEAPER, timeout_s=1) < 0.25 + 1.1 * PUT_S


@on_virtual_time
async def test_default_applies_unless_a_topic_overrides_it():
    async with cluster_node() as node:
        node.log.set_topic_defaults({"blob.linger.ms": "250"})
        assert await node.latency_s(RECORD) > LINGER_S
        await node.log.alter_topic(FIRST.topic, {"blob.linger.ms": "0"})
        assert await node.latency_s(SMALL) < PUT_S / 10


@on_virtual_time
async def test_b6_order_is_kept_when_the_config_changes():
    async with lingering_node() as node:
        sent = []
        for linger_ms in ("1000", "0", "1000", "0"):
            await node.log.alter_topic(CHEAP.topic, {"blob.linger.ms": linger_ms})
            sent += [node.send(data, CHEAP) for data in (SMALL, LARGE)]
        assert [await results for results in sent] == [[Placed(n)] for n in range(8)]


@on_virtual_time
async def test_resend_takes_over_a_lingering_upload():
    async with lingering_node(hedges_uploads=False) as node:
        node.blobs.latency_s = 3
        first = node.send(RECORD, CHEAP, stamp=ProducerStamp(7, 0, 0))
        await asyncio.sleep(2)
        first.cancel()
        assert await node.send(RECORD, CHEAP, stamp=ProducerStamp(7, 0, 0)) == [Placed(0)]
        assert len(node.blobs.put_sizes) == 1


@on_virtual_time
async def test_stalled_producers_do_not_exceed_the_rate_of_puts():
    async with lingering_node() as node:
        for producer_id in range(200):
            batch, sender = NewBatch(CHEAP, RECORD, 1, ProducerStamp(producer_id, 0, 0)), Sender()
            node.log.append_soon([batch], senders=[sender])
            submitter_of(node.log).note_stall(sender)
            await asyncio.sleep(0.005)
        assert 20 <= len(node.blobs.put_sizes) <= 41
