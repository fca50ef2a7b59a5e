"""External readers query a topic's table through the broker's catalog."""

import json
import os
import re
import signal
import struct
import sys
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.error import HTTPError

import duckdb
import polars
import pytest
from confluent_kafka import Producer
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from pyiceberg.table import Table

from tests import ROOT
from tests.support.iceberg.table_broker import (
    TableBroker,
    duckdb_reader,
    eventually,
    running_broker,
)

pytestmark = pytest.mark.real

ORDER_COUNT = 1000

PAID_ORDER_IDS = range(0, ORDER_COUNT, 10)

TABLE_CONFIGS = ("table.enable=true", "table.interval=1s")

PAGE = ROOT / "docs" / "guides" / "tables.md"


def example(language: str, catalog: str) -> str:
    """Return the first example in a language from tables.md, adapted to this catalog."""
    match = re.search(rf"```{language}\n(.*?)```", PAGE.read_text(), re.DOTALL)
    assert match is not None
    return match[1].replace("http://127.0.0.1:8181", catalog)


@pytest.fixture(scope="module")
def broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[TableBroker]:
    """A broker with the tables `orders` and `payments`. `orders` has an aborted transaction."""
    with running_broker(tmp_path_factory.mktemp("tables")) as running:
        produce(running.address)
        send(running, "payments", *({"order_id": number, "fee": 0.5} for number in PAID_ORDER_IDS))
        for topic, count in (("orders", ORDER_COUNT + 1), ("payments", len(PAID_ORDER_IDS))):
            running.alter(topic, *TABLE_CONFIGS)
            running.wait_for_rows(topic, count)
        yield running


@pytest.fixture(scope="module")
def catalog(broker: TableBroker) -> str:
    return broker.catalog


def producer_for(broker: TableBroker) -> Producer:
    """Return a producer that does not log, because it may outlive the broker."""
    return Producer({"bootstrap.servers": broker.address, "log_level": 0})


def send(broker: TableBroker, topic: str, *values: object) -> None:
    producer = producer_for(broker)
    for value in values:
        producer.produce(topic, json.dumps(value))
    producer.flush()


def produce(address: str) -> None:
    producer = Producer({"bootstrap.servers": address, "transactional.id": "shop"})
    producer.init_transactions()
    for is_commit in (False, True):
        producer.begin_transaction()
        for number in range(ORDER_COUNT):
            order = {"id": number, "total": number / 2, "city": {"name": "Ulm"}}
            producer.produce("orders", json.dumps(order), f"k{number}", headers={"h": b"1"})
        producer.produce("orders", b"no order")
        producer.flush()
        (producer.commit_transaction if is_commit else producer.abort_transaction)()


@pytest.fixture(scope="module")
def table(catalog: str) -> Table:
    namespace: dict[str, Any] = {}
    exec(example("py", catalog), namespace)
    loaded: Table = namespace["table"]
    return loaded


def test_pyiceberg_reads_only_committed_records(table: Table) -> None:
    rows = table.scan().to_arrow().sort_by("offset").to_pylist()
    assert len(rows) == ORDER_COUNT + 1
    assert [row["key"] for row in rows[:2]] == ["k0", "k1"]
    assert rows[1]["value"] == {"id": 1, "total": 0.5, "city": {"name": "Ulm"}}
    assert rows[1]["headers"] == [{"key": "h", "value": "1", "raw": None}]
    assert (rows[-1]["value"], rows[-1]["raw"]) == (None, b"no order")
    orders, payments = (
        source.scan().to_arrow().select(["value"]).flatten()
        for source in (table, table.catalog.load_table("topics.payments"))
    )
    joined = orders.select(["value.id"]).join(payments, "value.id", "value.order_id", "inner")
    assert len(joined) == len(PAID_ORDER_IDS)


def test_polars_filters_and_joins_tables(table: Table, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("POLARS_ICEBERG_PLANNER", "pyiceberg")
    rows = polars.scan_iceberg(table).filter(polars.col("value").struct.field("total") >= 10)
    assert rows.select(polars.len()).collect().item() == ORDER_COUNT - 20
    orders, payments = (
        polars.scan_iceberg(source).select("value").unnest("value")
        for source in (table, table.catalog.load_table("topics.payments"))
    )
    assert len(orders.join(payments, left_on="id", right_on="order_id").collect()) == len(
        PAID_ORDER_IDS
    )


def test_duckdb_joins_two_tables_and_cannot_write(catalog: str) -> None:
    attach, example_query = example("sql", catalog).split(";")[2:4]
    with duckdb_reader(catalog, attach) as connection:
        assert connection.execute(example_query).fetchall()
        query = 'SELECT count(*), count(DISTINCT "offset"), sum(value.total) FROM {}'
        (result,) = connection.execute(query.format("tidings.topics.orders")).fetchall()
        assert result == (ORDER_COUNT + 1, ORDER_COUNT + 1, sum(range(ORDER_COUNT)) / 2)
        join = """SELECT sum(o.value.id) FROM tidings.topics.orders o
            JOIN tidings.topics.payments p ON p.value.order_id = o.value.id"""
        assert connection.execute(join).fetchall() == [(sum(PAID_ORDER_IDS),)]
        with pytest.raises(duckdb.Error, match=re.escape("403")):
            connection.execute("INSERT INTO tidings.topics.orders (partition) VALUES (1)")


def test_documented_view_returns_last_record_per_key(broker: TableBroker) -> None:
    changes = [("a", {"n": 1}), ("b", {"n": 2}), ("a", {"n": 3}), ("b", None), (None, {"n": 4})]
    producer = producer_for(broker)
    for key, value in changes:
        producer.produce("stock", value and json.dumps(value), key)
    producer.flush()
    broker.alter("stock", *TABLE_CONFIGS)
    broker.wait_for_rows("stock", len(changes))
    (view,) = re.findall(r"CREATE VIEW current_orders.*?;", PAGE.read_text(), re.DOTALL)
    with duckdb_reader(broker.catalog) as connection:
        connection.execute(view.replace("topics.orders", "topics.stock"))
        assert connection.sql("SELECT key, value.n FROM current_orders").fetchall() == [("a", 3)]


def test_documented_view_follows_keys_across_partitions_and_schemas(broker: TableBroker) -> None:
    def envelope(schema_type: str, payload: object) -> str:
        return json.dumps({"schema": {"type": schema_type}, "payload": payload})

    broker.run("topics", "create", "flat", "--partitions=2")
    changes = [(1, 0, {"n": 1}), (2, 0, {"n": 2}), (3, 0, {"n": 3}), (1, 1, {"n": 4}), (2, 1, None)]
    producer = producer_for(broker)
    for key, partition, row in changes:
        encoded_key = envelope(f"int{32 << partition}", {"id": key})
        producer.produce("flat", envelope("struct", row), encoded_key, partition)
        producer.flush()
    broker.alter("flat", *TABLE_CONFIGS)
    broker.wait_for_rows("flat", len(changes))
    (view,) = re.findall(r"CREATE VIEW current_orders.*?;", PAGE.read_text(), re.DOTALL)
    with duckdb_reader(broker.catalog) as connection:
        connection.execute(view.replace("topics.orders", "topics.flat"))
        query = "SELECT key.payload.id, value.payload.n FROM current_orders ORDER BY 1"
        assert connection.sql(query).fetchall() == [(1, 4), (3, 3)]


def test_documented_view_keeps_keys_that_do_not_fit_or_only_resemble_envelopes(
    broker: TableBroker,
) -> None:
    keys = [json.dumps({"schema": name, "payload": 1}).encode() for name in ("eu", "us", "eu")]
    producer = producer_for(broker)
    for number, key in enumerate([*keys, *keys, b"\xff", b"\xfe", b"\xff"]):
        producer.produce("odd", json.dumps({"n": number}), key)
    producer.flush()
    broker.alter("odd", *TABLE_CONFIGS)
    broker.wait_for_rows("odd", 9)
    (view,) = re.findall(r"CREATE VIEW current_orders.*?;", PAGE.read_text(), re.DOTALL)
    with duckdb_reader(broker.catalog) as connection:
        connection.execute(view.replace("topics.orders", "topics.odd"))
        rows = connection.sql("SELECT value.n, raw_key FROM current_orders ORDER BY 1").fetchall()
        assert rows == [(4, None), (5, None), (7, b"\xfe"), (8, b"\xff")]


@pytest.mark.parametrize("position", ["lsn", "pos"])
def test_documented_view_applies_change_events_of_any_connector(
    broker: TableBroker, position: str
) -> None:
    topic, producer = f"changes_{position}", producer_for(broker)
    for number, (op, key) in enumerate(["c1", "t ", "c2", "c3", "u2", "d3"]):
        row = None if op in "dt" else {"id": key, "n": number}
        event = {"op": op, "after": row, "source": {position: number}}
        producer.produce(topic, json.dumps(event), None if op == "t" else json.dumps({"id": key}))
    producer.flush()
    broker.alter(topic, *TABLE_CONFIGS)
    broker.wait_for_rows(topic, 6)
    (view,) = re.findall(r"CREATE VIEW current_users.*?;", PAGE.read_text(), re.DOTALL)
    with duckdb_reader(broker.catalog) as connection:
        connection.execute(view.replace('"shop.public.users"', topic))
        assert connection.sql("FROM current_users").fetchall() == [("2", 4)]


@pytest.mark.extended
def test_float_field_matches_its_literal_and_becomes_a_double(broker: TableBroker) -> None:
    query = "SELECT count(*) FROM tidings.topics.reviews WHERE value.rating >= {}"
    with SchemaRegistryClient({"url": broker.registry}) as registry:
        for count, (kind, bound) in enumerate([("float", 4.1), ("double", 4)], 1):
            schema = {"type": "record", "name": "R", "fields": [{"name": "rating", "type": kind}]}
            schema_id = registry.register_schema(
                "reviews-value", Schema(json.dumps(schema), "AVRO")
            )
            producer = producer_for(broker)
            producer.produce(
                "reviews", b"\0" + schema_id.to_bytes(4) + struct.pack(f"<{kind[0]}", 4.1)
            )
            producer.flush()
            broker.alter("reviews", *TABLE_CONFIGS)
            broker.wait_for_rows("reviews", count)
            with duckdb_reader(broker.catalog) as connection:
                assert connection.sql(query.format(bound)).fetchall() == [(count,)]


def test_renamed_field_includes_earlier_rows(broker: TableBroker) -> None:
    with SchemaRegistryClient({"url": broker.registry}) as registry:
        for count, field in enumerate([{"name": "sum"}, {"name": "total", "aliases": ["sum"]}], 1):
            schema = {"type": "record", "name": "Bill", "fields": [field | {"type": "int"}]}
            schema_id = registry.register_schema("bills-value", Schema(json.dumps(schema), "AVRO"))
            producer = producer_for(broker)
            producer.produce("bills", b"\0" + schema_id.to_bytes(4) + bytes([2 * count]))
            producer.flush()
            broker.alter("bills", *TABLE_CONFIGS)
            broker.wait_for_rows("bills", count)
    with duckdb_reader(broker.catalog) as connection:
        rows = connection.sql('SELECT value FROM tidings.topics.bills ORDER BY "offset"').fetchall()
        assert rows == [({"total": 1},), ({"total": 2},)]


@pytest.mark.extended
def test_rebuild_changes_type_after_topic_is_purged(broker: TableBroker) -> None:
    send(broker, "prices", {"total": 4})
    broker.alter("prices", *TABLE_CONFIGS, "table.types=value.total:long")
    broker.wait_for_rows("prices", 1)
    send(broker, "prices", {"total": 7.5})
    broker.wait_for_rows("prices", 2)
    broker.run("topics", "purge", "prices", "--before=2", "--yes")
    query = 'SELECT value.total, raw FROM tidings.topics.prices ORDER BY "offset"'
    with duckdb_reader(broker.catalog) as connection:
        assert connection.execute(query).fetchall() == [(4, None), (None, b'{"total": 7.5}')]
        output = broker.run("tables", "rebuild", "prices", "--types", "value.total:double")
        assert output.endswith("rebuilt the table prices\n")
        send(broker, "prices", {"total": 0.5})
        broker.wait_for_rows("prices", 3)
        assert connection.execute(query).fetchall() == [(4, None), (7.5, None), (0.5, None)]


@pytest.mark.extended
@pytest.mark.skipif(sys.platform != "linux", reason="requires /proc")
@pytest.mark.parametrize("is_busy", [False, True])
def test_table_grows_after_worker_is_killed(broker: TableBroker, is_busy: bool) -> None:
    topic = f"killed-{is_busy}"
    send(broker, topic, {"n": 0})
    broker.alter(topic, *TABLE_CONFIGS)
    broker.wait_for_rows(topic, 1)
    child_lists = Path(f"/proc/{broker.process.pid}/task").glob("*/children")
    (worker,) = [int(child) for children in child_lists for child in children.read_text().split()]
    if is_busy:
        os.kill(worker, signal.SIGSTOP)
        send(broker, topic, {"n": 1})
        # Wait longer than `table.interval`, so that the broker is using the stopped worker.
        produced_s = time.perf_counter()
        eventually(lambda: time.perf_counter() > produced_s + 2)
    os.kill(worker, signal.SIGKILL)
    eventually(lambda: not Path(f"/proc/{worker}").exists())
    send(broker, topic, {"n": 2})
    broker.wait_for_rows(topic, 2 + is_busy)
    assert broker.process.poll() is None


@pytest.mark.extended
@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("POST", "v1/namespaces/topics/tables"),
        ("POST", "v1/namespaces/topics/tables/orders"),
        ("DELETE", "v1/namespaces/topics/tables/orders"),
        ("PUT", "tidings/table/0/1"),
        ("GET", "tidings/table/0/1"),
    ],
)
def test_external_writes_and_unsigned_reads_are_rejected(
    catalog: str, method: str, path: str
) -> None:
    with pytest.raises(HTTPError) as error:
        urllib.request.urlopen(urllib.request.Request(f"{catalog}/{path}", b"", method=method))
    with error.value as response:
        assert response.code == 403
        assert re.search("Only the brokers write tables|Sign requests", response.read().decode())
