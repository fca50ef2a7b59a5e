"""Tests for `tidings produce` with data files and schemas, and for `tidings schemas`."""

import json
import re
import subprocess

import pytest
from click.testing import CliRunner
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.serialization import SerializationContext

from tidings.cli import main
from tidings.cli.records.produce_input import FORMATS

pytestmark = pytest.mark.real

ORDER = {
    "type": "record",
    "name": "Order",
    "fields": [
        {"name": "id", "type": "long"},
        {"name": "zip", "type": "string"},
        {"name": "note", "type": "string"},
        {
            "name": "total",
            "type": {"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2},
        },
        {"name": "score", "type": "double", "default": "NaN"},
    ],
}
SHOP = """syntax = "proto3"; package shop;
message Order { int64 id = 1; message Line { string sku = 1; } }
message Refund { int64 id = 1; string zip = 2; }
"""


@pytest.fixture
def kafka(module_broker):
    module_broker.reset()
    return module_broker


@pytest.fixture
def write(tmp_path):
    def write_file(name: str, text: str) -> str:
        (tmp_path / name).write_text(text, encoding="utf-8")
        return str(tmp_path / name)

    return write_file


@pytest.fixture
def schemas(kafka):
    def run_schemas(*arguments: str, status: int = 0):
        url = ["--schema-registry", kafka.schema_registry_url]
        result = CliRunner().invoke(main, ["schemas", *url, *arguments])
        assert result.exit_code == status, result.output
        return result

    return run_schemas


def stored(kafka, topic="orders"):
    return [(record.key, record.value) for record in kafka.records(topic)]


def test_csv_rows_become_json_records_keyed_by_field(run, kafka, write) -> None:
    text = "id;total\n007;1,5\n8;2\n"
    expected = [(b"007", b'{"id":"007","total":1.5}'), (b"8", b'{"id":"8","total":2}')]
    result = run("produce", "orders", "--file", write("orders.CSV", text), "--key-field", "id")
    assert result.stderr == "Columns: id (string), total (number)\n2 records acknowledged\n"
    assert stored(kafka) == expected
    run("produce", "piped", "--format", "csv", "--key-field", "id", stdin=text)
    assert stored(kafka, "piped") == expected


@pytest.mark.parametrize("name", ["events.json", "events.jsonl"])
@pytest.mark.parametrize("lines", [['{"a": 1}'], ['{"a": 1}', '{"b": 2.0}'], ["[1, 2]", "[3]"]])
def test_json_lines_are_sent_unchanged_with_a_constant_key(run, kafka, write, name, lines) -> None:
    file = write(name, "\n".join(lines) + "\n")
    run("produce", "orders", "--file", file, "--constant-key", "tenant-7")
    assert stored(kafka) == [(b"tenant-7", line.encode()) for line in lines]


@pytest.mark.parametrize("field", ["ordre_id", "customer.idd", "late", "tenant-7"])
def test_unknown_key_field_is_refused(run, write, field) -> None:
    file = write("orders.jsonl", '{"order_id": 1, "customer": {"id": 2}}\n{"late": 3}\n')
    result = run("produce", "orders", "--file", file, "--key-field", field, status=1)
    assert "Nothing was sent: line 1: there is no field" in result.stderr


@pytest.mark.parametrize("depth", [50_000, 200_000, 2_000_000])
@pytest.mark.parametrize(("opening", "closing"), [('{"key":', "}"), ("[", "]")])
@pytest.mark.parametrize(
    "options", ["--key-field key", "--key-field key.key", "--key-field key --format json", "--json"]
)
def test_deeply_nested_key_is_sent_or_refused_by_its_line(
    run, kafka, *, depth, opening, closing, options
) -> None:
    key = opening * depth + "1" + closing * depth
    line = f'{{"value": null, "key": {key}}}'
    result = run("produce", "orders", *options.split(), stdin=line, status=None)
    assert len(stored(kafka)) == 1 or re.search("Error: .*line 1", result.stderr), result.exception


def test_format_option_sends_file_whole_or_by_line(run, kafka, write) -> None:
    file = write("orders.csv", "a\rb\n")
    run("produce", "orders", "--file", file, "--format", "whole", "--constant-key", "k")
    run("produce", "orders", "--file", file, "--format", "lines")
    assert stored(kafka) == [(b"k", b"a\rb\n"), (None, b"a\rb")]


@pytest.mark.parametrize(
    ("options", "text", "key"),
    [
        (["--constant-key", "id"], '{"id": 1}', b"id"),
        (["--constant-key", "id", "--format", "csv"], "id\n1", b"id"),
        (["--key-field", "id"], '{"id": 1}', b"1"),
    ],
)
def test_key_option_decides_between_field_and_constant(run, kafka, *, options, text, key) -> None:
    result = run("produce", "orders", *options, stdin=text)
    assert [stored_key for stored_key, _ in stored(kafka)] == [key]
    assert "Warning" not in result.stderr


@pytest.mark.parametrize("options", [["--key", "id"], ["--key=id"], ["--key"]])
def test_ambiguous_key_option_is_refused_with_both_choices(run, kafka, options) -> None:
    error = run("produce", "orders", *options, stdin='{"id": 1}', status=2).stderr
    assert re.search("has no --key. Use --key-field FIELD .* or --constant-key KEY", error)
    assert stored(kafka) == []


@pytest.mark.parametrize("options", [[], ["--constant-key", "shop"], ["--format", "csv"]])
@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("a.csv", "1,apples\n2,pears\n"),
        ("a.tsv", "1\tapples\n"),
        ("a.csv", "1\n2\n"),
        ("a.csv", "Ann,ann@example.com\nBob,bob@example.com\n"),
        ("a.csv", "country,2023,2024\nNorway,5.5,5.6\n"),
        ("a.csv", "Updated,2026-01-31\ncountry,2022,2023,2024\nA,1,2,3\nB,1,2,3\n"),
    ],
)
def test_csv_without_a_clear_header_is_refused(run, kafka, write, *, name, text, options):
    error = run("produce", "orders", "--file", write(name, text), *options, status=1).stderr
    assert re.search("Nothing was sent.*--columns.*--skip-lines.*--format lines", error)
    assert stored(kafka) == []


def test_headerless_csv_is_sent_as_the_user_chooses(run, kafka, write) -> None:
    for options in ("--columns id,fruit", "--format lines", "--key-separator ,"):
        run("produce", "orders", "--file", write("a.csv", "1,apples\n"), *options.split())
    row = b'{"id":1,"fruit":"apples"}'
    assert stored(kafka) == [(None, row), (None, b"1,apples"), (b"1", b"apples")]


def test_numeric_header_loads_with_skip_lines(run, kafka, write) -> None:
    file = write("a.csv", "country,2023\nNorway,5.5\n")
    run("produce", "orders", "--file", file, "--key-field", "country", "--skip-lines", "0")
    assert stored(kafka) == [(b"Norway", b'{"country":"Norway","2023":5.5}')]


@pytest.mark.parametrize(
    ("name", "options"),
    [
        *((name, "") for name in ("a", "a.csv", "a.json", "a.jsonl", "a.parquet")),
        *((name, f"--format {each}") for name in ("a", "-") for each in FORMATS),
        ("a", "--json"),
        ("a.csv", "--key-field id --type total=number --skip-lines 2"),
    ],
)
def test_empty_input_loads_nothing(run, kafka, write, name, options) -> None:
    kafka.create_topic("orders", configs={"cleanup.policy": "compact"})
    file = name if name == "-" else write(name, "")
    result = run("produce", "orders", "--file", file, *options.split(), stdin="")
    assert (result.stderr, stored(kafka)) == ("0 records acknowledged\n", [])


@pytest.mark.parametrize("name", ["order.bin", "order.csv", "-"])
def test_binary_input_needs_a_format(run, kafka, tmp_path, name) -> None:
    (tmp_path / name).write_bytes(message := b"\n\x03ada\x10\x96\x01\x18\n%\0\0\x80?")
    command = ["produce", "orders", "--file", name if name == "-" else str(tmp_path / name)]
    error = run(*command, stdin=message, status=1).stderr
    assert re.search("binary data .* --format whole.* --format lines", error)
    assert stored(kafka) == []
    for choice in ("whole", "lines"):
        run(*command, "--format", choice, stdin=message)
    assert [value for _, value in stored(kafka)] == [message, *message.split(b"\n")[1:]]


def test_control_characters_can_separate_keys_and_cells(run, kafka, write) -> None:
    run("produce", "orders", "--key-separator", r"\0", stdin=b"a\0b\n")
    run("produce", "orders", "--delimiter", r"\x04", "--file", write("a.csv", "a\4b\nx\4y\n"))
    assert stored(kafka) == [(b"a", b"b"), (None, b'{"a":"x","b":"y"}')]


def test_file_as_an_argument_gets_advice(run) -> None:
    assert "use --file orders.csv" in run("produce", "orders", "orders.csv", status=2).stderr


@pytest.mark.parametrize(
    ("last_line", "options", "message"),
    [
        ('{"ID": 2}', ["--key-field", "id"], "line 3: there is no field 'id'. The fields are: ID"),
        ('{"id": null}', ["--key-field", "id"], "line 3: the field 'id' is empty"),
        (json.dumps("x" * 2000), [], "line 3 has about 2,018 bytes, but max.message.bytes"),
        ("{}", ["--partition", "1"], "orders has no partition 1"),
        ("{}", ["--delimiter", ";"], "apply only to CSV"),
    ],
    ids=lambda value: str(value)[:20],
)
def test_nothing_is_sent_from_an_invalid_file(run, kafka, write, *, last_line, options, message):
    kafka.create_topic("orders", configs={"max.message.bytes": "1000"})
    file = write("orders.jsonl", '{"id": 1}\n\n' + last_line)
    assert message in run("produce", "orders", "--file", file, *options, status=1).stderr
    assert stored(kafka) == []


def test_batches_respect_max_message_bytes_and_stop_at_oversized_line(run, kafka) -> None:
    kafka.create_topic("orders", configs={"max.message.bytes": "1000"})
    lines = [f"{number:0100}" for number in range(50)]
    result = run("produce", "orders", stdin="\n".join([*lines, "x" * 2000, "after\n"]), status=1)
    assert "50 records acknowledged" in result.stderr
    assert "line 51: " in result.stderr
    assert [value.decode() for _, value in stored(kafka)] == lines


def test_partition_and_repeated_headers_apply_to_all_records(run, kafka) -> None:
    kafka.create_topic("orders", partitions=3)
    run("produce", "orders", "--partition", "2", "--header", "h=1", "--header", "h=2", stdin="a")
    (record,) = kafka.records("orders")
    assert (record.partition, record.headers) == (2, (("h", b"1"), ("h", b"2")))


def test_header_without_a_value_is_null_as_in_kcat(run, kafka) -> None:
    run("produce", "orders", "-H", "null", "-H", "empty=", "-H", "urn:a=b=c", stdin="a")
    assert kafka.records("orders")[0].headers == (("null", None), ("empty", b""), ("urn:a", b"b=c"))


@pytest.mark.parametrize("header", ["", "=a", "source:web", "source: web"])
def test_header_without_a_name_or_in_the_style_of_rpk_is_refused(run, header) -> None:
    assert "NAME=VALUE" in run("produce", "orders", "-H", header, stdin="a", status=2).stderr


@pytest.mark.parametrize("line", ['{"id": 1}', '{"key": "a"}', '{"value": 1, "header": []}'])
def test_json_line_with_unrecognized_shape_is_rejected(run, kafka, line) -> None:
    kafka.create_topic("orders")
    assert "--format jsonl" in run("produce", "orders", "--json", stdin=line, status=1).stderr
    assert stored(kafka) == []


def test_timestamp_in_seconds_causes_a_warning(run) -> None:
    result = run("produce", "orders", "--json", stdin='{"value": 1, "timestamp": 1790000000}')
    assert "line 1 is dated 1970" in result.stderr


@pytest.mark.extended
def test_kcat_json_output_can_be_produced(run, kafka) -> None:
    lines = [
        {"key": "a", "value": "two apples", "headers": [["h", "1"], ["n", None]], "timestamp": 5},
        {"key": "a", "value": None},
    ]
    run("produce", "orders", "--json", stdin="\n".join(map(json.dumps, lines)))
    command = ["kcat", "-C", "-J", "-e", "-q", "-b", kafka.bootstrap_servers, "-t", "orders"]
    run("produce", "copy", "--json", stdin=subprocess.check_output(command))
    assert run("consume", "copy", "--json").stdout == run("consume", "orders", "--json").stdout
    assert stored(kafka, "copy") == [(b"a", b"two apples"), (b"a", None)]


def test_csv_is_produced_with_an_avro_schema(run, kafka, write, schemas) -> None:
    schemas("register", "orders-value", write("order.avsc", json.dumps(ORDER)))
    file = write("orders.csv", "id,zip,note,total\n1,10115,,12345678901234567890.25\n")
    run("produce", "orders", "--file", file, "--schema", "orders-value@1")
    with SchemaRegistryClient({"url": kafka.schema_registry_url}) as registry:
        context = SerializationContext("orders", "value")
        order = AvroDeserializer(registry)(stored(kafka)[0][1], context)
    assert list(map(str, order.values())) == ["1", "10115", "", "12345678901234567890.25", "nan"]
    # Filters see the decoded record, also without --decode.
    for options in ["--where", "value.total > 1e19"], ["--grep", '"zip": "10115"']:
        assert run("consume", "orders", "--format", "%o", *options).stdout == "0"
    result = run("produce", "orders", "--schema", "order-value", stdin="{}", status=1)
    assert "Did you mean orders-value?" in result.stderr
    result = run("produce", "orders", "--schema", "orders-value", stdin='{"id": "x"}', status=1)
    assert "line 1: the value does not fit its schema" in result.stderr


def test_rounding_by_schema_needs_an_option(run, kafka, write, schemas) -> None:
    schemas("register", "orders-value", write("order.avsc", json.dumps(ORDER)))
    file = write("orders.csv", "id,zip,note,total,score\n1,a,b,2,0.1\n1,a,b,2,9007199254740993\n")
    command = ["produce", "orders", "--file", file, "--schema", "orders-value"]
    error = run(*command, status=1).stderr
    assert "line 3: the schema changes the value, field score: 9007199254740993 is rounded" in error
    assert stored(kafka) == []
    assert "Warning" not in run(*command, "--allow-rounding").stderr
    assert len(stored(kafka)) == 2


def test_key_that_its_schema_rounds_is_refused(run, kafka, write, schemas) -> None:
    schemas("register", "floats", write("key.avsc", '"float"'))
    command = ["produce", "orders", "-K:", "--key-schema", "floats"]
    assert "changes the key: 16777217" in run(*command, stdin="16777217:a", status=1).stderr
    assert stored(kafka) == []


def test_csv_is_validated_before_anything_is_sent(run, kafka, write) -> None:
    kafka.create_topic("orders", configs={"max.message.bytes": "1000"})
    command = ["produce", "orders", "--key-field", "id", "--file"]
    for last_row, message in ("2," + "x" * 2000, "has about"), (",b", "the field 'id' is empty"):
        file = write("orders.csv", f"id,note\n1,a\n{last_row}\n")
        assert re.search(
            f"Nothing was sent: line 3.*{message}", run(*command, file, status=1).stderr
        )
    run(*command, write("orders.csv", f"id,note\n1,{'x' * 800}\n"))
    assert len(stored(kafka)) == 1


def test_protobuf_message_is_chosen_by_name(run, kafka, write, schemas) -> None:
    schemas("register", "shop", write("shop.proto", SHOP))
    command = ["produce", "orders", "--schema", "shop"]
    assert "shop.Order, shop.Refund" in run(*command, stdin='{"id": 7}', status=1).stderr
    run(*command, "--message", "Refund", "--format", "csv", stdin="id,zip\n7,1\n")
    run(*command, "--message", "shop.Order.Line", stdin='{"sku": "a"}')
    payloads = [value[5:] for _, value in stored(kafka)]
    assert payloads == [b"\x02\x02" + b"\x08\x07\x12\x011", b"\x04\x00\x00" + b"\x0a\x01a"]


def test_key_is_produced_with_a_json_schema(run, kafka, write, schemas) -> None:
    schemas("register", "keys", write("key.json", '{"type": "string"}'), "--type", "json")
    run("produce", "orders", "--key-schema", "keys", "--key-separator", ":", stdin="12:v")
    assert stored(kafka)[0][0][5:] == b'"12"'


def test_schemas_are_registered_checked_shown_and_deleted(write, schemas) -> None:
    first = write("first.json", json.dumps(ORDER))
    extended = {**ORDER, "fields": [*ORDER["fields"], {"name": "more", "type": "int"}]}
    second = write("second.avsc", json.dumps(extended))
    assert "does not exist" in schemas("check", "a/b", first).stderr
    for _ in range(2):
        assert schemas("register", "a/b", first).stdout == "registered a/b version 1, id 1\n"
    assert schemas("list").stdout.split()[4:] == ["a/b", "1", "1", "AVRO"]
    assert json.loads(schemas("show", "a/b").stdout) == ORDER
    assert "more" in schemas("check", "a/b", second, status=1).stdout
    assert "409" in schemas("register", "a/b", second, status=1).stderr
    assert "--type" in schemas("register", "c", write("s.json", '"string"'), status=2).stderr
    assert "--yes" in schemas("delete", "a/b", "--permanent", status=1).stderr
    schemas("delete", "a/b")
    schemas("delete", "a/b", "--permanent", "--yes")
    assert "40401" in schemas("show", "a/b", status=1).stderr
