"""Topics as Arrow tables and exports, read back with DuckDB."""

import asyncio
import json
from datetime import UTC, datetime
from pathlib import Path

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from click.testing import CliRunner, Result
from confluent_kafka import Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

import tidings
from tidings.cli import main
from tidings.data.columns import batches
from tidings.embedded import NewRecord
from tidings.errors import InvalidRequest
from tidings.testing import broker
from tidings.testing.real_broker import RunningBroker

pytestmark = pytest.mark.real

START_MS = 1_700_000_000_000


def order(number: int) -> NewRecord:
    value = {
        "id": number,
        "total": number / 4 if number % 2 else number,
        "tags": ["x"] * (number % 3),
    }
    headers = [("trace", b"%d" % number)]
    return NewRecord(json.dumps(value).encode(), b"k%d" % number, headers, START_MS + number)


ORDERS = [order(number) for number in range(100)]


def read_table(records: list[NewRecord | bytes], **options: object) -> pa.Table:
    async def main() -> pa.Table:
        async with tidings.open("memory:") as log:
            await log.create_topic("orders", 3)
            await log.append_many("orders", records)
            return await log.table("orders", **options)

    return asyncio.run(main())


def test_json_fields_become_struct_columns() -> None:
    table = read_table(ORDERS)
    assert table.schema.names == ["partition", "offset", "time", "key", "headers", "value"]
    assert str(table.schema.field("value").type) == (
        "struct<id: int64, total: double, tags: list<item: string>>"
    )
    by_id = {row["value"]["id"]: row for row in table.to_pylist()}
    assert sorted(by_id) == list(range(100))
    assert by_id[7]["value"] == {"id": 7, "total": 1.75, "tags": ["x"]}
    assert by_id[7]["key"] == "k7"
    assert by_id[7]["headers"] == [{"key": "trace", "value": "7"}]
    assert by_id[7]["time"] == datetime.fromtimestamp(START_MS / 1000, UTC).replace(
        microsecond=7000
    )


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ([b'{"a": 1}', b"text"], ['{"a": 1}', "text"]),
        ([b'{"a": 1}', None, b"\xff"], [b'{"a": 1}', None, b"\xff"]),
        ([b"{not json"], ["{not json"]),
        ([b'{"a": "\xff"}'], [b'{"a": "\xff"}']),
        ([], []),
    ],
    ids=str,
)
def test_non_json_values_are_unchanged(values: list, expected: list) -> None:
    table = read_table([NewRecord(value, b"one key") for value in values])
    assert table["value"].to_pylist() == expected


def test_table_is_limited_by_time_or_offset_range() -> None:
    first_time = datetime.fromtimestamp(START_MS / 1000, UTC)
    table = read_table(
        ORDERS,
        start=first_time.replace(microsecond=90_000),
        end=first_time.replace(microsecond=95_000),
    )
    assert sorted(row["id"] for row in table["value"].to_pylist()) == [90, 91, 92, 93, 94]
    plain = [b"%d" % number for number in range(10)]  # one batch in one partition
    table = read_table(plain, partition=0, start=2, end=5)
    assert table["value"].to_pylist() == ["2", "3", "4"]
    with pytest.raises(InvalidRequest, match="time zone"):
        read_table(plain, start=datetime(2026, 1, 1))  # noqa: DTZ001 -- deliberately naive


# tidings export ---------------------------------------------------------------------------------


def export(kafka: RunningBroker, *options: object) -> Result:
    arguments = ["export", "--broker", kafka.bootstrap_servers, *map(str, options)]
    return CliRunner().invoke(main, arguments)


def test_exported_topic_can_be_queried(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(batches, "CHUNK_BYTES", 700)  # forces inference across several chunks
    file = tmp_path / "orders.parquet"
    with broker(partitions=3) as kafka:
        kafka.create_topic("orders", 3)
        kafka.append("orders", ORDERS)
        result = export(kafka, "orders", "--to", file)
        assert result.output == f"100 records are in {file}\n"
        assert export(kafka, "orders", "--to", file).exit_code == 1
        assert "--overwrite" in export(kafka, "orders", "--to", file).output
        assert "must end in .parquet" in export(kafka, "orders", "--to", "orders.csv").output
    (totals,) = duckdb.sql(
        f"SELECT sum(value.total), max(value.id), max(time) FROM '{file}' WHERE len(value.tags) = 2"
    ).fetchall()
    expected = [
        json.loads(record.value)
        for record in ORDERS
        if record.value and b'"x", "x"' in record.value
    ]
    assert totals[0] == sum(value["total"] for value in expected)
    assert totals[1] == 98
    assert list(tmp_path.iterdir()) == [file]


def test_export_contains_only_committed_records_below_last_stable_offset(tmp_path: Path) -> None:
    file = tmp_path / "paid.parquet"
    with broker() as kafka:
        for name, end in [
            ("a", "abort"),
            ("b", "commit"),
            ("a", "commit"),
            ("b", "abort"),
            ("c", "open"),
        ]:
            producer = Producer(
                {"bootstrap.servers": kafka.bootstrap_servers, "transactional.id": name}
            )
            producer.init_transactions()
            producer.begin_transaction()
            producer.produce("paid", f"{name} {end}".encode())
            producer.flush()
            if end == "abort":
                producer.abort_transaction()
            elif end == "commit":
                producer.commit_transaction()
        kafka.append("paid", [b"after the open transaction"])
        assert export(kafka, "paid", "--to", file).exit_code == 0
        assert pq.read_table(file)["value"].to_pylist() == [
            "b commit",
            "a commit",
            "after the open transaction",
        ]


def test_export_decodes_avro_records_with_registered_schema(tmp_path: Path) -> None:
    schema = json.dumps(
        {
            "type": "record",
            "name": "Order",
            "fields": [
                {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
                {"name": "fruit", "type": ["null", "string"]},
            ],
        }
    )
    at = datetime(2026, 1, 31, tzinfo=UTC)
    with broker() as kafka:
        with SchemaRegistryClient({"url": kafka.schema_registry_url}) as registry:
            serialize = AvroSerializer(registry, schema)
            context = SerializationContext("orders", MessageField.VALUE)
            values = [serialize({"at": at, "fruit": fruit}, context) for fruit in ("quince", None)]
        kafka.create_topic("orders")
        kafka.append("orders", values)
        file = tmp_path / "orders.parquet"
        assert export(kafka, "orders", "--to", file).exit_code == 0
        # An undecodable record turns the column into JSON strings, not into bytes.
        kafka.append("orders", [b"oops", NewRecord(None)])
        mixed = tmp_path / "mixed.parquet"
        assert export(kafka, "orders", "--to", mixed).exit_code == 0
    assert pq.read_table(file)["value"].to_pylist() == [
        {"at": at, "fruit": "quince"},
        {"at": at, "fruit": None},
    ]
    *registered, text, tombstone = pq.read_table(mixed)["value"].to_pylist()
    assert [json.loads(value)["fruit"] for value in registered] == ["quince", None]
    assert (text, tombstone) == ("oops", None)
