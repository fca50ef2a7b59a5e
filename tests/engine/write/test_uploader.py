"""Uploads run concurrently, and a slow one delays only the requests that are ordered after it.

All times are virtual.
"""

import asyncio
import math
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from random import Random
from statistics import median

import pytest

from tests.support.engine.distant_blobs import DistantBlobs
from tests.support.engine.single_node import WatchedOrder, make_log, read_all, running
from tests.support.virtual_time import on_virtual_time
from tidings.core.blob_numbers import number_of
from tidings.core.entry import Append, DoomBlobs, Inline, ProducerStamp
from tidings.core.pages import IN_SEGMENTS
from tidings.core.results import Placed, Reason, Refused
from tidings.deployment.shared import ENGINE
from tidings.engine.log import Log, NewBatch
from tidings.engine.settings import KIB, MIB
from tidings.engine.write.refused_batches import HELD_BACK
from tidings.engine.write.request import Sender
from tidings.engine.write.uploader import SPARE_S
from tidings.errors import Unavailable
from tidings.stores.memory import MemoryOrderStore
from tidings.types import TopicPartition

PUT_S = 0.1
HUNG = b"hung".ljust(20 * KIB)
LARGE = bytes(20 * KIB)
SMALL = b"small"
FIRST, SECOND = TopicPartition("t", 0), TopicPartition("t", 1)


def now_s():
    return asyncio.get_running_loop().time()


@dataclass
class Node:
    log: Log
    order: WatchedOrder
    blobs: DistantBlobs
    senders: dict = field(default_factory=lambda: defaultdict(Sender))

    def send(self, data, name=FIRST, *, sender=None, stamp=None, timeout_s=math.inf):
        batch = NewBatch(name, data, 1, stamp)
        return self.log.append_soon([batch], senders=[self.senders[sender]], timeout_s=timeout_s)

    def close(self, sender):
        self.senders[sender].has_left = True
        self.log.note_departure()

    async def latency_s(self, data, name=FIRST, **options):
        start_s = now_s()
        (result,) = await self.send(data, name, **options)
        assert isinstance(result, Placed)
        return now_s() - start_s

    async def hang(self, **options):
        """Start an upload that hangs until `recover` is called."""
        self.blobs.hangs = lambda data: data.startswith(b"hung")
        results = self.send(HUNG, **options)
        await asyncio.sleep(PUT_S)
        return results

    def recover(self):
        self.blobs.hangs = lambda _: False


@asynccontextmanager
async def cluster_node(bytes_per_s=math.inf, **settings) -> AsyncIterator[Node]:
    order = WatchedOrder(MemoryOrderStore(inline_bytes_max=16 * KIB))
    blobs = DistantBlobs(PUT_S, bytes_per_s)
    log = make_log(order, blobs, settings=replace(ENGINE, **settings), page_format=IN_SEGMENTS)
    async with running(log):
        await log.create_topic("t", 2)
        yield Node(log, order, blobs)


async def latencies_s(node, data, interval_s, count, name=FIRST):
    async with asyncio.TaskGroup() as tasks:
        sent = []
        for _ in range(count):
            sent.append(tasks.create_task(node.latency_s(data, name)))
            await asyncio.sleep(interval_s)
    return [task.result() for task in sent]


@on_virtual_time
async def test_large_records_wait_for_one_put_and_small_records_for_none():
    async with cluster_node() as node, asyncio.TaskGroup() as tasks:
        small = tasks.create_task(latencies_s(node, SMALL, 0.019, 100, SECOND))
        large = await latencies_s(node, LARGE, 0.02, 100)
        assert median(large) < 1.2 * PUT_S
        assert max(await small) <= ENGINE.linger_s * 1.01


@on_virtual_time
async def test_put_rate_is_bounded():
    async with cluster_node() as node:
        await latencies_s(node, LARGE, 0.002, 500)
        assert len(node.blobs.put_sizes) <= 1 / ENGINE.upload_interval_s + 1


@on_virtual_time
async def test_bulk_uploads_run_in_parallel_within_the_byte_limit():
    data = bytes(MIB)
    async with cluster_node(uploading_bytes_max=16 * MIB) as node:
        for results in [node.send(data) for _ in range(60)]:
            await results
        assert now_s() < 8 * PUT_S
        assert max(node.blobs.put_sizes) <= ENGINE.submission_blob_bytes_max
        assert 8 * MIB < node.blobs.in_flight_bytes_max <= 24 * MIB


@on_virtual_time
async def test_hung_puts_cause_only_a_short_delay_and_only_for_large_records():
    rng = Random(1)
    async with cluster_node() as node, asyncio.TaskGroup() as tasks:
        node.blobs.hangs = lambda _: rng.random() < 0.03
        small = tasks.create_task(latencies_s(node, SMALL, 0.05, 200, SECOND))
        assert 3 * PUT_S < max(await latencies_s(node, LARGE, 0.025, 400)) < 1.5
        assert max(await small) < PUT_S / 10


@on_virtual_time
async def test_unrelated_requests_overtake_a_hung_upload():
    async with cluster_node() as node:
        hung = await node.hang(sender="a")
        assert await node.latency_s(SMALL, stamp=ProducerStamp(7, 0, 0)) < PUT_S / 10
        assert await node.latency_s(LARGE, stamp=ProducerStamp(8, 0, 0)) < 1.2 * PUT_S
        assert await node.latency_s(LARGE, SECOND, sender="a") < 1.2 * PUT_S
        await node.log.allocate_producer_id()
        await node.log.commit_offsets("group", {FIRST: 1})
        assert not hung.done()
        node.recover()
        assert await hung == [Placed(2)]


@pytest.mark.guarantee(name="batch-order")
@pytest.mark.parametrize("data", [SMALL, LARGE], ids=["small", "large"])
@pytest.mark.parametrize("is_idempotent", [False, True])
@on_virtual_time
async def test_b6_batch_waits_for_the_earlier_upload_of_its_producer(data, is_idempotent):
    first = {"sender": "a", "stamp": ProducerStamp(7, 0, 0) if is_idempotent else None}
    second = {"sender": "b", "stamp": ProducerStamp(7, 0, 1) if is_idempotent else None}
    async with cluster_node() as node:
        _ = await node.hang(**first)
        later = node.send(data, **second)
        await asyncio.sleep(1)
        assert len(node.blobs.names()) == (data == LARGE)
        node.recover()
        assert await later == [Placed(1)]
        assert await read_all(node.log, FIRST) == [HUNG, data]


@pytest.mark.parametrize("blocked", [SMALL, LARGE], ids=["small", "large"])
@pytest.mark.parametrize("free", [SMALL, LARGE], ids=["small", "large"])
@pytest.mark.parametrize("delay_s", [0, 1], ids=["at once", "when overdue"])
@on_virtual_time
async def test_b6_request_for_two_partitions_passes_no_delay_on(blocked, free, delay_s):
    async with cluster_node() as node:
        _ = await node.hang()
        await asyncio.sleep(delay_s)
        batches = [NewBatch(FIRST, blocked), NewBatch(SECOND, free)]
        wide = node.log.append_soon(batches, senders=[Sender()] * 2)
        assert await node.latency_s(b"next", SECOND) < (3 if free == LARGE else 0.1) * PUT_S
        later = node.send(b"next")
        await asyncio.sleep(1)
        node.recover()
        assert [await wide, await later] == [[Placed(1), Placed(0)], [Placed(2)]]
        assert await read_all(node.log, FIRST) == [HUNG, blocked, b"next"]
        assert await read_all(node.log, SECOND) == [free, b"next"]


@on_virtual_time
async def test_steady_load_behind_a_hung_upload_delays_no_other_partition():
    async with cluster_node() as node, asyncio.TaskGroup() as tasks:
        _ = await node.hang()
        behind = tasks.create_task(latencies_s(node, LARGE, 0.02, 200))
        assert max(await latencies_s(node, LARGE, 0.02, 200, SECOND)) < 4 * PUT_S
        node.recover()
        await behind
        assert await read_all(node.log, FIRST) == [HUNG, *[LARGE] * 200]


@on_virtual_time
async def test_small_batch_is_stored_although_the_upload_of_its_request_fails():
    async with cluster_node() as node:
        node.blobs.is_refusing = True
        progress = []
        large, small = await node.log.append_soon(
            [NewBatch(FIRST, LARGE), NewBatch(SECOND, SMALL)],
            senders=[Sender()] * 2,
            on_progress=lambda outcomes: progress.append([*outcomes]),
        )
        assert isinstance(large, Unavailable)
        assert progress == [[None, small]] == [[None, Placed(0)]]


@on_virtual_time
async def test_r5_upload_is_discarded_if_an_earlier_upload_of_its_producer_fails():
    async with cluster_node() as node:
        first = await node.hang(stamp=ProducerStamp(7, 0, 0))
        second = node.send(LARGE, stamp=ProducerStamp(7, 0, 1))
        await asyncio.sleep(1)
        assert len(node.blobs.names()) == 1
        with pytest.raises(Unavailable, match="no upload"):
            await first
        assert await second == [HELD_BACK]
        await asyncio.sleep(PUT_S)
        assert node.blobs.names() == []


@on_virtual_time
async def test_doomed_upload_is_repeated_without_reordering():
    async with cluster_node() as node:
        first = await node.hang()
        second = node.send(LARGE)
        await asyncio.sleep(1)
        third = node.send(SMALL)
        (doomed,) = node.blobs.names()
        await node.log._submitter.submit([DoomBlobs([number_of(doomed)])])
        node.recover()
        assert [await first, await second, await third] == [[Placed(n)] for n in range(3)]
        assert len(node.blobs.names()) == 2
        assert doomed not in node.blobs.names()


@on_virtual_time
async def test_slow_deletion_of_an_unused_blob_delays_no_upload():
    async with cluster_node(uploads_max=1) as node:
        may_delete = node.blobs.hold("delete")
        may_delete.clear()
        cancelled = node.send(LARGE)
        await asyncio.sleep(PUT_S / 2)
        cancelled.cancel()
        async with asyncio.timeout(10 * PUT_S):
            await node.send(LARGE + b"another")
        await asyncio.sleep(SPARE_S)
        async with asyncio.timeout(10 * PUT_S):
            await node.send(LARGE)
        assert len(node.blobs.names()) == 3
        may_delete.set()
        await asyncio.sleep(PUT_S)
        assert len(node.blobs.names()) == 2


@on_virtual_time
async def test_cancelling_one_request_does_not_repeat_a_shared_upload():
    async with cluster_node() as node:
        cancelled, other = node.send(HUNG), node.send(LARGE)
        await asyncio.sleep(PUT_S / 2)
        cancelled.cancel()
        await other
        assert await read_all(node.log, FIRST) == [LARGE]
        assert node.blobs.put_sizes == [len(HUNG + LARGE)]


@on_virtual_time
async def test_hung_spill_does_not_delay_small_requests():
    async with cluster_node() as node:
        node.blobs.hangs = lambda _: True
        bulk = [node.send(bytes(16 * KIB)) for _ in range(20)]
        assert await node.latency_s(SMALL, SECOND) < PUT_S / 10
        await asyncio.sleep(PUT_S)
        assert node.blobs.put_sizes == [20 * 16 * KIB]
        # After the upload times out, its batches are stored inline instead.
        assert [await results for results in bulk] == [[Placed(n)] for n in range(20)]


@on_virtual_time
async def test_spilling_resumes_after_an_outage():
    async def spill():
        for results in [node.send(bytes(16 * KIB)) for _ in range(20)]:
            await results

    async with cluster_node() as node:
        node.blobs.is_refusing = True
        await spill()
        node.blobs.is_refusing = False
        await spill()
        assert node.blobs.names() == []
        await asyncio.sleep(60)
        await spill()
        assert len(node.blobs.names()) == 1


@on_virtual_time
async def test_upload_backlog_does_not_block_small_requests():
    async with cluster_node(bytes_per_s=MIB, queued_bytes_max=2 * MIB) as node:
        with pytest.raises(Unavailable, match="too many"):
            _ = [node.send(bytes(MIB - KIB)) for _ in range(3)]
        assert await node.latency_s(bytes(10 * KIB), SECOND) < PUT_S


@pytest.mark.extended
@pytest.mark.parametrize("is_idempotent", [False, True])
@pytest.mark.parametrize("was_fast", [False, True])
@on_virtual_time
async def test_retries_waste_little_bandwidth_on_a_slow_link(is_idempotent, was_fast):
    """150 producers overflow the queue, and each resends its batch after a 30 s timeout."""
    data = bytes(900_000)
    acknowledged = []

    async def produce(producer_id):
        stamp = ProducerStamp(producer_id, 0, 0) if is_idempotent else None
        while producer_id not in acknowledged:
            with suppress(Unavailable, TimeoutError):
                results = node.send(data, sender=producer_id, stamp=stamp, timeout_s=30)
                async with asyncio.timeout(30):
                    await results
                acknowledged.append(producer_id)
            await asyncio.sleep(1)

    async with cluster_node() as node:
        for _ in range(3 * was_fast):
            await latencies_s(node, data, 0, 10, SECOND)
        node.blobs.bytes_per_s, node.blobs.sent_bytes = 1e6, 0
        start_s = now_s()
        async with asyncio.TaskGroup() as tasks:
            for producer_id in range(150):
                tasks.create_task(produce(producer_id))
        assert 150 * len(data) / node.blobs.sent_bytes > 0.9
        assert now_s() - start_s < 200
        assert node.log.state.end_offset(FIRST) == 150


@on_virtual_time
async def test_batch_after_a_refused_one_is_not_uploaded():
    async with cluster_node() as node:
        await node.send(SMALL, stamp=ProducerStamp(7, 0, 0))
        node.log.note_refused("t", 0, ProducerStamp(7, 0, 1))
        assert await node.send(LARGE, stamp=ProducerStamp(7, 0, 2)) == [HELD_BACK]
        assert node.blobs.put_sizes == []


@on_virtual_time
async def test_duplicate_batch_gets_its_original_offset_without_an_upload():
    async with cluster_node() as node:
        await node.send(SMALL)
        assert await node.send(LARGE, stamp=ProducerStamp(7, 0, 0)) == [Placed(1)]
        assert await node.send(LARGE, stamp=ProducerStamp(7, 0, 0)) == [Placed(1, duplicate=True)]
        assert len(node.blobs.put_sizes) == 1


@on_virtual_time
async def test_batch_for_a_deleted_topic_is_no_duplicate_in_its_successor():
    async with cluster_node() as node:
        stamp, old_id = ProducerStamp(7, 0, 0), node.log.state.topics["t"].topic_id
        await node.log.delete_topic("t")
        await node.log.create_topic("t", 2)
        assert await node.send(SMALL, stamp=stamp) == [Placed(0)]
        late = Append(FIRST, 1, Inline(LARGE), stamp, topic_id=old_id)
        assert await node.log.append_soon([late]) == [Refused(Reason.UNKNOWN_TOPIC_OR_PARTITION)]


@on_virtual_time
async def test_pending_uploads_are_limited_and_expired_requests_are_not_uploaded():
    async with cluster_node(uploads_max=1) as node:
        hung = await node.hang()
        expiring = node.send(LARGE, SECOND, timeout_s=1)
        await asyncio.sleep(1)
        node.recover()
        await hung
        with pytest.raises(Unavailable, match="too slow"):
            await expiring
        assert len(node.blobs.names()) == 1


@on_virtual_time
async def test_requests_share_uploads_while_the_order_store_is_slow() -> None:
    append_s = 1.5
    async with cluster_node() as node, asyncio.TaskGroup() as tasks:
        node.order.delay("append", append_s)
        node.blobs.latency_s = 2 * append_s
        await node.latency_s(LARGE)
        latencies = []
        for _ in range(200):
            latencies.append(tasks.create_task(node.latency_s(LARGE)))
            await asyncio.sleep(0.1)
    assert max(task.result() for task in latencies) < 10 * append_s
