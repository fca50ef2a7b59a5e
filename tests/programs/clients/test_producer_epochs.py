"""Fencing of an idempotent producer after an epoch bump, on Tidings and Apache Kafka.

Clients bump the epoch on their own (KIP-360) and restart at sequence 0. Earlier batches can still
arrive through another connection or, in Tidings, another broker.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Iterator, Sequence

import pytest
from kio.schema.errors import ErrorCode

from tests.support.servers import brokers, databases
from tests.support.servers.members import cluster_member
from tests.support.servers.skipping import start_or_skip
from tidings.client.connection import Connection, connect
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch

pytestmark = [pytest.mark.extended, pytest.mark.real]

TOPIC = "news"
TIMEOUT_MS = 30_000


@contextlib.contextmanager
def kafka() -> Iterator[list[str]]:
    """Run Apache Kafka; yield its address twice, for two connections to one broker."""
    with brokers.kafka(is_measured=False) as broker:
        yield [broker.address] * 2


@contextlib.contextmanager
def tidings() -> Iterator[list[str]]:
    """Run a cluster of two brokers; yield their addresses."""
    with contextlib.ExitStack() as stack:
        store = stack.enter_context(databases.postgres())
        options = ["--store", databases.postgres_url(store.address)]
        members = [cluster_member(stack, options) for _ in range(2)]
        for broker in members:
            broker.start()
        yield [broker.address for broker in members]


CLUSTERS = {"Apache Kafka": kafka, "Tidings": tidings}


@pytest.fixture(
    scope="module", params=[pytest.param("Apache Kafka", marks=pytest.mark.sweep), "Tidings"]
)
def addresses(request: pytest.FixtureRequest) -> Iterator[list[str]]:
    with start_or_skip(CLUSTERS[request.param]) as cluster_addresses:
        yield cluster_addresses


TOPIC_NOT_READY = [ErrorCode.not_leader_or_follower, ErrorCode.unknown_topic_or_partition]
"""Errors that Kafka returns just after topic creation, without storing the batch."""


class Producer:
    """An idempotent producer with two connections and explicit epochs and sequence numbers."""

    def __init__(self, connections: Sequence[Connection], producer_id: int) -> None:
        self.first, self.second = connections
        self._producer_id = producer_id

    async def produce(
        self, connection: Connection, epoch: int, sequence: int, partition: int = 0
    ) -> ErrorCode:
        """Produce a batch of one record; return the error code."""
        producer_fields = (self._producer_id, epoch, sequence)
        record = RecordFields(0, None, b"%d/%d" % (epoch, sequence), ())
        batch = {
            "index": partition,
            "records": encode_batch([record], Compression.NONE, producer_fields),
        }
        while True:
            response = await connection.ask(
                "produce",
                acks=-1,
                timeout=TIMEOUT_MS,
                topic_data=[{"name": TOPIC, "partition_data": [batch]}],
            )
            code = ErrorCode(response.responses[0].partition_responses[0].error_code)
            if code not in TOPIC_NOT_READY:
                return code


async def init_producer_id(connection: Connection) -> int:
    """Return a new producer id with epoch 0."""
    while True:
        response = await connection.ask(
            "init_producer_id", transactional_id=None, transaction_timeout_ms=TIMEOUT_MS
        )
        if response.error_code != ErrorCode.coordinator_load_in_progress:
            assert (response.error_code, response.producer_epoch) == (ErrorCode.none, 0)
            return int(response.producer_id)


@contextlib.asynccontextmanager
async def new_producer(addresses: list[str]) -> AsyncIterator[Producer]:
    """Connect to both addresses, create the topic, and yield a producer with a new id."""
    async with contextlib.AsyncExitStack() as stack:
        connections = []
        for address in addresses:
            host, _, port = address.rpartition(":")
            connections.append(await stack.enter_async_context(await connect(host, int(port))))
        producer_id = await init_producer_id(connections[0])
        topic = {"name": TOPIC, "num_partitions": 2, "replication_factor": 1}
        topic |= {"assignments": [], "configs": []}
        await connections[0].ask("create_topics", topics=[topic], timeout=TIMEOUT_MS)
        yield Producer(connections, producer_id)


@pytest.mark.guarantee(name="older-epoch-refused")
def test_old_epoch_is_fenced_after_newer_epoch_writes_to_partition(
    addresses: list[str],
) -> None:
    async def main() -> None:
        async with new_producer(addresses) as producer:
            assert await producer.produce(producer.first, 0, 0) is ErrorCode.none
            assert await producer.produce(producer.first, 1, 0) is ErrorCode.none
            error_code = await producer.produce(producer.second, 0, 1)
            assert error_code is ErrorCode.invalid_producer_epoch

    asyncio.run(main())


@pytest.mark.guarantee(name="older-epoch-stored")
def test_old_epoch_is_accepted_until_newer_epoch_writes_to_partition(
    addresses: list[str],
) -> None:
    async def main() -> None:
        async with new_producer(addresses) as producer:
            assert await producer.produce(producer.first, 0, 0) is ErrorCode.none
            assert await producer.produce(producer.second, 0, 1) is ErrorCode.none
            # This may duplicate the previous record, but the broker cannot detect that.
            assert await producer.produce(producer.first, 1, 0) is ErrorCode.none

    asyncio.run(main())


@pytest.mark.guarantee(name="epoch-per-partition")
def test_epochs_are_tracked_per_partition(addresses: list[str]) -> None:
    """The Java client keeps the old epoch for partitions with batches in flight."""

    async def main() -> None:
        async with new_producer(addresses) as producer:
            assert await producer.produce(producer.first, 0, 0, partition=1) is ErrorCode.none
            assert await producer.produce(producer.first, 1, 0, partition=0) is ErrorCode.none
            assert await producer.produce(producer.second, 0, 1, partition=1) is ErrorCode.none

    asyncio.run(main())
