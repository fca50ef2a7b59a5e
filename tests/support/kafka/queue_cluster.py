"""A queue on two brokers on virtual time, whose leader does not coordinate its group."""

import asyncio
import uuid
from contextlib import asynccontextmanager
from itertools import count
from typing import NamedTuple

from kio.schema.errors import ErrorCode

from tests.support.cluster.started_brokers import Cluster, run
from tidings.inputs.queues import Queue
from tidings.kafka.broker import Broker
from tidings.kafka.known_brokers import group_key, partition_key
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.simulator.brokers.process import SimulatedProcess
from tidings.simulator.clients.kafka_caller import KafkaCaller
from tidings.topics.share_documents import begin_share_group
from tidings.types import TopicPartition

SETTLE_S = 70
"""The brokers know each other after this time, and have agreed on the newest format level."""

TIMEOUT_S = 600


class QueueCluster(NamedTuple):
    name: str
    leader: Broker
    coordinator: Broker
    clients: list
    """They are closed at the end."""

    async def send(self, job_count):
        batch = encode_batch([RecordFields(0, None, b"job", [])] * job_count, Compression.NONE)
        await self.leader.log.append(TopicPartition(self.name, 0), batch, job_count)


@asynccontextmanager
async def queue_cluster(monkeypatch, **settings):
    cluster = Cluster(monkeypatch)
    async with cluster.broker("a", settings) as one, cluster.broker("b", settings) as other:
        await asyncio.sleep(SETTLE_S)
        leader, log = one.broker, one.broker.log
        preferred, node_id = leader.brokers.preferred, leader.settings.node_id
        queue = next(
            Queue(name)
            for name in map("jobs-{}".format, count())
            if preferred(partition_key(name, 0)) == node_id != preferred(group_key(name))
        )
        await leader.group_configs.set(queue.name, queue.group_configs)
        await log.create_topic(queue.letter_topic, configs=queue.letter_topic_configs)
        await log.create_topic(queue.name, configs=queue.topic_configs)
        await begin_share_group(log, queue.name, log.state.topics[queue.name])
        clients = []
        try:
            yield QueueCluster(queue.name, leader, other.broker, clients)
        finally:
            for client in clients:
                client.close()


def run_as_client(main):
    """Run a coroutine in a simulated process, so that it can connect to the brokers."""

    async def start():
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(main, context=SimulatedProcess("client").context)

    run(start())


class Worker:
    """A share consumer with a connection to each broker."""

    def __init__(self, queue, member_id):
        self.queue, self.member_id = queue, member_id
        self.fetches, self.heartbeats = KafkaCaller(TIMEOUT_S), KafkaCaller(TIMEOUT_S)
        queue.clients.extend((self.fetches, self.heartbeats))
        self.member_epoch = self.session_epoch = 0
        self.topic_id = uuid.UUID(bytes=queue.leader.log.state.topics[queue.name].topic_id)

    async def beat(self, epoch=None):
        response = await self.heartbeats.ask(
            self.queue.coordinator.settings.host,
            "share_group_heartbeat",
            group_id=self.queue.name,
            member_id=self.member_id,
            member_epoch=self.member_epoch if epoch is None else epoch,
            subscribed_topic_names=None if self.member_epoch else [self.queue.name],
        )
        assert response.error_code == ErrorCode.none
        self.member_epoch = response.member_epoch

    async def keep_beating(self):
        while True:
            await self.beat()
            await asyncio.sleep(5)

    async def poll(self, accepts=(), wait_ms=500):
        """Accept these offsets, and return the first offset and attempt of each delivery."""
        rows = await self.fetch(accepts, wait_ms)
        assert not any(row.error_code or row.acknowledge_error_code for row in rows)
        return [(one.first_offset, one.delivery_count) for r in rows for one in r.acquired_records]

    async def fetch(self, accepts=(), wait_ms=500, max_records=500):
        batches = [{"first_offset": n, "last_offset": n, "acknowledge_types": [1]} for n in accepts]
        partition = {"partition_index": 0, "acknowledgement_batches": batches}
        response = await self.fetches.ask(
            self.queue.leader.settings.host,
            "share_fetch",
            group_id=self.queue.name,
            member_id=self.member_id,
            share_session_epoch=self.session_epoch,
            max_wait=wait_ms,
            min_bytes=1,
            max_bytes=2**20,
            max_records=max_records,
            batch_size=500,
            topics=[{"topic_id": self.topic_id, "partitions": [partition]}],
            forgotten_topics_data=[],
        )
        assert response.error_code == ErrorCode.none
        self.session_epoch += 1
        return [row for topic in response.responses for row in topic.partitions]
