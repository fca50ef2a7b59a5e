"""Plain JSON enters a topic with a registered schema only if the user says so."""

import json
import re

import pytest
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

from tidings.embedded import NewRecord

pytestmark = pytest.mark.real

ORDER = json.dumps({"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]})
SERIALIZED = b"\0\0\0\0\1\x0e"

INPUTS = {
    "csv": ("--format csv", "id\n7\n"),
    "lines": ("", '{"id": 7}\n'),
    "lines with keys": ("-K:", 'a:{"id": 7}\n'),
    "jsonl": ("--key-field id", '{"id": 7}\n'),
    "json": ("--format json", '[{"id": 7}]'),
    "whole": ("--format whole", '\n{\n  "id": 7\n}\n'),
    "document": ("--json", '{"value": {"id": 7}}'),
    "dump of a plain topic": ("--json", json.dumps({"value": '{"id": 7}'})),
    "dead letter": ("--json --resend", json.dumps({"value": '{"id": 7}'})),
}


@pytest.fixture
def kafka(module_broker):
    module_broker.reset()
    module_broker.create_topic("orders")
    return module_broker


@pytest.fixture
def register(kafka):
    def register_schema(subject="orders-value", text=ORDER, schema_type="AVRO"):
        with SchemaRegistryClient({"url": kafka.schema_registry_url}) as registry:
            registry.register_schema(subject, Schema(text, schema_type))

    return register_schema


def values(kafka):
    return [record.value for record in kafka.records("orders")]


def advice(error):
    return [option.split() for option in re.findall(r"add (--[^.]+)\.", error)]


@pytest.mark.parametrize("is_file", [True, False])
@pytest.mark.parametrize("name", INPUTS)
def test_plain_json_is_refused_and_both_remedies_work(
    run, kafka, register, tmp_path, *, name, is_file
):
    register()
    options, text = INPUTS[name]
    (path := tmp_path / "input").write_text(text)
    command = ["produce", "orders", *options.split(), "--file", str(path) if is_file else "-"]
    error = run(*command, stdin=text, status=1).stderr
    assert values(kafka) == []
    assert advice(error) == [["--schema", "orders-value"], ["--plain-json"]]
    for remedy in advice(error):
        run(*command, *remedy, stdin=text)
    serialized, plain = values(kafka)
    assert (serialized, json.loads(plain)) == (SERIALIZED, {"id": 7})


def test_late_json_stops_a_pipe_and_refuses_a_file(run, kafka, register, tmp_path):
    register()
    (path := tmp_path / "input").write_text(text := 'broken\n{"id":\n7\nlast\n')
    error = run("produce", "orders", "--file", str(path), status=1).stderr
    assert ("Nothing was sent: line 3" in error, values(kafka)) == (True, [])
    assert "--resume-at 3." in run("produce", "orders", stdin=text, status=1).stderr
    assert values(kafka) == [b"broken", b'{"id":']


@pytest.mark.parametrize(
    ("options", "data"),
    [
        ("", b"not a serialized record\n"),
        ("", b"\0\0\0\0\x63\xff"),
        ("--format whole", SERIALIZED),
        ("--json", b'{"value": {"base64": "AAAAAAEO"}}'),
        ("-K: -Z", b"tombstone:\n"),
        ("-H __value_schema_id=1", b'{"id": 7}\n'),
    ],
)
def test_other_records_need_no_option(run, register, options, data):
    register()
    result = run("produce", "orders", *options.split(), stdin=data)
    assert result.stderr == "1 record acknowledged\n"


@pytest.mark.parametrize("subject", ["old-orders-value", "orders-archive-value", "orders-key"])
def test_other_subjects_do_not_concern_the_values(run, kafka, register, subject):
    register(subject)
    run("produce", "orders", stdin='{"id": 7}\n')
    assert values(kafka) == [b'{"id": 7}']


def test_deleted_subject_does_not_count(run, kafka, register):
    register()
    with SchemaRegistryClient({"url": kafka.schema_registry_url}) as registry:
        registry.delete_subject("orders-value")
    run("produce", "orders", stdin='{"id": 7}\n')
    assert values(kafka) == [b'{"id": 7}']


@pytest.mark.parametrize(("text", "schema_type", "status"), [("{}", "JSON", 0), (ORDER, "AVRO", 1)])
def test_topic_can_declare_json_without_an_id(run, register, text, schema_type, status):
    register(text=text, schema_type=schema_type)
    run("topics", "alter", "orders", "--config", "record.formats=value:schema(orders-value)")
    run("produce", "orders", stdin='{"id": 7}\n', status=status)


@pytest.mark.parametrize("options", [[], ["--schema", "rows"]])
def test_key_of_a_row_needs_its_schema_too(run, kafka, register, options):
    register("rows")
    register("orders-key", '"string"')
    command = ["produce", "orders", "--format", "csv", "--constant-key", "ann", *options]
    error = run(*command, stdin="id\n7\n", status=1).stderr
    run(*command, *advice(error)[0], stdin="id\n7\n")
    assert [record.key for record in kafka.records("orders")] == [b"\0\0\0\0\2\6ann"]


@pytest.mark.parametrize("part", ["key", "value"])
def test_string_that_kcat_has_decoded_counts_as_json(run, register, part):
    line = json.dumps({"key": "ann", "payload": "text", f"{part}_schema_id": 1})
    assert "although it was decoded" in run("produce", "orders", "--json", stdin=line).stderr
    register(f"orders-{part}", '"string"')
    error = run("produce", "orders", "--json", stdin=line, status=1).stderr
    assert f"The {part} is plain JSON" in error


def test_resend_refuses_before_it_sends_any_letter(run, kafka, register):
    register()
    kafka.create_topic("dead")
    kafka.append("dead", [NewRecord(SERIALIZED)] * 600 + [NewRecord(b'{"id": 7}')])
    command = ["resend", "dead", "--to", "orders", "--yes"]
    error = run(*command, status=1).stderr
    assert ("offset 600" in error, advice(error), values(kafka)) == (True, [["--plain-json"]], [])
    run(*command, "--plain-json")
    assert len(values(kafka)) == 601


def test_resend_checks_the_original_of_a_letter_without_a_copy(run, kafka, register):
    register()
    kafka.append("orders", [b'{"id": 7}'])
    kafka.create_topic("dead")
    place = {"topic": b"orders", "partition": b"0", "offset": b"0"}
    kafka.append("dead", [NewRecord(None, None, {f"__dlq.errors.{n}": place[n] for n in place})])
    assert "plain JSON" in run("resend", "dead", "--yes", status=1).stderr
    assert len(values(kafka)) == 1


def test_only_a_lack_of_rights_excuses_reading_the_schemas(run, kafka, register):
    register()
    with kafka.fail("Fetch", "KAFKA_STORAGE_ERROR", times=100):
        error = run("produce", "orders", stdin="1\n", status=1).stderr
        assert ("Cannot read the schemas of orders" in error, values(kafka)) == (True, [])
        run("produce", "orders", *advice(error)[0], stdin="1\n")
    with kafka.fail("Fetch", "TOPIC_AUTHORIZATION_FAILED", times=100):
        run("produce", "orders", stdin="2\n")
    assert values(kafka) == [b"1", b"2"]
