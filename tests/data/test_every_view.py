"""Each kind of record gives the same value in every view, with the real processes."""

import json
import struct

import pyarrow.parquet as pq
import pytest
from click.testing import CliRunner
from confluent_kafka import Producer
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

from tests.support.iceberg.table_broker import duckdb_reader, running_broker
from tests.support.realistic_records import FLAT_PROTO, TOPICS, Topic, flat_order
from tests.support.servers.consoles import CSRF_HEADER, running_console
from tidings.cli import main

pytestmark = pytest.mark.real

RECORD_COUNT = 12

MONEY_PROTO = FLAT_PROTO.replace(
    "message Order {",
    'import "confluent/type/decimal.proto"; message Order { confluent.type.Decimal fee = 9;',
)

KINDS = {
    "avro": TOPICS["avro_nested"],
    "protobuf": TOPICS["protobuf_map"],
    "built_in_import": Topic("PROTOBUF", MONEY_PROTO, flat_order),
    "json_schema": Topic("JSON", '{"type": "object"}', flat_order),
    "no_id": TOPICS["protobuf_flat"],
}

FORMATS = "key:windowed(long), value:schema(no_id-proto), headers:spring"
OFFSET_HEADER = "kafka_dlt-original-offset"


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with running_broker(tmp_path_factory.mktemp("data")) as running:
        producer = Producer({"bootstrap.servers": running.address})
        with SchemaRegistryClient({"url": running.registry}) as registry:
            for name, kind in KINDS.items():
                subject = "no_id-proto" if name == "no_id" else f"{name}-value"
                schema_id = registry.register_schema(subject, Schema(kind.schema, kind.schema_type))
                for number, payload in enumerate(kind.payloads(RECORD_COUNT)):
                    if name == "no_id":
                        key = struct.pack(">qq", number, 60_000)
                        headers = [(OFFSET_HEADER, struct.pack(">q", 1000 + number))]
                        producer.produce(name, payload[1:], key, headers=headers)
                    else:
                        producer.produce(name, b"\0" + schema_id.to_bytes(4) + payload)
        producer.flush()
        running.alter("no_id", f"record.formats={FORMATS}")
        for name in KINDS:
            running.alter(name, "table.enable=true", "table.interval=1s")
        yield running


@pytest.fixture(scope="module")
def console(broker):
    with running_console("--broker", broker.address) as running:
        yield running


def json_lines(broker, *arguments):
    result = CliRunner().invoke(main, [*arguments, "--broker", broker.address])
    assert (result.exit_code, result.stderr) == (0, "")
    return [json.loads(line) for line in result.stdout.splitlines()]


def rows_in_console(console, query):
    _, body = console.request("/api/sql", {"q": query}, headers=CSRF_HEADER)
    answer = json.loads(body.splitlines()[-1])
    assert answer.get("warnings") == [], answer
    return answer["rows"]


@pytest.mark.extended
def test_all_views_agree(broker, console, tmp_path):
    query = " union all ".join(
        f"select '{name}' as topic, list(value.status order by \"offset\") from {{0}}{name}"
        for name in KINDS
    )
    in_sql = [[*row.values()] for row in json_lines(broker, "sql", query.format(""), "--json")]
    assert sorted(rows_in_console(console, query.format(""))) == sorted(in_sql)
    for name in KINDS:
        broker.wait_for_rows(name, RECORD_COUNT)
    with duckdb_reader(broker.catalog) as reader:
        in_tables = reader.sql(query.format("tidings.topics.")).fetchall()
    assert dict(in_tables) == dict(in_sql)
    for name, statuses in in_sql:
        assert len(statuses) == RECORD_COUNT
        assert set(statuses) == {"NEW", "PAID", "SENT"}
        printed = json_lines(broker, "consume", name, "--decode")
        assert [value["status"] for value in printed] == statuses
        paid = json_lines(broker, "consume", name, "--decode", "--where", "value.status = 'PAID'")
        assert paid == [value for value in printed if value["status"] == "PAID"]
        shown, _ = console.lines(name, order="oldest")
        assert [json.loads(record["value"]["text"])["status"] for record in shown] == statuses
        broker.run("export", name, "--to", str(file := tmp_path / f"{name}.parquet"))
        assert [value["status"] for value in pq.read_table(file)["value"].to_pylist()] == statuses


def test_formats_of_keys_and_headers_apply_in_every_view(broker, console):
    key = {"key": 7, "window_start": "1970-01-01T00:01:00Z"}
    condition = f'key.key = 7 and headers."{OFFSET_HEADER}" = 1007'
    (line,) = json_lines(broker, "consume", "no_id", "--decode", "--json", "--where", condition)
    assert (line["key"], line["headers"]) == (key, [[OFFSET_HEADER, "1007"]])
    (shown,), _ = console.lines("no_id", filter=condition)
    assert (json.loads(shown["key"]["text"]), shown["headers"][0][1]["text"]) == (key, "1007")
    query = (
        f"select key.key, epoch(key.window_start), header(headers, '{OFFSET_HEADER}') from no_id"
    )
    assert rows_in_console(console, query)[7] == [7, 60, "1007"]


def test_console_produces_in_the_formats_of_a_topic(broker, console):
    formats = "key:long, value:schema(no_id-proto), header.n:short"
    broker.run("topics", "create", "edited", f"--config=record.formats={formats}")
    assert console.get("topics/edited/schemas")["key"]["schema"] == "the format long"

    def record(key):
        key, value, header = ({"text": t, "has_format": True} for t in (key, '{"id": 5}', "258"))
        return {"key": key, "value": value, "headers": [["n", header], ["other", header]]}

    status, body = console.request("/api/topics/edited/records", method="POST", body=record("1.5"))
    assert (status, b"is not of the type long" in body) == (400, True)
    console.send("POST", "topics/edited/records", record("7"))
    (line,) = json_lines(broker, "consume", "edited", "--json")
    assert (line["key"], line["value"]) == ("\0" * 7 + "\7", "\x08\5")
    assert line["headers"] == [["n", "\1\2"], ["other", "258"]]


@pytest.mark.extended
def test_refused_rebuild_fails_the_command_and_the_table_goes_on(broker):
    configs = "record.formats=value:bigint", "table.enable=true", "table.interval=1s"
    broker.run("topics", "create", "padded", *(f"--config={config}" for config in configs))
    producer = Producer({"bootstrap.servers": broker.address})
    for count, format_, status in (1, "double", 1), (2, "bigint", 0):
        producer.produce("padded", bytes(8))
        producer.flush()
        broker.wait_for_rows("padded", count)
        broker.alter("padded", f"record.formats=value:{format_}")
        result = CliRunner().invoke(main, ["tables", "rebuild", "padded", "-b", broker.address])
        assert (result.exit_code, "is unchanged" in result.stderr) == (status, bool(status))


@pytest.mark.extended
def test_local_imports_of_a_proto_file_are_registered(broker, tmp_path, monkeypatch):
    files = {
        "order": 'import "shop/item.proto"; import "shop/money.proto"; /* import "../x"; */ '
        "message Order { Item item = 1; Money fee = 2; }",
        "item": 'import public "shop/money.proto"; message Item { Money price = 1; }',
        "money": 'import "google/type/date.proto"; message Money { int32 cents = 1; }',
        "loop": 'import "shop/loop.proto";',
        "outside": 'import "../shop/money.proto";',
    }
    (tmp_path / "shop").mkdir()
    for name, text in files.items():
        (tmp_path / f"shop/{name}.proto").write_text(f'syntax = "proto3"; {text}')

    def output(command, name, *options):
        file, url = str(tmp_path / f"shop/{name}.proto"), f"--schema-registry={broker.registry}"
        return CliRunner().invoke(main, ["schemas", command, name, file, url, *options]).output

    assert "--proto-path" in output("register", "order")
    assert "is new or has changed" in output("check", "order", f"-I{tmp_path}")
    assert "registered order version 1" in output("register", "order", f"-I{tmp_path}")
    monkeypatch.chdir(tmp_path)
    assert "registered order version 1" in output("register", "order")
    assert output("check", "order") == "compatible\n"
    assert "circular" in output("register", "loop")
    assert "must be relative" in output("register", "outside")
    order = {"item": {"price": {"cents": 5}}}
    arguments = ["produce", "imported", "--schema=order", "-b", broker.address]
    CliRunner().invoke(main, arguments, json.dumps(order))
    assert json_lines(broker, "consume", "imported", "--decode") == [order]
