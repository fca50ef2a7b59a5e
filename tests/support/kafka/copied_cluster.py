"""A copy from a broker in memory, which stands in for Kafka, to stores in memory."""

from contextlib import asynccontextmanager
from itertools import count
from random import Random

import pytest

from tests.support.kafka.broker_in_memory import response_bytes
from tests.support.kafka.single_broker import working_broker
from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.connection import Connection
from tidings.client.consumer import consume
from tidings.client.printed_commands import PrintedCommands
from tidings.client.share_offsets import share_positions
from tidings.core.entry import (
    EndTransaction,
    Inline,
    InTransaction,
    ProducerStamp,
    RegisterProducer,
)
from tidings.deployment.identity import new_identity
from tidings.deployment.standalone import new_memory
from tidings.engine.log import NewBatch
from tidings.maintenance.kafka_copy.copier import KafkaCopier
from tidings.maintenance.kafka_copy.snapshot import Selection
from tidings.maintenance.kafka_copy.source import KafkaSource
from tidings.protocol.batches.record_batch import TRANSACTIONAL, Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.topics.transactions.markers import marker
from tidings.types import TopicPartition

ORDERS, PRICES = TopicPartition("orders", 0), TopicPartition("prices", 0)
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"}
FETCH = 1
DAY_MS = 86_400_000


@asynccontextmanager
async def source(**settings):
    async with working_broker(new_memory("old"), compaction_interval_ms=1000, **settings) as broker:
        await broker.log.create_topic(ORDERS.topic, 2)
        await broker.log.create_topic(PRICES.topic, configs=COMPACTED)
        yield broker


class Killed(Exception):
    """Stands for the death of the copying process."""


class DirectCluster(Cluster):
    """A client that is its own transport. It awaits `before(api_key)` before each request."""

    is_encrypted = False

    def __init__(self, broker, before=None):
        super().__init__(Connection("old", self), home=broker.settings.node_id)
        self._broker, self._before = broker, before
        self.commands = PrintedCommands([("old", 9092)])

    def send(self, frame):
        return lambda: self.exchange(frame)

    async def exchange(self, frame):
        if self._before:
            await self._before(int.from_bytes(frame[:2]))
        return (await response_bytes(self._broker, frame))[4:]

    async def reconnect(self):
        await self.first.learn_versions()


async def client_of(broker, before=None):
    cluster = DirectCluster(broker, before)
    await cluster.reconnect()
    return cluster


class ScriptedOperator:
    """Confirms when a function says so, and keeps the accounts that it is shown."""

    def __init__(self, is_confirmed):
        self.has_confirmed = is_confirmed
        self.accounts = []

    @property
    def needs_account(self):
        return not self.accounts

    def ask(self, account):
        self.accounts.append(account)

    def accepts(self, _account):
        return True


class Copy:
    """The destination of a copy."""

    place = "new"
    is_strict = False

    def __init__(self):
        self.stores = new_memory()
        self.order, self.blobs = self.stores.order, self.stores.blobs
        self.identity = new_identity(Random(0))
        self.is_released = False
        self.messages = []
        self._seeds = count()

    async def release(self):
        self.is_released = True

    async def run(self, broker, is_confirmed=None, *, before=None, cluster=None, **selection):
        """Return the final account. `cluster` replaces the direct client of `broker`."""
        report = self.messages.append
        cluster = cluster or await client_of(broker, before)
        source = KafkaSource(cluster, "kafka://old", Selection(**selection))
        self.operator = is_confirmed and ScriptedOperator(is_confirmed)
        copier = KafkaCopier(source, self, broker.clock, Random(next(self._seeds)), report)
        try:
            return await copier.run(self.operator, is_strict=self.is_strict)
        except ExceptionGroup as group:
            while isinstance(group, ExceptionGroup):
                group = group.exceptions[0]
            raise group from None

    async def interrupt(self, broker):
        """Copy all records, and die before the end."""

        def die():
            raise Killed

        with pytest.raises(Killed):
            await self.run(broker, die)

    async def contents(self):
        """Return the records that a broker serves even to `read_uncommitted` consumers."""
        assert self.is_released
        async with working_broker(self.stores) as broker:
            return await contents(broker, committed=False)


async def contents(broker, *, committed=True):
    """Return the start offsets, end offsets and records of each topic."""
    cluster, result = await client_of(broker), {}
    for topic in await admin.topics(cluster):
        leaders = await cluster.leaders(topic)
        starts = await admin.offsets(cluster, topic, leaders, admin.EARLIEST)
        ends = await admin.offsets(cluster, topic, leaders, admin.LATEST, committed=committed)
        records = consume(cluster, topic, leaders, dict(starts), ends, committed=committed)
        result[topic] = starts, ends, sorted([record async for record in records])
    return result


async def start_offsets(coordinator, group):
    positions = await share_positions(coordinator, group)
    return {name: position.start_offset for name, position in positions.items()}


async def append(broker, name, pairs, *, codec=Compression.NONE, transaction=None, age_ms=0):
    """Append one batch of keys and values."""
    now_ms = broker.clock.now_ms() - age_ms
    records = [RecordFields(now_ms, key, value, (("trace", key),)) for key, value in pairs.items()]
    if transaction is None:
        data, stamp = encode_batch(records, codec), None
    else:
        producer = transaction.producer_id, transaction.epoch, 0
        data, stamp = (
            encode_batch(records, codec, producer, TRANSACTIONAL),
            ProducerStamp(*producer),
        )
    batch = NewBatch(name, data, len(records), stamp, now_ms, transaction)
    (offset,) = await broker.log.append_all([batch])
    assert isinstance(offset, int), offset


async def begin(broker, transactional_id):
    """Return a transaction, which may append one batch to each partition."""
    producer = await broker.log.register_producer(RegisterProducer(transactional_id, 10**7))
    return InTransaction(transactional_id, producer.producer_id, producer.epoch, joins=True)


async def end(broker, transaction, *, is_commit):
    producer = transaction.producer_id, transaction.epoch
    data = marker(*producer, is_commit=is_commit, now_ms=broker.clock.now_ms())
    operation = EndTransaction(transaction.transactional_id, *producer, is_commit, Inline(data))
    await broker.log.end_transaction(operation)
