"""Commands choose a record's schema by its topic, and keep the record's type."""

import json

import pytest

from tests.support.iceberg.in_memory_table import InMemoryTable
from tidings.data.schemas.catalog import Catalog
from tidings.data.schemas.decoding import Decoder
from tidings.data.schemas.lookup import Origin
from tidings.data.schemas.topic_records import SCHEMA, TOPIC, RecordKey, SchemaVersion
from tidings.embedded import NewRecord

PROTO = 'syntax = "proto3"; message Locked { int64 id = 1; } message Unlocked { int64 id = 1; }'


def avro(name, *fields):
    definitions = [{"name": f, "type": "long"} if isinstance(f, str) else f for f in fields]
    return {"type": "record", "name": name, "fields": definitions}


def version(subject, schema_id, schema, number=1, **more):
    if isinstance(schema, str):
        return SchemaVersion(subject, number, schema_id, schema, "PROTOBUF")
    return SchemaVersion(subject, number, schema_id, json.dumps(schema), **more)


def schema_records(*versions):
    return Catalog().records({RecordKey(SCHEMA, v.subject, v.version): v for v in versions})


def framed(schema_id, *numbers):
    return b"\0" + schema_id.to_bytes(4) + bytes(2 * number for number in numbers)


@pytest.fixture
def kafka(module_broker):
    module_broker.reset()
    return module_broker


def publish(kafka, versions, values):
    for topic in TOPIC, "orders":
        kafka.create_topic(topic)
    kafka.append(TOPIC, [NewRecord(value, key) for key, value in schema_records(*versions)])
    kafka.append("orders", values)


def lines(result):
    return [json.loads(line) for line in result.stdout.splitlines()]


A, B = avro("A", "a"), avro("B", "b")
RENAMED = avro("A", {"name": "c", "type": "long", "aliases": ["a"]})


@pytest.mark.parametrize(
    ("versions", "expected"),
    [
        ([version("x-value", 1, A), version(":.t:orders-value", 1, B)], {"b": 7}),
        ([version("orders-value", 1, A), version(":.t:x-value", 1, B)], {"a": 7}),
        ([version("x-value", 1, A), version(":.t:orders-shop.B", 1, B)], {"b": 7}),
        ([version("A", 1, A), version(":.t:B", 1, B), version(":.t:orders-key", 2, A)], {"b": 7}),
        ([version(":.t:B", 1, B)], {"b": 7}),
        ([version("A", 1, A), version(":.t:A", 1, A)], {"a": 7}),
        ([version("A", 1, A), version(":.t:B", 1, B)], {"a": 7}),
        ([version(":.s:A", 1, A), version(":.t:B", 1, B)], None),
        ([version("orders-value", 1, A), version(":.t:orders-value", 1, B)], None),
        (
            [version("orders-value", 1, A, deleted=True), version(":.t:orders-value", 1, B)],
            {"b": 7},
        ),
        (
            [
                version("orders-value", 1, A),
                version("orders-value", 2, RENAMED, 2),
                version("x-value", 1, A),
            ],
            {"a": 7, "c": 7},
        ),
        (
            [
                version("orders-value", 1, A),
                version("x-value", 1, A),
                version("x-value", 2, RENAMED, 2),
            ],
            {"a": 7},
        ),
        (
            [
                version("orders-value", 3, B),
                version("x-value", 1, A),
                version("x-value", 2, RENAMED, 2),
            ],
            {"a": 7},
        ),
        (
            [version("A", 1, A), version("A", 2, RENAMED, 2), version("x-value", 1, A)],
            {"a": 7, "c": 7},
        ),
    ],
)
def test_schema_and_renames_come_from_the_topics_subject(versions, expected):
    catalog = Catalog()
    for record in schema_records(*versions):
        catalog.apply(*record)
    decoded = Decoder(catalog).to_value(Origin("orders", "value"), framed(1, 7))
    assert (decoded.value, decoded.is_ambiguous) == (expected, expected is None)


def test_ambiguous_record_keeps_its_bytes_with_a_warning(run, kafka):
    publish(kafka, [version(":.s:A", 1, A), version(":.t:B", 1, B)], [framed(1, 7)])
    results = [
        run("consume", "orders", "--decode"),
        run("consume", "orders", "--where", "value is not null"),
        run("sql", "select raw from orders", "--format", "csv"),
    ]
    for result in results:
        assert result.stdout_bytes.endswith(framed(1, 7) + b"\n")
        assert (
            "the schema id 1 is ambiguous: it is in the subjects :.s:A and :.t:B" in result.stderr
        )


def test_topic_without_subject_uses_default_context_with_one_warning(run, kafka):
    publish(kafka, [version("A", 1, A), version(":.t:B", 1, B)], [framed(1, 7)] * 2)
    results = [
        run("consume", "orders", "--decode"),
        run("consume", "orders", "--decode", "--where", "value.a = 7"),
        run("sql", "select value.a from orders", "--json"),
    ]
    for result in results:
        assert lines(result) == [{"a": 7}] * 2
        assert result.stderr.count("decoded with A from the default context, although") == 1


def test_filter_follows_renames_as_queries_do(run, kafka):
    versions = [version("orders-value", 1, A), version("orders-value", 2, RENAMED, 2)]
    publish(kafka, versions, [framed(1, 7), framed(2, 7), framed(2, 8)])
    result = run("consume", "orders", "--decode", "--where", "value.c = 7")
    assert lines(result) == [{"a": 7}, {"c": 7}]


LOCKED, UNLOCKED = avro("Locked", "id"), avro("Unlocked", "id")
ENVELOPE = avro("Event", {"name": "event", "type": [LOCKED, UNLOCKED]})


@pytest.mark.parametrize(
    ("schema", "values", "options"),
    [
        (ENVELOPE, [framed(1, 0, 7), framed(1, 1, 7)], []),
        (
            PROTO,
            [framed(1, 0) + b"\x08\7", framed(1, 1, 1) + b"\x08\7\x78\1"],
            ["--message=Unlocked"],
        ),
    ],
    ids=["avro", "protobuf"],
)
def test_decoded_records_are_produced_unchanged(run, kafka, schema, values, options):
    publish(kafka, [version("orders-value", 1, schema)], values)
    text = run("consume", "orders", "--decode").stdout
    run("produce", "copy", "--schema=orders-value", *options, stdin=text)
    assert [record.value for record in kafka.records("copy")] == values


def test_types_of_separate_schemas_are_told_apart(run, kafka):
    publish(
        kafka, [version("L", 1, LOCKED), version("U", 2, UNLOCKED)], [framed(1, 7), framed(2, 7)]
    )
    assert lines(run("sql", "select unnest(value) from orders order by offset", "--json")) == [
        {"id": 7, "@type": "Locked"},
        {"id": 7, "@type": "Unlocked"},
    ]
    assert "types Locked and Unlocked" in run("consume", "orders", "--decode").stderr


def test_type_and_schema_id_appear_only_on_request(run, kafka):
    envelope = avro("Event", {"name": "event", "type": [A, B]})
    versions = [version("orders-value", 1, envelope), version("L", 2, LOCKED)]
    publish(kafka, versions, [framed(1, 0, 7), framed(1, 1, 7), framed(2, 7)])
    assert "@" not in run("sql", "from orders", "--json").stdout
    fields = 'value."@type" as t, value."@schema_id" as s, value.event."@type" as e'
    assert lines(run("sql", f"select {fields} from orders order by offset", "--json")) == [
        {"t": "Event", "s": 1, "e": "A"},
        {"t": "Event", "s": 1, "e": "B"},
        {"t": "Locked", "s": 2, "e": None},
    ]
    condition = """value.event."@type" = 'B' or value."@schema_id" = 2"""
    result = run("consume", "orders", "--decode", "--where", condition)
    assert (lines(result), result.stderr) == ([{"event": {"b": 7}}, {"id": 7}], "")


@pytest.mark.parametrize(
    ("hints", "expected"),
    [
        ("", [None, "Unlocked", "Locked"]),
        ('value."@type":string', ["Locked", "Unlocked", "Locked"]),
    ],
)
def test_table_names_types_that_arrive_in_separate_commits(hints, expected):
    table = InMemoryTable()
    table.hints = hints
    for record in schema_records(version("L", 1, LOCKED), version("U", 2, UNLOCKED)):
        table.catalog.apply(*record)
    for schema_id in 1, 2, 1:
        table.append([framed(schema_id, 7)])
    assert [row["value"]["@type"] for row in table.rows()] == expected
    table.rebuild(hints)
    assert [(row["value"]["@type"], row["raw"]) for row in table.rows()] == [
        (t, None) for t in expected
    ]
