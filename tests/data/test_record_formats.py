"""The topic config `record.formats` decodes keys, values and headers that carry no schema id."""

import json
import struct
from datetime import UTC, datetime

import pyarrow as pa
import pytest
from confluent_kafka.serialization import DoubleSerializer, IntegerSerializer

from tests.support.iceberg.in_memory_table import InMemoryTable
from tests.support.realistic_records import record
from tests.support.schema_catalogs import batch_of, catalog_of, framed
from tidings.data.columns.column import ColumnPurpose
from tidings.data.columns.converter import Converter
from tidings.data.columns.registered.schemas import Schemas
from tidings.data.schemas.decoding import Decoder
from tidings.data.schemas.lookup import origins_of
from tidings.data.schemas.parsed_schema import JsonDialect
from tidings.errors import InvalidRequest
from tidings.inputs.record_formats import Format, parse_formats

PROTO = 'syntax = "proto3"; package shop; message A { int32 a = 1; } message B { string b = 1; }'
CATALOG = catalog_of(record("R", id="long"), PROTO, subject="s")

MINUTE = "1970-01-01T00:01:00Z"


def views_of(format_, values, catalog=CATALOG):
    """Return the records as JSON or the reason why not, and the rows and warnings of a query."""
    origin = origins_of("t", parse_formats(f"value:{format_}"))["value"]
    decoded = [Decoder(catalog).to_json(origin, v, None, JsonDialect.PRINTED) for v in values]
    converter = Converter(
        "t", Schemas(lambda: catalog), ColumnPurpose.QUERY, formats=f"value:{format_}"
    )
    converter.learn([batch := batch_of(values)])
    rows = converter.until_stable(
        lambda: pa.Table.from_batches(converter.convert(batch), converter.schema)
    )
    printed = [each.reason or json.loads(each.value) for each in decoded]
    return printed, rows, converter.warnings("t")


def as_json(cell):
    if isinstance(cell, dict):
        return {name: as_json(item) for name, item in cell.items()}
    is_time = isinstance(cell, datetime)
    return cell.astimezone(UTC).isoformat().replace("+00:00", "Z") if is_time else cell


@pytest.mark.parametrize(
    ("format_", "data", "expected"),
    [
        ("short", b"\xff\xfe", -2),
        ("int", IntegerSerializer()(-7), -7),
        ("long", struct.pack(">q", -(2**63)), -(2**63)),
        ("long", framed(b"\2\0\0"), 2**24 + 2**17),
        ("bigint", b"\0\x80", 128),
        ("float", struct.pack(">f", -4.5), -4.5),
        ("double", DoubleSerializer()(-0.1), -0.1),
        ("boolean", b"\1", True),
        ("string", b'{"a": 1}', '{"a": 1}'),
        ("string", framed(b"\2"), framed(b"\2").decode()),
        ("schema(s@1)", b"\x0e", {"id": 7}),
        ("schema(s@2, A)", b"\x08\7", {"a": 7}),
        ("windowed", b"ada" + struct.pack(">q", 60_000), {"key": "ada", "window_start": MINUTE}),
        (
            "windowed",
            framed(b"\x0e") + struct.pack(">q", 60_000),
            {"key": {"id": 7}, "window_start": MINUTE},
        ),
        (
            "windowed-changelog",
            b'{"a": 1}' + struct.pack(">qi", 60_000, 3),
            {"key": {"a": 1}, "window_start": MINUTE, "sequence": 3},
        ),
        (
            "session(schema(s, B))",
            b"\x0a\1x" + struct.pack(">qq", 60_000, 0),
            {"key": {"b": "x"}, "window_start": "1970-01-01T00:00:00Z", "window_end": MINUTE},
        ),
        ("schema(s, shop.B)", b"\x0a\1x", {"b": "x"}),
        ("schema(s, A)", b"", {"a": 0}),
        ("schema(s, A)", framed(b"\0\x08\7", 2), {"a": 7}),
    ],
)
def test_json_and_columns_have_the_decoded_value(format_, data, expected):
    printed, rows, warnings = views_of(format_, [data])
    assert (printed, warnings) == ([expected], [])
    assert as_json(rows["value"][0].as_py()) == expected


def test_avro_without_an_id_may_begin_with_a_zero_byte():
    printed, rows, _ = views_of(
        "schema(t-value)", [b"\0", b"\2"], catalog_of(record("R", id="long"))
    )
    assert printed == rows["value"].to_pylist() == [{"id": 0}, {"id": 1}]


@pytest.mark.parametrize(
    ("format_", "good", "bad", "reason"),
    [
        ("long", bytes(8), b"abc", "expected 8 bytes, not 3"),
        ("int", bytes(4), bytes(8), "expected 4 bytes, not 8"),
        ("bigint", b"\1", b"", "expected 1 to 8 bytes"),
        ("boolean", b"\0", b"\2", "0 or 1"),
        ("string", b"a", b"\xff", "invalid start byte"),
        ("session", bytes(16), bytes(15), "at least 16 bytes"),
        ("windowed", bytes(8), b"no window here", "not the time of a window"),
        ("windowed", bytes(8), bytes(16), "windowed(long)"),
        ("schema(s, A)", b"", b"\x08", "invalid shop.A message"),
    ],
)
def test_record_in_another_format_keeps_its_bytes(format_, good, bad, reason):
    printed, rows, (warning,) = views_of(format_, [bad, good, good])
    assert reason in printed[0]
    assert rows["raw"].to_pylist() == [bad, None, None]
    assert warning.startswith("1 value of t did not fit")


@pytest.mark.parametrize(
    ("format_", "reason"),
    [
        ("schema(s@3)", "that version was not found"),
        ("schema(x)", "that subject was not found"),
        ("schema(s)", "Choose one of: shop.A, shop.B"),
    ],
)
def test_unusable_schema_is_explained(format_, reason):
    printed, rows, warnings = views_of(format_, [b"\x08\1"])
    assert reason in printed[0]
    assert reason in warnings[-1]
    assert rows["raw"].to_pylist() == [b"\x08\1"]


def message(fields):
    return f'syntax = "proto3"; message M {{ {fields} }}'


@pytest.mark.parametrize(
    ("later", "warns"),
    [
        (record("R", id="long", price="int") | {"doc": "An order."}, False),
        (record("R", id="int", price="int", note=["null", "string"]), False),
        (record("R", id="int"), False),
        (record("R", price="int", discount="int"), True),
        (record("R", id="int", note=["null", "string"], price="int"), True),
        (record("R", id="int", price=["null", "int"]), True),
        (message("int64 price = 1; string note = 2;"), False),
        (message("sint32 price = 1;"), True),
        (message("int32 id = 1; int32 price = 2;"), True),
    ],
)
def test_old_record_keeps_its_value_or_gets_a_warning(later, warns):
    first, data = record("R", id="int", price="int"), b"\4\xd8\4"
    if isinstance(later, str):
        first, data = message("int32 price = 1;"), b"\x08\xac\2"
    catalog = catalog_of(first, later, subject="s")
    for format_ in "schema(s@1)", "schema(s)":
        printed, rows, warnings = views_of(format_, [data], catalog)
        if warns and format_ == "schema(s)":
            assert "as in schema(s@1)" in warnings[-1]
            assert "s@1" in views_of("windowed(schema(s))", [data + bytes(8)], catalog)[2][-1]
        else:
            assert (printed[0]["price"], rows["value"][0]["price"].as_py(), warnings) == (
                300,
                300,
                [],
            )


def test_subject_may_have_an_at_sign_in_its_name():
    catalog = catalog_of(record("R", id="long"), subject="s@2")
    assert views_of("schema(s@2)", [b"\2"], catalog)[0] == [{"id": 1}]


def test_table_keeps_header_bytes_and_takes_a_new_format_in_a_rebuild():
    table, keys = InMemoryTable(), [struct.pack(">q", number) for number in (1, 2)]
    table.append([b"a"], keys=keys[:1])
    table.formats = "key:long, header.n:int"
    table.append([b"b"], keys=keys[1:], headers=[("n", b"\0\0\0\7"), ("n", b"x")])
    assert table.column("key") == keys
    for _ in range(2):
        table.rebuild("")
        assert table.column("key") == [1, 2]
    assert table.column("headers")[1] == [
        {"key": "n", "value": "7", "raw": b"\0\0\0\7"},
        {"key": "n", "value": "x", "raw": None},
    ]


def test_named_header_overrides_the_preset():
    text = 'header."a:b, c":long, header.kafka_deliveryAttempt : short,headers:spring'
    headers = parse_formats(text).headers
    assert (headers["a:b, c"], headers["kafka_deliveryAttempt"]) == (
        Format("long"),
        Format("short"),
    )
    assert headers["retry_topic-backoff-timestamp"] == Format("bigint")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("long", "expected key:FORMAT"),
        ("key:lng", "'lng' is not a format"),
        ("key:long(8)", "is not a format"),
        ("key:long, key:int", "key has two formats"),
        ("header.n:windowed", "is not a format here"),
        ("key:windowed(session)", "is not a format here"),
        ("key:windowed(long", "expected key:FORMAT"),
        ("value:schema", r"expected schema\(SUBJECT\)"),
        ("headers:long", "expected headers:spring"),
    ],
)
def test_invalid_config_is_rejected(text, message):
    with pytest.raises(InvalidRequest, match=message):
        parse_formats(text)
