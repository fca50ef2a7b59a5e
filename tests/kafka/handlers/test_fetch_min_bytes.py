"""Whether a Fetch waits depends on the bytes in the log, not on those that fit its response."""

import asyncio

import pytest

from tests.kafka.handlers.test_transactions import TransactionalProducer
from tests.support.batch_builders import SampleRecord, batch_of
from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.engine.settings import Settings
from tidings.kafka.state.fetch_sessions import PARTITIONS_MIN
from tidings.types import TopicPartition

BATCH = batch_of([SampleRecord(value=bytes(930))])
SIZE = len(BATCH)
WAIT_S = 10
LARGE = 2**24


async def fill(broker, counts, **configs):
    await broker.log.create_topic("a", PARTITIONS_MIN, configs=configs)
    for partition, count in enumerate(counts):
        for _ in range(count):
            await broker.log.append(TopicPartition("a", partition), BATCH)


async def waited_s(broker, *, partition_max_bytes=LARGE, offset=0, has_session=False, **fields):
    """Fetch from all partitions, and return how long the response with records took."""
    partitions = [
        {
            "partition": index,
            "fetch_offset": 0 if index else offset,
            "partition_max_bytes": partition_max_bytes,
        }
        for index in range(PARTITIONS_MIN)
    ]
    values = {"topics": [{"topic": "a", "partitions": partitions}], "max_bytes": LARGE, **fields}
    if has_session:
        opened = await call(broker, "fetch", 12, **values, max_wait=0, session_epoch=0)
        assert opened.session_id
        values |= {"session_id": opened.session_id, "session_epoch": 1}
    loop = asyncio.get_running_loop()
    start_s = loop.time()
    response = await call(broker, "fetch", 12, **values, max_wait=1000 * WAIT_S)
    assert any(partition.records for partition in response.responses[0].partitions)
    return round(loop.time() - start_s)


@pytest.mark.parametrize("has_session", [False, True])
@pytest.mark.parametrize(
    ("counts", "fields", "expected_s"),
    [
        ([9], {"min_bytes": 9 * SIZE}, 0),
        ([9], {"min_bytes": 9 * SIZE + 1}, WAIT_S),
        ([9], {"min_bytes": 5 * SIZE + 1, "offset": 4}, WAIT_S),
        ([9], {"min_bytes": 4500, "partition_max_bytes": 4500}, 0),
        ([9], {"min_bytes": 4501, "partition_max_bytes": 4500}, WAIT_S),
        ([9, 9], {"min_bytes": 9000, "partition_max_bytes": 4500}, 0),
        ([9, 1], {"min_bytes": 9000, "partition_max_bytes": 4500}, WAIT_S),
        ([9], {"min_bytes": 4500, "max_bytes": 4500}, 0),
        ([9], {"min_bytes": LARGE, "max_bytes": 4500}, 0),
        ([9], {"min_bytes": SIZE, "partition_max_bytes": 1}, 0),
    ],
)
@on_virtual_time
async def test_fetch_waits_only_while_too_few_bytes_are_available(
    counts, fields, expected_s, has_session
):
    async with single_broker() as broker:
        await fill(broker, counts)
        assert await waited_s(broker, has_session=has_session, **fields) == expected_s


@on_virtual_time
async def test_fetch_does_not_wait_with_more_batches_than_it_can_return():
    async with single_broker(log_settings=Settings(fetch_batches_max=8)) as broker:
        await fill(broker, [9])
        assert await waited_s(broker, min_bytes=LARGE) == 0
        assert await waited_s(broker, min_bytes=LARGE, offset=1) == WAIT_S


@on_virtual_time
async def test_consumer_that_is_a_segment_behind_does_not_wait():
    async with single_broker() as broker:
        count = 2**20 // SIZE + 1
        await fill(broker, [count], **{"segment.bytes": str(2**20)})
        limits = {"min_bytes": LARGE, "partition_max_bytes": 4500}
        assert await waited_s(broker, **limits) == 0
        assert await waited_s(broker, **limits, offset=count - 10) == WAIT_S


@pytest.mark.parametrize("has_session", [False, True])
@on_virtual_time
async def test_open_transaction_counts_for_read_committed_once_it_ends(has_session):
    async with single_broker() as broker, asyncio.TaskGroup() as tasks:
        await fill(broker, [1])
        producer = TransactionalProducer(broker)
        await producer.init()
        for _ in range(9):
            await producer.produce(bytes(930))
        limits = {"min_bytes": 4500, "partition_max_bytes": 4500, "has_session": has_session}
        assert await waited_s(broker, **limits) == 0
        asyncio.get_running_loop().call_later(3, lambda: tasks.create_task(producer.end()))
        assert await waited_s(broker, **limits, isolation_level=1) == 3


@on_virtual_time
async def test_waiting_fetch_ends_when_its_topic_is_deleted():
    async with single_broker() as broker, asyncio.TaskGroup() as tasks:
        await fill(broker, [1])
        partitions = [{"partition": 0, "fetch_offset": 0, "partition_max_bytes": LARGE}]
        fields = {"topics": [{"topic": "a", "partitions": partitions}], "min_bytes": LARGE}
        fetching = tasks.create_task(call(broker, "fetch", 12, max_wait=60_000, **fields))
        await asyncio.sleep(1)
        await broker.log.delete_topic("a")
        await asyncio.sleep(1)
        assert fetching.result().responses[0].partitions[0].error_code
