"""Every reader returns all records or an error, whatever the broker's responses omit."""

import asyncio
import json
from datetime import timedelta
from types import SimpleNamespace

import pyarrow.parquet as pq
import pytest

from tidings.client import cluster as cluster_module
from tidings.client import consumer
from tidings.client.cluster import Cluster, join
from tidings.client.connection import Connection
from tidings.client.errors import BrokerRefused
from tidings.client.schema_topic import SchemaTopic
from tidings.client.topics import delete_records
from tidings.data.sql import reader, table
from tidings.inputs.addresses import read_address

COUNT = 6


@pytest.fixture
def kafka(module_broker, monkeypatch):
    """A broker with `COUNT` batches, which queries and exports fetch one at a time."""
    module_broker.reset()
    module_broker.create_topic("orders")
    for number in range(COUNT):
        module_broker.append("orders", [b'{"id": %d}' % number])
    for module, name in (reader, "FIRST_BYTES"), (reader, "MOST_BYTES"), (table, "FIRST_BYTES"):
        monkeypatch.setattr(module, name, 1)
    monkeypatch.setattr(consumer, "RETRY_PAUSE_S", 0)
    monkeypatch.setattr(cluster_module, "RETRY_PAUSE_S", 0)
    return module_broker


def throttled(_response):
    return SimpleNamespace(error_code=0, throttle_time=timedelta(milliseconds=1), responses=[])


def without_partitions(_response):
    return SimpleNamespace(error_code=0, throttle_time=timedelta(0), responses=[])


def truncated_to(size):
    def truncated(response):
        partitions = [
            SimpleNamespace(
                partition_index=partition.partition_index,
                error_code=partition.error_code,
                last_stable_offset=partition.last_stable_offset,
                high_watermark=partition.high_watermark,
                aborted_transactions=None,
                records=bytes(partition.records)[:size],
            )
            for partition in response.responses[0].partitions
        ]
        return SimpleNamespace(
            error_code=0, responses=[SimpleNamespace(topic="orders", partitions=partitions)]
        )

    return truncated


def intercept_fetches(monkeypatch, intercept):
    """Call `intercept(connection, fetch offset, send)` instead of sending each Fetch request."""
    ask = Connection.ask

    async def intercepted(connection, module, **values):
        if module != "fetch":
            return await ask(connection, module, **values)
        offset = values["topics"][0]["partitions"][0]["fetch_offset"]
        return await intercept(connection, offset, lambda: ask(connection, module, **values))

    monkeypatch.setattr(Connection, "ask", intercepted)


def spoil_fetches(monkeypatch, spoil, *, times):
    """Spoil `times` responses before each good one."""
    count = 0

    async def intercept(_connection, _offset, send):
        nonlocal count
        count += 1
        response = await send()
        return spoil(response) if count % (times + 1) else response

    intercept_fetches(monkeypatch, intercept)


def read_ids(run, command, folder, status=0):
    file = folder / "orders.parquet"
    arguments = {
        "sql": ["sql", "select value.id from orders", "--json"],
        "export": ["export", "orders", "--to", str(file)],
        "consume": ["consume", "orders"],
        "search": ["consume", "orders", "--last", "100"],
    }
    result = run(*arguments[command], status=status)
    if file.exists():
        return [value["id"] for value in pq.read_table(file)["value"].to_pylist()], result.stderr
    return [json.loads(line)["id"] for line in result.stdout.splitlines()], result.stderr


COMMANDS = ["sql", "export", "consume", "search"]


@pytest.mark.extended
@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.parametrize(
    "spoil", [throttled, without_partitions, truncated_to(0), truncated_to(20)]
)
def test_response_without_records_does_not_end_scan(run, monkeypatch, tmp_path, command, spoil):
    monkeypatch.setattr(consumer, "EMPTY_FETCHES_MAX", 1 if spoil is throttled else 3)
    spoil_fetches(monkeypatch, spoil, times=2)
    assert read_ids(run, command, tmp_path) == (list(range(COUNT)), "")


@pytest.mark.parametrize("command", COMMANDS)
def test_scan_fails_if_records_never_arrive(run, monkeypatch, tmp_path, command):
    spoil_fetches(monkeypatch, truncated_to(0), times=10**6)
    ids, error = read_ids(run, command, tmp_path, status=1)
    assert ids == []
    assert "returns no records at offset 0 in partition 0 of orders" in error


def delete_ahead_of_scan(monkeypatch):
    """Delete the first four records when a scan asks for the third."""

    async def intercept(connection, offset, send):
        if offset == 2:
            await delete_records(Cluster(connection, home=0), "orders", {0: 4})
        return await send()

    intercept_fetches(monkeypatch, intercept)


def test_query_restarts_with_warning_after_retention(run, monkeypatch, tmp_path):
    delete_ahead_of_scan(monkeypatch)
    ids, warning = read_ids(run, "sql", tmp_path)
    assert ids == [4, 5]
    assert "were deleted while the query ran" in warning


def test_export_fails_after_retention(run, monkeypatch, tmp_path):
    delete_ahead_of_scan(monkeypatch)
    ids, error = read_ids(run, "export", tmp_path, status=1)
    assert ids == []
    assert "offsets 2 to 3 in partition 0 of orders were deleted" in error


def test_failed_scan_copies_nothing(run, monkeypatch, tmp_path):
    async def intercept(_connection, offset, send):
        return truncated_to(0)(await send()) if offset == 3 else await send()

    intercept_fetches(monkeypatch, intercept)
    run("sql", f"copy (from orders) to '{tmp_path}/orders.csv'", status=1)
    assert list(tmp_path.iterdir()) == []


def test_unreadable_schemas_are_an_error(kafka):
    kafka.create_topic("_schemas")
    kafka.append("_schemas", [b"{}"])

    async def read_schemas():
        async with join(read_address(kafka.bootstrap_servers)) as cluster:
            await SchemaTopic().read_new(cluster)

    with kafka.fail("Fetch", "KAFKA_STORAGE_ERROR"), pytest.raises(BrokerRefused):
        asyncio.run(read_schemas())
