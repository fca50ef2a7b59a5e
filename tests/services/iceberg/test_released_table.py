"""Tables of earlier releases can be read, appended to and rebuilt.

That of 3045ee27 contains 1,200 records such as {"n": 7, "city": "Köln", "item": {"id": 0}}, with
numbers stored as doubles. Every hundredth record is not JSON. The first 300 records of partition 0
were deleted from the topic.

b0504b2f wrote four tables: from JSON, Avro, Protobuf with `value:connect`, and `clicks` with the
formats `key:windowed, value:long`. Their topics have lost some records too.
"""

import struct
import tarfile
from pathlib import Path

import pytest
from confluent_kafka import Producer
from pyiceberg.catalog import load_catalog

from tests.support.iceberg.table_broker import duckdb_reader, running_broker

pytestmark = [pytest.mark.extended, pytest.mark.real]

ARCHIVE = Path(__file__).with_name("table_3045ee27.tar.xz")

JOIN = """
SELECT count(*), count(o.raw), sum(o.value.n), any_value(typeof(o.value.n)), sum(p.value.fee)
FROM tidings.topics.orders o LEFT JOIN tidings.topics.payments p ON p.value.n = o.value.n
"""


def test_released_table_supports_append_join_and_rebuild(tmp_path: Path) -> None:
    with tarfile.open(ARCHIVE) as archive:
        archive.extractall(tmp_path)
    (tmp_path / "tables").rename(tmp_path / "data")
    total = sum(n for n in range(1201) if n % 100 != 99)
    with (
        running_broker(tmp_path, "--retention-ms=-1") as broker,
        duckdb_reader(broker.catalog) as connection,
    ):
        producer = Producer({"bootstrap.servers": broker.address})
        producer.produce("orders", b'{"n": 1200, "tags": []}')
        producer.produce("payments", b'{"n": 7, "fee": 2}')
        producer.flush()
        broker.alter("payments", "table.enable=true")
        broker.wait_for_rows("orders", 1201)
        broker.wait_for_rows("payments", 1)
        assert connection.sql(JOIN).fetchall() == [(1201, 12, total, "DOUBLE", 2)]
        table = load_catalog("tidings", uri=broker.catalog).load_table("topics.orders")
        assert table.properties["gc.enabled"] == "false"
        broker.run("tables", "rebuild", "orders", "--types=value.n:long")
        assert connection.sql(JOIN).fetchall() == [(1201, 12, total, "BIGINT", 2)]


def test_tables_without_readings_keep_their_rows_and_take_another_format(tmp_path: Path) -> None:
    with tarfile.open(ARCHIVE.with_name("tables_b0504b2f.tar.xz")) as archive:
        archive.extractall(tmp_path)
    (tmp_path / "tables").rename(tmp_path / "data")
    with running_broker(tmp_path, "--retention-ms=-1") as broker:
        catalog = load_catalog("tidings", uri=broker.catalog)

        def rows(topic):
            return catalog.load_table(("topics", topic)).scan().to_arrow().sort_by("time")

        for topic in "orders", "payments", "readings", "clicks":
            before = rows(topic)
            broker.run("tables", "rebuild", topic)
            assert (len(before), rows(topic)) == (600, before), topic
        broker.alter("clicks", "record.formats=key:windowed, value:double")
        broker.run("tables", "rebuild", "clicks")
        # The first five are negative, and so not a number.
        doubles = [struct.unpack(">d", number.to_bytes(8))[0] for number in range(595)]
        assert rows("clicks")["value"].to_pylist()[5:] == doubles
