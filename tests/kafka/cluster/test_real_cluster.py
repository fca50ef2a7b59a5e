"""Three broker processes on real stores, under kills, restarts, pauses and store outages.

Each test runs on one kind of store. `tests/stores` kills and pauses each store, and
`tests/programs/chaos` runs clusters under all faults. The tests on PostgreSQL come first, because
each change of store starts a new cluster.
"""

import asyncio
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import count

import pytest
from confluent_kafka import KafkaError, Producer
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from kio.schema.errors import ErrorCode

from tests.support.cluster.real_cluster import (
    BROKERS,
    PARTITIONS,
    WAIT_TIMEOUT_S,
    Load,
    Member,
    RealCluster,
    all_know_broker_count,
    cluster_on,
    committed,
    coordinator_of,
    create_topic,
    leaders_of,
    metadata_from,
    numbers,
    output_of,
    quiet,
    read_all,
    read_count,
    wait_until,
)
from tests.support.servers.databases import Server
from tests.support.servers.skipping import start_or_skip
from tidings.client.connection import Connection, connect
from tidings.errors import Unavailable
from tidings.protocol.batches.compression import Compression
from tidings.protocol.batches.records import NO_PRODUCER, RecordFields, encode_batch

pytestmark = [pytest.mark.extended, pytest.mark.real]

LARGE = bytes(200_000)
"""A value too large to be stored inline in etcd or PostgreSQL."""

RETRIABLE = (
    KafkaError.REQUEST_TIMED_OUT,
    KafkaError.KAFKA_STORAGE_ERROR,
    # A client-side timeout, which occurs on a busy machine.
    KafkaError._TIMED_OUT,
    KafkaError._MSG_TIMED_OUT,
)
"""Errors that clients retry by default."""

_topic_numbers = count()


POSTGRES, ETCD_AND_S3 = "postgres", "etcd and s3"


@pytest.fixture(scope="module")
def cluster(request: pytest.FixtureRequest) -> Iterator[RealCluster]:
    with start_or_skip(lambda: cluster_on(request.param)) as cluster:
        yield cluster


on_postgres = pytest.mark.parametrize("cluster", [POSTGRES], indirect=True)
on_etcd_and_s3 = pytest.mark.parametrize("cluster", [ETCD_AND_S3], indirect=True)


@pytest.fixture
def topic(cluster: RealCluster) -> str:
    """Create a topic, wait until all brokers list it, and return its name."""
    wait_until(lambda: all_know_broker_count(cluster.brokers, BROKERS))
    name = f"news-{next(_topic_numbers)}"
    create_topic(cluster, name)
    wait_until(
        lambda: all(name in metadata_from(broker.address).topics for broker in cluster.brokers)
    )
    return name


@on_postgres
def test_schema_ids_are_unique_across_brokers(
    cluster: RealCluster,
) -> None:
    matches = [
        re.search(r"schema registry is at (\S+)", output_of(broker)) for broker in cluster.brokers
    ]
    urls = [match[1] for match in matches if match]
    assert len(urls) == BROKERS

    def register(index: int) -> dict[int, str]:
        """Register five schemas through one broker. Each pair of calls uses the same five."""
        with SchemaRegistryClient({"url": urls[index % BROKERS]}) as registry:
            schemas = [
                f'{{"type":"enum","name":"E{index // 2}","symbols":["S{n}"]}}' for n in range(5)
            ]
            return {
                registry.register_schema("shared", Schema(schema, "AVRO")): schema
                for schema in schemas
            }

    with SchemaRegistryClient({"url": urls[0]}) as registry:
        registry.set_compatibility(level="NONE")
        with ThreadPoolExecutor() as threads:
            registered = list(threads.map(register, range(6)))
        ids = {schema_id: schema for by_id in registered for schema_id, schema in by_id.items()}
        assert sorted(ids) == registry.get_versions("shared") == list(range(1, 16))
        assert len(set(ids.values())) == len(ids)
    for url in urls:
        with SchemaRegistryClient({"url": url}) as registry:
            assert {id_: registry.get_schema(id_).schema_str for id_ in ids} == ids


@pytest.mark.guarantee(name="rolling-restart")
@on_postgres
def test_rolling_restart_causes_no_produce_errors(cluster: RealCluster, topic: str) -> None:
    with Load(cluster, topic).running() as load:
        for broker in cluster.brokers:
            load.await_more()
            broker.stop()
            broker.start()
    assert load.failures == []
    wait_until(lambda: all_know_broker_count(cluster.brokers, BROKERS))
    assert {*read_all(cluster.bootstrap, topic)} == {*load.acknowledged}


@pytest.mark.guarantee(name="coordinator-failure")
@pytest.mark.parametrize(
    ("cluster", "fault"),
    [(POSTGRES, "pause"), pytest.param(ETCD_AND_S3, "kill", marks=pytest.mark.sweep)],
    indirect=["cluster"],
)
def test_group_keeps_committing_after_coordinator_failure(
    cluster: RealCluster, topic: str, fault: str
) -> None:
    group = f"group of {topic}"
    with (
        Member(cluster, topic, group).running() as first,
        Member(cluster, topic, group).running() as second,
    ):
        with Load(cluster, topic, is_idempotent=True).running() as load:
            wait_until(lambda: first.values and second.values)
            victim = cluster.broker_at(coordinator_of(cluster, group))
            wait_until(lambda: len(committed(cluster, group, topic)) == PARTITIONS)
            before = committed(cluster, group, topic)
            victim.kill() if fault == "kill" else victim.pause()
            others = [broker for broker in cluster.brokers if broker is not victim]
            wait_until(lambda: all_know_broker_count(others, BROKERS - 1))
            wait_until(lambda: has_advanced(cluster, group, topic, before))
            after = committed(cluster, group, topic)
            victim.start() if fault == "kill" else victim.resume()
            wait_until(lambda: all_know_broker_count(cluster.brokers, BROKERS))
            wait_until(lambda: has_advanced(cluster, group, topic, after))
        wait_until(lambda: {*load.acknowledged} <= {*first.values, *second.values})
    assert load.failures == []


@pytest.mark.guarantee(name="paused-broker")
@on_postgres
def test_resumed_broker_rejects_a_request_received_while_paused(
    cluster: RealCluster, topic: str
) -> None:
    """The client may have resent the request to another broker in the meantime.

    librdkafka appears to do this, even with retries disabled, when a broker leaves the metadata.
    A notice that the broker was dropped may be waiting too. If the broker reads that first, it
    closes the connection instead of responding.
    """
    victim = cluster.broker_at(leaders_of(cluster, topic)[0])
    others = [broker for broker in cluster.brokers if broker is not victim]
    earlier_output = output_of(victim)

    async def expect_rejection(connection: Connection) -> None:
        try:
            assert await produce_once(connection, topic, b"1") == ErrorCode.not_leader_or_follower
        except Unavailable:
            wait_until(lambda: "all clients away" in output_of(victim).removeprefix(earlier_output))

    async def main() -> None:
        with closing(await connect(*address_of(victim))) as old:
            async with asyncio.TaskGroup() as tasks:
                victim.pause()
                try:
                    tasks.create_task(expect_rejection(old))
                    # Give the task time to send the request.
                    await asyncio.sleep(0.1)
                    wait_until(lambda: all_know_broker_count(others, BROKERS - 1))
                    with closing(await connect(*address_of(others[0]))) as new:
                        assert await produce_once(new, topic, b"1") == ErrorCode.none
                finally:
                    victim.resume()

    asyncio.run(main())
    wait_until(lambda: all_know_broker_count(cluster.brokers, BROKERS))
    assert read_all(victim.address, topic) == [b"1"]


def address_of(broker: Server) -> tuple[str, int]:
    host, _, port = broker.address.rpartition(":")
    return host, int(port)


async def produce_once(connection: Connection, topic: str, value: bytes) -> ErrorCode:
    """Produce one record without idempotence; return the error code."""
    data = encode_batch([RecordFields(0, None, value, ())], Compression.NONE, NO_PRODUCER)
    partitions = [{"index": 0, "records": data}]
    topic_data = [{"name": topic, "partition_data": partitions}]
    response = await connection.ask("produce", acks=-1, timeout=60_000, topic_data=topic_data)
    return ErrorCode(response.responses[0].partition_responses[0].error_code)


def has_advanced(cluster: RealCluster, group: str, topic: str, before: dict[int, int]) -> bool:
    """Return whether all committed offsets have advanced. Asserts that none has decreased."""
    current = committed(cluster, group, topic)
    assert all(current[partition] >= offset for partition, offset in before.items()), (
        f"{before} {current}"
    )
    return all(current[partition] > offset for partition, offset in before.items())


@pytest.mark.guarantee(name="store-outage")
@pytest.mark.parametrize(
    ("cluster", "store", "fault"),
    [
        (POSTGRES, "order", "pause"),
        (ETCD_AND_S3, "order", "kill"),
        (ETCD_AND_S3, "blobs", "pause"),
    ],
    indirect=["cluster"],
)
def test_store_outage_fails_writes_but_not_reads_and_recovers(
    cluster: RealCluster, topic: str, store: str, fault: str
) -> None:
    server = cluster.order if store == "order" else cluster.blobs
    with Load(cluster, topic).running() as load:
        load.await_more()
    server.kill() if fault == "kill" else server.pause()
    try:
        error = produce_error(cluster, topic)
        assert error is not None
        assert error.code() in RETRIABLE, error
        records = read_count(cluster.bootstrap, topic, len(load.acknowledged))
        assert {*records} >= {*load.acknowledged}
        wait_until(lambda: f"the {store.removesuffix('s')} store " in cluster.unready_reason(0))
        assert cluster.is_healthy(0)
    finally:
        server.start() if fault == "kill" else server.resume()
    wait_until(lambda: produce_error(cluster, topic) is None)
    wait_until(lambda: all(map(cluster.is_ready, range(BROKERS))))


def produce_error(cluster: RealCluster, topic: str) -> KafkaError | None:
    """Produce a blob-sized record without retries; return the delivery error, if any."""
    producer = Producer(
        quiet(
            {
                "bootstrap.servers": cluster.bootstrap,
                "retries": 0,
                "request.timeout.ms": 5_000,
                "message.timeout.ms": 20_000,
            }
        )
    )
    errors: list[KafkaError | None] = []
    producer.produce(topic, LARGE, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(WAIT_TIMEOUT_S) == 0
    return errors[0]


@pytest.mark.guarantee(name="any-broker")
@on_etcd_and_s3
def test_records_written_on_any_broker_are_readable_on_all(
    cluster: RealCluster, topic: str
) -> None:
    assert len(dict.fromkeys(leaders_of(cluster, topic).values())) > 1
    with Load(cluster, topic, is_idempotent=True).running() as load:
        load.await_more()
    assert load.failures == []
    for broker in cluster.brokers:
        assert numbers(read_all(broker.address, topic)) == numbers(load.acknowledged)


@pytest.mark.guarantee(name="any-broker")
@on_etcd_and_s3
def test_cluster_survives_a_killed_broker(cluster: RealCluster, topic: str) -> None:
    victim = cluster.brokers[1]
    with Load(cluster, topic, is_idempotent=True).running() as load:
        load.await_more()
        victim.kill()
        wait_until(
            lambda: all_know_broker_count([cluster.brokers[0], cluster.brokers[2]], BROKERS - 1)
        )
        load.await_more()
        victim.start()
        load.await_more()
        wait_until(lambda: all_know_broker_count(cluster.brokers, BROKERS))
    assert load.failures == []
    assert numbers(read_all(cluster.bootstrap, topic)) == numbers(load.acknowledged)
