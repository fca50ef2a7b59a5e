"""Topic names that Kafka reserves for its coordinators."""

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import PEER, call, request_frame
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.kafka.server.produce_rounds import ProduceRounds
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.types import Offset, TopicPartition

INTERNAL = ["__consumer_offsets", "__transaction_state", "__share_group_state"]

BATCH = encode_batch([RecordFields(0, b"key", b"value", [])], Compression.NONE)


async def metadata_of(broker, name, *, creates):
    topics = [{"name": name}]
    response = await call(broker, "metadata", 9, topics=topics, allow_auto_topic_creation=creates)
    return response.topics[0]


async def create(broker, name):
    topic = {"name": name, "num_partitions": 1, "replication_factor": 1}
    response = await call(broker, "create_topics", 7, topics=[topic], timeout=1000)
    return response.topics[0].error_code


@pytest.mark.parametrize("name", [*INTERNAL, "__cluster_metadata"])
@on_virtual_time
async def test_reserved_name_is_not_created_automatically(name) -> None:
    async with single_broker() as broker:
        topic = await metadata_of(broker, name, creates=True)
        assert topic.error_code is ErrorCode.invalid_topic_exception
        topic = await metadata_of(broker, name, creates=False)
        assert topic.error_code is ErrorCode.unknown_topic_or_partition


@on_virtual_time
async def test_create_topics_allows_internal_topics_but_not_the_metadata_log() -> None:
    async with single_broker() as broker:
        assert await create(broker, "__cluster_metadata") is ErrorCode.invalid_request
        for name in (*INTERNAL, "__other"):
            assert await create(broker, name) is ErrorCode.none
            topic = await metadata_of(broker, name, creates=True)
            assert topic.is_internal == (name in INTERNAL)


@pytest.mark.parametrize("name", INTERNAL)
@on_virtual_time
async def test_existing_internal_topic_can_be_read_but_not_written(name) -> None:
    async with single_broker() as broker:
        await broker.log.create_topic(name)
        await broker.log.append(TopicPartition(name, 0), BATCH)
        data = [{"name": name, "partition_data": [{"index": 0, "records": BATCH}]}]
        values = {"acks": -1, "timeout": 1000, "topic_data": data}
        (result,) = (await call(broker, "produce", 9, **values)).responses[0].partition_responses
        assert result.error_code is ErrorCode.invalid_topic_exception
        frame = request_frame("produce", 9, values)
        assert not ProduceRounds().join(broker, PEER, frame, None, None)
        fetch_partition = {"partition": 0, "fetch_offset": Offset(0), "partition_max_bytes": 1000}
        topics = [{"topic": name, "partitions": [fetch_partition]}]
        response = await call(broker, "fetch", 12, max_wait=0, min_bytes=0, topics=topics)
        (partition,) = response.responses[0].partitions
        assert (partition.high_watermark, len(partition.records)) == (1, len(BATCH))
