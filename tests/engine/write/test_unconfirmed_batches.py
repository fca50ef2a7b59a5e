"""A batch that was stored after its timeout is recognized, however many have followed it (R7)."""

import pytest

from tests.support.engine.single_node import A, WatchedOrder, make_log, read_all, running
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import ProducerStamp
from tidings.core.producers import REMEMBERED_BATCHES
from tidings.core.results import Placed, Reason, Refused
from tidings.engine.log import NewBatch
from tidings.errors import Indeterminate
from tidings.stores.memory import MemoryBlobStore

GAP = Refused(Reason.OUT_OF_ORDER_SEQUENCE)


def send(log, sequence, sender="new", record_count=1):
    topic_id = log.state.topics[A.topic].topic_id
    stamp = ProducerStamp(7, 0, sequence)
    batch = NewBatch(A, b"%d" % sequence, record_count, stamp, topic_id=topic_id)
    return log.append_soon([batch], senders=[sender])


async def send_later_batches(log):
    for sequence in range(1, REMEMBERED_BATCHES + 1):
        await send(log, sequence)


def time_out(_log, results):
    results.set_exception(Indeterminate("timeout"))
    results.exception()


def disconnect(log, _results):
    log.successors.note_closed("old", lambda: True)


@pytest.mark.parametrize("lose_response", [time_out, disconnect])
@on_virtual_time
async def test_r7_resend_of_an_unacknowledged_batch_gets_its_offset(lose_response):
    log = make_log(WatchedOrder(), MemoryBlobStore())
    async with running(log):
        await log.create_topic(A.topic)
        lose_response(log, send(log, 0, "old"))
        await send_later_batches(log)
        assert await send(log, 0) == [Placed(0, duplicate=True)]
        assert await send(log, 0, record_count=2) == [GAP]
        assert len(await read_all(log, A)) == 1 + REMEMBERED_BATCHES


@on_virtual_time
async def test_offsets_are_forgotten_when_a_checkpoint_replaces_the_state():
    log = make_log(WatchedOrder(), MemoryBlobStore())
    async with running(log):
        await log.create_topic(A.topic)
        time_out(log, send(log, 0, "old"))
        await send_later_batches(log)
        for observe in log.journal.jump_observers:
            observe()
        assert await send(log, 0) == [GAP]


@on_virtual_time
async def test_old_batch_that_was_acknowledged_is_out_of_order_as_in_kafka():
    log = make_log(WatchedOrder(), MemoryBlobStore())
    async with running(log):
        await log.create_topic(A.topic)
        await send(log, 0)
        await send_later_batches(log)
        assert await send(log, 0) == [GAP]


@on_virtual_time
async def test_batch_of_a_deleted_topic_is_not_acknowledged_in_its_successor():
    log = make_log(WatchedOrder(), MemoryBlobStore())
    async with running(log):
        await log.create_topic(A.topic)
        time_out(log, send(log, 0))
        await send(log, 1)
        await log.delete_topic(A.topic)
        await log.create_topic(A.topic)
        await send_later_batches(log)
        assert await send(log, 0) == [GAP]
