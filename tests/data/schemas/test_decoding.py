"""Decoding of records to editable JSON, and encoding of that JSON back to records."""

import io
import json
from uuid import UUID

import fastavro
import pytest

from tidings.data.schemas.avro.schema import AvroSchema
from tidings.data.schemas.catalog import Catalog
from tidings.data.schemas.decoding import Decoder, schema_header
from tidings.data.schemas.guids import guid_of
from tidings.data.schemas.lookup import Origin
from tidings.data.schemas.parsed_schema import JsonDialect, SchemaSource
from tidings.data.schemas.topic_records import SCHEMA, RecordKey, SchemaVersion

ORIGIN = Origin("orders", "value")

AVRO = """
{"type": "record", "name": "shop.Order", "fields": [
  {"name": "id", "type": "long"},
  {"name": "at", "type": ["null", {"type": "long", "logicalType": "timestamp-millis"}]},
  {"name": "sum", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}},
  {"name": "raw", "type": ["bytes", "null"]},
  {"name": "next", "type": ["null", "Order", {"type": "map", "values": "string"}], "default": null},
  {"name": "days", "type": {"type": "array", "items": {"type": "int", "logicalType": "date"}}},
  {"name": "kind", "type": {"type": "enum", "name": "Kind", "symbols": ["NEW", "OLD"]}},
  {"name": "who", "type": ["null", {"type": "string", "logicalType": "uuid"}], "default": null}
]}
"""
ORDER = {
    "id": 2**53 + 1,
    "at": "2026-01-31T12:00:00.250000Z",
    "sum": "12.50",
    "raw": "/wA=",
    "next": None,
    "days": ["2026-02-01"],
    "kind": "OLD",
    "who": "e1dd9a1e-f98b-451b-5369-0370b393966b",
}
PROTO = """
syntax = "proto3"; package shop; import "google/protobuf/timestamp.proto";
message First { string a = 1; }
message Order {
  int64 id = 1; google.protobuf.Timestamp at = 2; bytes raw = 3; repeated First more = 4;
}
"""
JSON = {"type": "object", "properties": {"id": {"type": "integer"}}, "required": ["id"]}


@pytest.fixture(scope="module")
def decoder():
    catalog = Catalog()
    texts = {"AVRO": AVRO, "PROTOBUF": PROTO, "JSON": json.dumps(JSON)}
    for number, (schema_type, text) in enumerate(texts.items(), 1):
        schema = SchemaVersion(schema_type, 1, number, text, schema_type)
        for record in catalog.records({RecordKey(SCHEMA, schema_type, 1): schema}):
            catalog.apply(*record)
    return Decoder(catalog)


@pytest.mark.parametrize(
    ("schema_type", "value", "template"),
    [
        ("AVRO", ORDER, None),
        ("AVRO", ORDER | {"next": ORDER}, None),
        ("AVRO", ORDER | {"next": {"a": "b"}, "at": None, "who": None}, None),
        ("JSON", {"id": 5, "more": "ä"}, None),
        ("PROTOBUF", {"a": "x"}, None),
        (
            "PROTOBUF",
            {"id": 7, "at": "2026-01-31T12:00:00Z", "raw": "/wA=", "more": [{"a": "x"}]},
            b"\0\0\0\0\2\2\2",
        ),
    ],
)
def test_value_survives_json_round_trip(decoder, schema_type, value, template):
    data = decoder.encode(schema_type, 1, json.dumps(value), template)
    decoded = decoder.to_json(ORIGIN, data, None, JsonDialect.EDITABLE)
    assert decoded is not None
    assert decoded.schema.subject == schema_type
    assert json.loads(decoded.value) == value
    assert decoder.encode(schema_type, 1, decoded.value, template) == data


@pytest.mark.parametrize(
    ("schema_type", "text", "reason"),
    [
        ("AVRO", json.dumps(ORDER | {"id": "x"}), "field id"),
        ("AVRO", json.dumps(ORDER | {"at": "soon"}), "field at"),
        ("AVRO", json.dumps(ORDER | {"idd": 1}), "idd"),
        ("AVRO", "{", "Expecting"),
        ("JSON", '{"id": "x"}', "'x' is not of type 'integer'"),
        ("PROTOBUF", '{"b": 1}', 'no field named "b"'),
        ("GONE", "1", "version 1 of GONE does not exist"),
    ],
)
def test_invalid_value_is_rejected_with_reason(decoder, schema_type, text, reason):
    with pytest.raises(ValueError, match=reason):
        decoder.encode(schema_type, 1, text)


FAILURES = [ValueError("x"), TypeError("x"), OverflowError(), RecursionError(), KeyError("x")]


@pytest.mark.parametrize("failure", [*FAILURES, MemoryError(), ArithmeticError(), AttributeError()])
@pytest.mark.parametrize("dialect", list(JsonDialect))
def test_decoder_exception_is_returned_as_reason(monkeypatch, failure, dialect):
    """One undecodable record must not prevent the display of the rest of the topic."""
    catalog = Catalog()
    for record in catalog.records({RecordKey(SCHEMA, "s", 1): SchemaVersion("s", 1, 1, '"int"')}):
        catalog.apply(*record)

    def fail(*_):
        raise failure

    monkeypatch.setattr(AvroSchema, "decode", fail)
    monkeypatch.setattr(AvroSchema, "to_json", fail)
    decoder = Decoder(catalog)
    decoded = decoder.to_json(ORIGIN, b"\0\0\0\0\1\2", None, dialect)
    assert decoded is not None
    assert decoded.value is None
    assert type(failure).__name__ in decoded.reason or decoded.reason == str(failure)


def test_invalid_json_payload_is_returned_as_reason():
    catalog = Catalog()
    for record in catalog.records(
        {RecordKey(SCHEMA, "s", 1): SchemaVersion("s", 1, 1, "{}", "JSON")}
    ):
        catalog.apply(*record)
    decoder = Decoder(catalog)
    for payload in (b"{", b"\xff", b"[" * 5000):
        decoded = decoder.to_json(ORIGIN, b"\0\0\0\0\1" + payload, None, JsonDialect.PRINTED)
        assert decoded is not None
        assert decoded.reason


def test_value_with_schema_header_is_decoded_without_prefix(decoder):
    schema = decoder.catalog.version("JSON", 1)
    header = b"\1" + UUID(guid_of(schema)).bytes
    assert decoder.to_value(ORIGIN, b'{"id": 5}', header)[:2] == ({"id": 5}, schema)
    assert decoder.to_value(ORIGIN, b'{"id": 5}') is None
    assert schema_header([("x", b""), ("__value_schema_id", header)], "value") == header


UNION = {
    "type": "record",
    "name": "U",
    "fields": [
        {"name": "n", "type": ["int", "long", "double"]},
        {"name": "b", "type": ["null", "bytes", "string"]},
        {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
        {"name": "x", "type": ["float", {"type": "map", "values": "int"}]},
    ],
}


@pytest.mark.parametrize(
    "values",
    [
        (5, b"\0a", 0, 0.5),
        (("long", 5), "text", 253402300800000, {"float": 5}),
        (("double", 5.0), "tex!", -1, float("nan")),
        (2**40, None, 1, {"a": 1}),
    ],
)
def test_avro_union_survives_json_round_trip(values):
    parsed = AvroSchema(SchemaSource(json.dumps(UNION)))
    names = [field["name"] for field in UNION["fields"]]
    stream = io.BytesIO()
    fastavro.schemaless_writer(stream, UNION, dict(zip(names, values, strict=True)))
    json_text = parsed.to_json(stream.getvalue())
    assert parsed.encode(json_text) == stream.getvalue(), json_text
