"""Invariant R5 in the Produce handlers: a rejected batch is not overtaken by its successor."""

import uuid

import pytest
from kio.schema.errors import ErrorCode

from tests.support.batch_builders import SampleRecord, batch_of, with_changed_byte
from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.kafka.handlers.produce import PARTITIONS_ON_LOOP_MAX

HELD_BACK = ErrorCode.not_leader_or_follower


def batch(sequence, value=b"x"):
    return batch_of([SampleRecord(value=value)], producer=(7, 0, sequence))


async def produce(broker, records, *, version=9, topic_id=None, other_partitions=0):
    """Produce to partition 0 of topic `a`; return its error code."""
    partitions = [{"index": 0, "records": records}]
    partitions += [{"index": 1, "records": batch_of()}] * other_partitions
    topic = {"name": "a", "topic_id": topic_id, "partition_data": partitions}
    response = await call(broker, "produce", version, acks=-1, timeout=5000, topic_data=[topic])
    return response.responses[0].partition_responses[0].error_code


@pytest.mark.parametrize("other_partitions", [0, 1, PARTITIONS_ON_LOOP_MAX])
@pytest.mark.parametrize("version", [3, 9])
@on_virtual_time
async def test_r5_batch_is_held_back_after_unknown_topic_error(version, other_partitions):
    options = {"version": version, "other_partitions": other_partitions}
    async with single_broker() as broker:
        assert await produce(broker, batch(0), **options) == ErrorCode.unknown_topic_or_partition
        await broker.log.create_topic("a", 2)
        codes = [await produce(broker, batch(sequence), **options) for sequence in (1, 2, 0, 1)]
        assert codes == [HELD_BACK, HELD_BACK, ErrorCode.none, ErrorCode.none]


@on_virtual_time
async def test_r5_batch_is_held_back_after_unknown_topic_id_error():
    async with single_broker() as first, single_broker() as second:
        # Both brokers have the same seed, so their first topics get the same id.
        await first.log.create_topic("a")
        options = {"version": 13, "topic_id": uuid.UUID(bytes=first.log.state.topics["a"].topic_id)}
        assert await produce(second, batch(0), **options) == ErrorCode.unknown_topic_id
        await second.log.create_topic("a")
        codes = [await produce(second, batch(sequence), **options) for sequence in (1, 0, 1)]
        assert codes == [HELD_BACK, ErrorCode.none, ErrorCode.none]


@on_virtual_time
async def test_r5_producer_may_skip_a_batch_of_a_deleted_topic():
    """In this case, librdkafka continues with the next sequence number in the same epoch."""
    async with single_broker() as broker:
        assert await produce(broker, batch(40)) == ErrorCode.unknown_topic_or_partition
        await broker.log.create_topic("a")
        assert [await produce(broker, batch(41)) for _ in range(2)] == [HELD_BACK, ErrorCode.none]


@pytest.mark.guarantee(name="refused-batches")
@pytest.mark.parametrize(
    ("records", "code"),
    [
        (batch(0, bytes(2000)), ErrorCode.message_too_large),
        (with_changed_byte(batch(0), -1), ErrorCode.corrupt_message),
    ],
    ids=["too large", "corrupt"],
)
@pytest.mark.parametrize("resent", [(0, 1), (1, 2)], ids=["repaired", "dropped"])
@on_virtual_time
async def test_r5_producer_may_resend_or_skip_a_rejected_first_batch(records, code, resent):
    async with single_broker() as broker:
        await broker.log.create_topic("a", configs={"max.message.bytes": "1000"})
        assert await produce(broker, records) == code
        assert await produce(broker, batch(1)) == HELD_BACK
        for sequence in resent:
            assert await produce(broker, batch(sequence)) == ErrorCode.none
