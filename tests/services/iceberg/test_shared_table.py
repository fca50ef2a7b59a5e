"""Iceberg tables on the shared stores of a cluster."""

import contextlib
import json
import urllib.request
from collections.abc import Iterator
from urllib.error import HTTPError

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from pyiceberg.catalog import load_catalog

from tests.support.iceberg.table_broker import TableBroker, duckdb_reader, eventually
from tests.support.servers import databases
from tests.support.servers.databases import Server
from tests.support.servers.members import cluster_member
from tests.support.servers.ports import free_port
from tests.support.servers.skipping import start_or_skip
from tidings.kafka.cluster.preferences import preferred

pytestmark = [pytest.mark.extended, pytest.mark.real]

WAIT_TIMEOUT_S = 120.0

RECORD_COUNT = 1000

NODES = (1, 2)


@contextlib.contextmanager
def two_brokers() -> Iterator[dict[int, tuple[Server, str]]]:
    """Run two brokers; yield each with the address of its catalog, by node id."""
    with contextlib.ExitStack() as stack:
        store = databases.postgres_url(stack.enter_context(databases.postgres()).address)
        by_node = {}
        for node in NODES:
            port = free_port()
            options = ["--store", store, "--node-id", str(node), "--tables-port", str(port)]
            options += ["--no-console", "--no-schema-registry"]
            by_node[node] = cluster_member(stack, options), f"http://127.0.0.1:{port}"
        for broker, _ in by_node.values():
            broker.begin_start()
        for broker, _ in by_node.values():
            broker.await_ready()
        yield by_node


def produce(address: str, first: int) -> None:
    producer = Producer({"bootstrap.servers": address, "log_level": 0})
    for number in range(first, first + RECORD_COUNT):
        producer.produce("orders", json.dumps({"id": number}))
    assert producer.flush(WAIT_TIMEOUT_S) == 0


def row_count(catalog: str) -> int:
    """Return the table's row count, or 0 if the table does not exist yet."""
    try:
        with urllib.request.urlopen(f"{catalog}/v1/namespaces/topics/tables/orders") as response:
            snapshots = json.load(response)["metadata"]["snapshots"]
    except HTTPError as error:
        error.close()
        return 0
    return int(snapshots[-1]["summary"]["total-records"])


def wait_for_rows(catalog: str, count: int) -> None:
    eventually(lambda: row_count(catalog) >= count)


def test_table_has_each_record_once_after_writer_is_killed() -> None:
    with start_or_skip(two_brokers) as brokers:
        writer = preferred("table/orders", NODES)
        (other,) = (node for node in NODES if node != writer)
        (victim, _), (survivor, catalog) = brokers[writer], brokers[other]
        configs = {"table.enable": "true", "table.interval": "1s"}
        client = AdminClient({"bootstrap.servers": survivor.address})
        client.create_topics([NewTopic("orders", 2, 1, config=configs)])["orders"].result()
        produce(survivor.address, 0)
        wait_for_rows(catalog, 1)
        produce(survivor.address, RECORD_COUNT)
        victim.kill()
        produce(survivor.address, 2 * RECORD_COUNT)
        wait_for_rows(catalog, 3 * RECORD_COUNT)
        table = load_catalog("tidings", uri=catalog).load_table("topics.orders")
        ids = [value["id"] for value in table.scan().to_arrow()["value"].to_pylist()]
        assert sorted(ids) == list(range(3 * RECORD_COUNT))


@contextlib.contextmanager
def broker_on_s3() -> Iterator[TableBroker]:
    with contextlib.ExitStack() as stack:
        order = databases.postgres_url(stack.enter_context(databases.postgres()).address)
        blobs = databases.s3_url(stack.enter_context(databases.s3()).address)
        port = free_port()
        options = ["--order", order, "--blobs", blobs, "--tables-port", str(port)]
        broker = cluster_member(stack, [*options, "--no-console", "--no-schema-registry"])
        broker.start()
        yield TableBroker(None, broker.address, f"http://127.0.0.1:{port}", "")


def test_duckdb_joins_two_tables_in_same_s3_location() -> None:
    with start_or_skip(broker_on_s3) as broker, duckdb_reader(broker.catalog) as connection:
        producer = Producer({"bootstrap.servers": broker.address})
        for topic in ("orders", "payments"):
            producer.produce(topic, b'{"id": 7}')
            producer.flush()
            broker.alter(topic, "table.enable=true")
        for topic in ("orders", "payments"):
            broker.wait_for_rows(topic, 1)
        tables = "tidings.topics.orders JOIN tidings.topics.payments USING (value)"
        assert connection.sql(f"SELECT value.id FROM {tables}").fetchall() == [(7,)]
