"""Share groups on a full disk, and on a store that fails."""

import asyncio
from functools import partial

import pytest
from kio.schema.errors import ErrorCode

from tests.kafka.groups.test_dead_letters import SWEEP_S, lettered
from tests.kafka.groups.test_queues import RETENTION_ROUND_S, create_queue, worker
from tests.kafka.groups.test_sharing import ACCEPT, REJECT, RELEASE, A, append, heartbeat
from tests.support.kafka.single_broker import working_broker
from tests.support.stores.scripted import ScriptedOrder
from tests.support.virtual_time import on_virtual_time
from tidings.deployment.standalone import Stores
from tidings.errors import Indeterminate, Unavailable
from tidings.inputs.queues import BACKOFF
from tidings.stores.memory import MemoryBlobStore

DISK_BYTES = 100_000_000
RESERVE_BYTES = DISK_BYTES // 4


def with_jobs(test):
    """Run a test with a queue of three jobs, and the scripted order store."""

    @on_virtual_time
    async def main():
        order = ScriptedOrder(disk_bytes=DISK_BYTES)
        async with working_broker(Stores(order, MemoryBlobStore(), "cluster")) as broker:
            await create_queue(broker, {"retention.ms": "1"}, {BACKOFF: "0"})
            await append(broker, b"0", b"1", b"2")
            await test(broker, order)

    main.__name__ = test.__name__
    return main


async def leave_free(order, size_bytes):
    order.free_bytes = size_bytes
    await asyncio.sleep(2)


@with_jobs
async def test_backlog_that_has_filled_the_disk_drains_within_the_reserve(broker, order):
    await leave_free(order, RESERVE_BYTES // 4)
    with pytest.raises(Unavailable):
        await append(broker, b"refused")
    assert (await heartbeat(broker, group_id="a")).error_code is ErrorCode.none
    member = worker(broker)
    assert await member.acquire() == [(0, 0, 1)]
    assert await member.acquire((0, 0, RELEASE)) == [(0, 0, 2)]
    for offset in range(3):
        assert await member.acknowledge((offset, offset, ACCEPT)) is ErrorCode.none
        await member.acquire()
    await asyncio.sleep(RETENTION_ROUND_S)
    assert broker.log.state.log_start_offset(A) == 3


@with_jobs
async def test_letter_uses_half_of_the_reserve_and_holds_up_no_job(broker, order):
    member = worker(broker)
    await leave_free(order, RESERVE_BYTES // 4)
    await member.acquire()
    assert await member.acquire((0, 0, REJECT)) == [(1, 1, 1)]
    assert await lettered(broker) == []
    assert await member.acquire((1, 1, ACCEPT)) == [(2, 2, 1)]
    await leave_free(order, RESERVE_BYTES * 3 // 4)
    await asyncio.sleep(SWEEP_S)
    assert await lettered(broker) == [0]


@with_jobs
async def test_nothing_is_delivered_beyond_the_reserve(broker, order):
    member = worker(broker)
    await leave_free(order, RESERVE_BYTES // 10)
    assert await member.acquire(max_wait=5000) == []
    await leave_free(order, DISK_BYTES)
    assert await member.acquire() == [(0, 0, 1)]


@with_jobs
async def test_h7_failed_save_stops_deliveries_and_repeats_no_job(broker, order):
    first, second, third = (worker(broker, name) for name in "123")
    assert await first.acquire() + await second.acquire() == [(0, 0, 1), (1, 1, 1)]
    order.is_full = True
    assert await first.acknowledge((0, 0, ACCEPT)) is ErrorCode.kafka_storage_error
    assert await third.acquire(max_wait=5000) == []
    order.is_full = False
    assert await third.acquire(max_wait=20_000) == [(2, 2, 1)]
    assert await second.acquire((1, 1, RELEASE)) == [(1, 1, 2)]


@with_jobs
async def test_redelivery_that_cannot_be_stored_costs_no_attempt(broker, order):
    member = worker(broker)
    await member.acquire()
    await member.acknowledge((0, 0, RELEASE))
    order.is_full = True
    assert await member.acquire() == []
    order.is_full = False
    assert await member.acquire(max_wait=20_000) == [(0, 0, 2)]


@with_jobs
async def test_first_delivery_writes_nothing_before_its_response(broker, order):
    member = worker(broker)
    await member.acquire()
    count = order.count("append")
    assert await member.acquire((0, 0, ACCEPT)) == [(1, 1, 1)]
    assert order.count("append") == count + 1


@with_jobs
async def test_save_that_takes_effect_after_its_timeout_ends_no_lock(broker, order):
    del order
    first, second, log, late = worker(broker, "1"), worker(broker, "2"), broker.log, []
    await first.acquire()
    await second.acquire()

    async def time_out(*arguments, **options):
        del log.save_documents
        late.append(partial(log.save_documents, *arguments, **options))
        raise Indeterminate("no response")

    log.save_documents = time_out
    assert await first.acknowledge((0, 0, ACCEPT)) is ErrorCode.kafka_storage_error
    await late[0]()
    assert await second.acknowledge((1, 1, ACCEPT)) is ErrorCode.none
    assert await first.acquire() == [(2, 2, 1)]
