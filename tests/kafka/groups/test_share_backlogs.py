"""A member with many partitions, of which a full response checks only the first ones."""

import uuid
from unittest import mock

from kio.schema.errors import ErrorCode

from tests.kafka.groups.test_sharing import Member, with_share_group
from tests.support.batch_builders import batch_of
from tidings.core.sharing import AcknowledgeType
from tidings.engine.log import NewBatch
from tidings.kafka.groups.share_delivery import FEW_PARTITIONS
from tidings.kafka.handlers import share_fetch
from tidings.types import TopicPartition

COUNT = 2 * FEW_PARTITIONS


class Worker(Member):
    """Acquires four records at a time from the topic `b`."""

    async def take(self, verdicts=()):
        """Return the results with records or errors, by partition."""
        batches = {number: [] for number in range(COUNT)} if self.epoch == 0 else {}
        for number, offset, verdict in verdicts:
            span = {"first_offset": offset, "last_offset": offset}
            batches[number] = [span | {"acknowledge_types": [verdict]}]
        partitions = [
            {"partition_index": number, "acknowledgement_batches": spans}
            for number, spans in batches.items()
        ]
        topics = [{"topic_id": uuid.UUID(bytes=self.topic_id), "partitions": partitions}]
        limits = {"max_wait": 0, "min_bytes": 1, "max_records": 4, "batch_size": 4}
        response = await self.request(
            "share_fetch", topics=topics if partitions else [], forgotten_topics_data=[], **limits
        )
        return {
            result.partition_index: result
            for topic in response.responses
            for result in topic.partitions
            if result.acquired_records or result.error_code
        }


async def worker_with_backlog(broker):
    await broker.log.create_topic("b", COUNT)
    await broker.log.append_all(
        [NewBatch(TopicPartition("b", n), batch_of()) for n in range(COUNT)]
    )
    worker = Worker(broker)
    worker.topic_id = broker.log.state.topics["b"].topic_id
    assert [*await worker.take()] == [0, 1, 2, 3]
    return worker


@with_share_group()
async def test_released_and_new_records_come_after_the_rest_of_the_round(broker):
    worker = await worker_with_backlog(broker)
    await broker.log.append(TopicPartition("b", 2), batch_of())
    served = [*await worker.take([(1, 0, AcknowledgeType.RELEASE)])]
    while results := await worker.take():
        served += results
    assert served == [*range(4, COUNT), 1, 2]


@with_share_group()
async def test_deleted_topic_is_reported_during_a_backlog(broker):
    worker = await worker_with_backlog(broker)
    await broker.log.delete_topic("b")
    codes = [result.error_code for result in (await worker.take()).values()]
    assert codes == [ErrorCode.unknown_topic_id] * COUNT


@with_share_group()
async def test_member_that_loses_its_right_gets_no_further_records(broker):
    worker = await worker_with_backlog(broker)
    with mock.patch.object(share_fetch, "_may_read", return_value=False):
        results = await worker.take()
    assert [(result.error_code, result.acquired_records) for result in results.values()] == [
        (ErrorCode.topic_authorization_failed, ())
    ] * COUNT
