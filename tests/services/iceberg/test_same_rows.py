"""SQL queries, Iceberg tables and exports of generated topics agree and lose no data.

The test uses only the command line, a Kafka client and external readers. To run more seeds:

    TIDINGS_TABLE_SEEDS=100 pytest tests/services/iceberg/test_same_rows.py
"""

import io
import json
import os
import urllib.request
from datetime import date
from decimal import Decimal
from pathlib import Path
from random import Random
from typing import NamedTuple

import fastavro
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from click.testing import CliRunner
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic

from tests.support.iceberg.table_broker import (
    TIMEOUT_S,
    TableBroker,
    duckdb_reader,
    eventually,
    running_broker,
)
from tests.support.row_oracle import recoverable
from tests.support.sweeps import sample
from tidings.cli import main

pytestmark = pytest.mark.real

SEEDS = range(int(os.environ.get("TIDINGS_TABLE_SEEDS", sample("1", sweep="4"))))

FORMATS = ("plain", "avro", "protobuf", "json schema")

ROUND_RECORDS = 40

QUERIES = [
    "select count(*), sum(value.id)::bigint, max('n' || value.id), max(value.id // 7) from {}",
    "select value.kind, count(*) from {} where value.id % 3 = 1 group by 1 order by 1",
    "select count(*) filter (len(value.tags) = 0), count(value.tags) from {}",
    "select count(*) from {0} a join {0} b using (key) where b.value.kind = 'b'",
    "select min(value.id) from {} where time >= timestamptz '2023-11-14 22:13:20.0605+00'",
]


def expected_results(records: list[Record]) -> list[list[tuple]]:
    """Return the results of `QUERIES`, computed without SQL."""
    decoded = [record for record in records if record.value is not None]
    values = [record.value for record in decoded]
    ids = [value["id"] for value in values]
    kinds = [value["kind"] for value in values if value["id"] % 3 == 1]
    tags = [value["tags"] for value in values if isinstance(value.get("tags"), list)]
    joined = [a for a in records for b in decoded if a.key == b.key and b.value["kind"] == "b"]
    return [
        [(len(records), sum(ids), max(f"n{number}" for number in ids), max(ids) // 7)],
        [(kind, kinds.count(kind)) for kind in sorted(set(kinds))],
        [(tags.count([]), len(tags))],
        [(len(joined),)],
        [(min(number for number in ids if number > 60),)],
    ]


class Record(NamedTuple):
    key: bytes
    data: bytes | None
    value: dict | None
    """The decoded value, or None for a tombstone or a malformed record."""


def avro_schema(*extra_fields: dict) -> dict:
    price = {"type": "bytes", "logicalType": "decimal", "precision": 64, "scale": 2}
    fields = {
        "id": "int",
        "kind": "string",
        "tags": {"type": "array", "items": "string"},
        "price": ["null", price],
        "stock": {"type": "map", "values": "long"},
    }
    definitions = [{"name": name, "type": type_} for name, type_ in fields.items()]
    return {"type": "record", "name": "Order", "fields": [*definitions, *extra_fields]}


AVRO = [avro_schema(), avro_schema({"name": "day", "type": {"type": "int", "logicalType": "date"}})]

PROTOBUF = """syntax = "proto3";
message Created { int64 id = 1; string kind = 2; repeated string tags = 3;
                  oneof by { string user = 4; int64 robot = 5; } }
message Paid { int64 id = 1; string kind = 2; int64 cents = 6; }"""

JSON_SCHEMA = {"type": "object", "properties": {"id": {"type": "integer"}, "late": {}}}


class Generator:
    """Creates the records of one topic."""

    def __init__(self, broker: TableBroker, seed: int) -> None:
        self.rng = Random(seed)
        self._broker = broker
        self._format = FORMATS[seed % len(FORMATS)]
        self._prefixes: dict[str, bytes] = {}

    def _prefix(self, kind: str, schema: object) -> bytes:
        text = schema if isinstance(schema, str) else json.dumps(schema)
        if text not in self._prefixes:
            request = urllib.request.Request(
                f"{self._broker.registry}/subjects/{kind}{len(self._prefixes)}/versions",
                json.dumps({"schema": text, "schemaType": kind}).encode(),
                {"Content-Type": "application/json"},
            )
            with urllib.request.urlopen(request) as response:
                self._prefixes[text] = b"\0" + json.load(response)["id"].to_bytes(4, "big")
        return self._prefixes[text]

    def record(self, number: int) -> Record:
        rng = self.rng
        key = b"k%d" % rng.randrange(60)
        if number and rng.random() < 0.06:
            return Record(key, rng.choice([None, b"poison", b"\xff{"]), None)
        value = {"id": number, "kind": rng.choice("abc"), "tags": ["x"] * rng.randrange(3)}
        is_late = number >= ROUND_RECORDS
        match self._format:
            case "avro":
                return Record(key, *self._avro(value, is_late=is_late))
            case "protobuf":
                return Record(key, *self._protobuf(value, is_late=is_late))
            case "plain":
                return Record(key, *self._json(value, b"", is_late=is_late))
        return Record(key, *self._json(value, self._prefix("JSON", JSON_SCHEMA), is_late=is_late))

    def _json(self, value: dict, prefix: bytes, *, is_late: bool) -> tuple[bytes, dict]:
        rng = self.rng
        optional = {
            "total": [4, 4, 4, 7.5, "n/a", None, 2**53 + 1],
            "user-agent": ["curl", "curl", 5, "5"],
            "before": [{"id": 7}, {"id": "x"}, None] if is_late else [None],
            "coupons": [[], [{"code": "x"}], [1]] if is_late else [[]],
            "address": [{"city": "Ulm"}, {"City": "Ulm"}] if is_late else [{"city": None}, {}],
            "late": [True, [True]] if is_late else [None],
        }
        value |= {
            name: rng.choice(choices) for name, choices in optional.items() if rng.random() < 0.3
        }
        return prefix + json.dumps(value).encode(), value

    def _avro(self, value: dict, *, is_late: bool) -> tuple[bytes, dict]:
        value["price"] = self.rng.choice([None, Decimal("1.50"), Decimal("1.50"), Decimal(10**40)])
        value["stock"] = {f"sku{self.rng.randrange(9)}": 1}
        if is_late:
            value["day"] = date(2026, 1, 31)
        stream = io.BytesIO()
        fastavro.schemaless_writer(stream, AVRO[is_late], value)
        return self._prefix("AVRO", AVRO[is_late]) + stream.getvalue(), value

    def _protobuf(self, value: dict, *, is_late: bool) -> tuple[bytes, dict]:
        common = b"\x08%c\x12\x01%s" % (value["id"], value["kind"].encode())
        if is_late and self.rng.random() < 0.3:
            payload = b"\x02\x02" + common + b"\x30\x09"
            value = {"id": value["id"], "kind": value["kind"], "cents": 9}
        else:
            member, member_fields = (
                (b"\x28\x03", {"robot": 3}) if is_late else (b"\x22\x01u", {"user": "u"})
            )
            payload = b"\0" + common + b"\x1a\x01x" * len(value["tags"]) + member
            value |= member_fields
        return self._prefix("PROTOBUF", PROTOBUF) + payload, value


Records = dict[tuple[int, int], Record]


def produce(broker: TableBroker, topic: str, generator: Generator) -> Records:
    """Produce three rounds of records, one table commit each; return the committed records."""
    admin = AdminClient({"bootstrap.servers": broker.address})
    committed: Records = {}
    for round_ in range(3):
        partitions = 1 if round_ < 2 else 2
        if round_ == 2:
            admin.create_partitions([NewPartitions(topic, partitions)])[topic].result(TIMEOUT_S)
        producer = Producer({"bootstrap.servers": broker.address, "transactional.id": topic})
        producer.init_transactions(TIMEOUT_S)
        for is_aborted in (True, False):
            producer.begin_transaction()
            for number in range(round_ * ROUND_RECORDS, (round_ + 1) * ROUND_RECORDS):
                record = generator.record(number)

                def on_delivery(_error, message, record=record, is_aborted=is_aborted) -> None:
                    if not is_aborted:
                        committed[message.partition(), message.offset()] = record

                options = {"timestamp": 1_700_000_000_000 + number, "on_delivery": on_delivery}
                producer.produce(topic, record.data, record.key, number % partitions, **options)
            producer.flush(TIMEOUT_S)
            (producer.abort_transaction if is_aborted else producer.commit_transaction)(TIMEOUT_S)
        broker.wait_for_rows(topic, len(committed))
    return committed


def remaining_offsets(broker: TableBroker, topic: str) -> list[tuple[int, int]]:
    """Return the partition and offset of every record still in the topic."""
    options = {"group.id": "unused", "enable.partition.eof": True, "enable.auto.commit": False}
    consumer = Consumer({"bootstrap.servers": broker.address, "fetch.wait.max.ms": 10, **options})
    consumer.assign([TopicPartition(topic, number, -2) for number in range(2)])
    positions, ends = [], 0
    while ends < 2:
        message = consumer.poll(TIMEOUT_S)
        if message.error() is None:
            positions.append((message.partition(), message.offset()))
        else:
            assert message.error().code() == KafkaError._PARTITION_EOF
            ends += 1
    consumer.close()
    return sorted(positions)


def run(broker: TableBroker, file: Path, *arguments: str) -> pa.Table:
    options = ["--to", str(file), "--overwrite", "--broker", broker.address]
    result = CliRunner().invoke(main, [*arguments, *options])
    assert result.exit_code == 0, (arguments, result.output)
    return pq.read_table(file)


def check_rows(rows: pa.Table, records: Records, reader: str) -> None:
    by_position = {(row["partition"], row["offset"]): row for row in rows.to_pylist()}
    assert len(rows) == len(records), reader
    assert sorted(by_position) == sorted(records), reader
    for position, (key, data, expected) in records.items():
        row = by_position[position]
        assert row["key"] == key.decode(), (reader, row)
        value = row["value"]
        if isinstance(value, dict):
            # SQL appends a suffix to fields whose names differ only in case.
            value = strip_case_suffixes(value)
            if expected is not None:
                assert (value["id"], value["kind"]) == (expected["id"], expected["kind"]), (
                    reader,
                    row,
                )
                assert type(value["id"]) is int, (reader, row)
        elif reader != "export":
            assert expected is None, f"{reader}: a type conflict nulled the whole row {row}"
        elif expected is not None and value != data:
            continue  # With malformed records in the topic, an export falls back to JSON strings.
        assert recoverable(data, expected, value, row.get("raw")), (reader, expected, row)


def strip_case_suffixes(value: object) -> object:
    if not isinstance(value, dict):
        return value
    return {name.removesuffix("_1"): strip_case_suffixes(item) for name, item in value.items()}


@pytest.fixture(scope="module")
def broker(tmp_path_factory: pytest.TempPathFactory):
    with running_broker(tmp_path_factory.mktemp("rows"), "--compaction-interval-ms=200") as running:
        yield running


@pytest.mark.extended
@pytest.mark.parametrize("seed", SEEDS)
def test_query_table_and_export_match_produced_records(broker, seed, tmp_path) -> None:
    topic, generator, file = f"t{seed}", Generator(broker, seed), tmp_path / "rows.parquet"
    cleanup = ("none", "retention", "compaction")[seed % 3]
    configs = {"table.enable": "true", "table.interval": "1s", "retention.ms": "-1"}
    admin = AdminClient({"bootstrap.servers": broker.address})
    admin.create_topics([NewTopic(topic, 1, 1, config=configs)])[topic].result(TIMEOUT_S)
    records = produce(broker, topic, generator)

    retained = sorted(records)
    if cleanup == "retention":
        retained = retained[generator.rng.randrange(ROUND_RECORDS) :]
        for deletion in admin.delete_records([TopicPartition(topic, *retained[0])]).values():
            deletion.result(TIMEOUT_S)
    elif cleanup == "compaction":
        retained = sorted(
            {(position[0], records[position].key): position for position in retained}.values()
        )
        compact = ("cleanup.policy=compact", "min.cleanable.dirty.ratio=0", "segment.ms=1")
        broker.alter(topic, *compact, f"delete.retention.ms={2**62}")
        eventually(lambda: remaining_offsets(broker, topic) == retained)
        broker.alter(topic, "cleanup.policy=delete")
    in_topic = {position: records[position] for position in retained}

    with duckdb_reader(broker.catalog) as connection:
        rows = connection.sql(f"from tidings.topics.{topic}").to_arrow_table()
        check_rows(rows, records, "table")
        for query, expected in zip(QUERIES, expected_results([*records.values()]), strict=True):
            assert connection.sql(query.format(f"tidings.topics.{topic}")).fetchall() == expected
    check_rows(run(broker, file, "sql", f"from {topic}"), in_topic, "query")
    check_rows(run(broker, file, "export", topic), in_topic, "export")
    for query, expected in zip(QUERIES, expected_results([*in_topic.values()]), strict=True):
        result = run(
            broker, file, "sql", "/*+ allow_null(value, value.id) */" + query.format(topic)
        )
        assert [tuple(row.values()) for row in result.to_pylist()] == expected, query
