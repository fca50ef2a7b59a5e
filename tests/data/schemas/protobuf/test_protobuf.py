"""Protobuf parsing, compatibility and decoding, and the protoc child process."""

import base64
from datetime import UTC, datetime

import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from tidings.data.schemas.catalog import Catalog
from tidings.data.schemas.decoding import Decoder
from tidings.data.schemas.lookup import Origin
from tidings.data.schemas.parsed_schema import InvalidSchema, JsonDialect, Referenced, SchemaSource
from tidings.data.schemas.protobuf import compiler as proto_compiler
from tidings.data.schemas.protobuf.schema import parse_all
from tidings.data.schemas.topic_records import SCHEMA, RecordKey, SchemaVersion
from tidings.errors import Unavailable

PROTO2 = """
syntax = "proto2";
package shop.v1;

import public "google/protobuf/timestamp.proto";
import "google/protobuf/descriptor.proto";
import "money.proto";

option java_package = "com.shop";
option optimize_for = CODE_SIZE;

extend google.protobuf.FieldOptions {
  optional string unit = 50000;
  optional Rule rule = 50001;
}

message Rule {
  optional int32 at_least = 1;
}

message Order {
  option deprecated = true;
  reserved 7, 20 to 29, 1000 to max;
  reserved "old_name";
  extensions 100 to 199;
  required int64 id = 1 [(unit) = "piece \\"x\\"", (rule) = { at_least: 3 }];
  optional string note = 2 [default = "a\\n\\"b\\"", deprecated = true];
  repeated Line lines = 3;
  map<string, Money> prices = 4;
  optional google.protobuf.Timestamp placed_at = 5 [json_name = "when"];
  optional bytes raw = 6 [default = "\\001\\377a"];
  oneof payment {
    string card = 8;
    Cash cash = 9;
  }
  repeated group Extra = 10 {
    optional int32 a = 1;
  }
  optional Kind kind = 11 [default = SECOND];
  optional double share = 12 [default = inf];
  message Line {
    optional uint32 amount = 1;
  }
  message Cash {}
  enum Kind {
    option allow_alias = true;
    reserved 5 to 9;
    FIRST = 0;
    SECOND = 1;
    ALSO_SECOND = 1;
  }
  extend Order {
    optional int32 gift = 100;
  }
}

service Shop {
  rpc Buy (Order) returns (stream Order) {
    option deprecated = true;
  }
}
"""
PROTO3 = """
syntax = "proto3";
message A {
  optional string maybe = 1;
  repeated int32 numbers = 2 [packed = false];
  A inner = 3;
  oneof one { int32 b = 4; }
  map<int32, A> all = 5;
}
"""
MONEY = 'syntax = "proto3"; message Money { int64 cents = 1; }'


def parse(text, *references):
    (schema,) = parse_all([SchemaSource(text, references)])
    if isinstance(schema, InvalidSchema):
        raise schema
    return schema


@pytest.fixture(scope="module")
def money():
    return Referenced("money.proto", parse(MONEY))


@pytest.mark.parametrize("text", [PROTO2, PROTO3], ids=["proto2", "proto3"])
def test_protobuf_descriptor_is_converted_to_equivalent_text(money, text):
    original = parse(text, money)
    (registered,) = parse_all([SchemaSource(original.rendered("serialized"), [money])])
    assert registered.text.startswith('syntax = "proto')
    assert registered.identity == original.identity
    assert parse(registered.text, money).identity == original.identity


def descriptor(field_name):
    file = FileDescriptorProto(name="x", syntax="proto3")
    file.message_type.add(name="A").field.add(name=field_name, number=1, type=5, label=1)
    return file


def to_base64(file):
    return base64.b64encode(file.SerializeToString()).decode()


def test_protobuf_descriptor_without_text_form_stays_base64():
    file = descriptor("a")
    # An undefined option: field 60000 with the value 1.
    file.message_type[0].field[0].options.MergeFromString(b"\x80\xa6\x1d\x01")
    assert parse(to_base64(file)).text == to_base64(file)


def test_invalid_protobuf_descriptor_is_rejected():
    with pytest.raises(InvalidSchema, match="descriptor cannot be used"):
        parse(to_base64(descriptor("a b")))


def test_protobuf_compile_error_includes_line_number():
    with pytest.raises(InvalidSchema, match=r'line 3:3: "Foo" is not defined'):
        parse('syntax = "proto3";\nmessage A {\n  Foo foo = 1;\n}')


def test_missing_protobuf_import_is_rejected():
    with pytest.raises(InvalidSchema, match=r"money\.proto: File not found"):
        parse('syntax = "proto3"; import "money.proto"; message A { Money a = 1; }')


@pytest.mark.parametrize(
    ("name", "field"),
    [
        ("google/protobuf/struct.proto", "google.protobuf.Struct a = 1;"),
        ("google/type/money.proto", "google.type.Money a = 1;"),
        ("confluent/types/decimal.proto", "confluent.type.Decimal a = 1;"),
        ("confluent/meta.proto", 'int32 a = 1 [(confluent.field_meta) = { tags: "PII" }];'),
    ],
)
def test_protobuf_schema_can_import_well_known_types(name, field):
    schema = parse(f'syntax = "proto3"; import "{name}"; message A {{ {field} }}')
    reparsed = parse(schema.rendered("serialized"))
    assert (reparsed.identity, reparsed.text[:6]) == (schema.identity, "syntax")


def message(fields, head='syntax = "proto3";'):
    return f"{head} message A {{ {fields} }} message B {{ int32 x = 1; }} message C {{}}"


@pytest.mark.parametrize(
    ("reader", "writer"),
    [
        ("int32 a = 1; string b = 2;", "int32 a = 1;"),
        ("int32 a = 1;", "int32 a = 1; string b = 2;"),
        ("int64 renamed = 1;", "bool a = 1;"),
        ("sint32 a = 1;", "sint64 a = 1;"),
        ("repeated bytes a = 1;", "string a = 1;"),
        ("map<string, int64> b = 1;", "map<string, int32> a = 1;"),
        ("oneof x { int32 a = 1; int32 b = 2; }", "int32 a = 1;"),
        ("optional int32 a = 1;", "int32 a = 1;"),
        ("E a = 1; enum E { Z = 0; Y = 1; }", "E a = 1; enum E { Z = 0; X = 2; }"),
        ("E a = 1; enum E { Z = 0; }", "int32 a = 1;"),
        ("int32 a = 1;", "E a = 1; enum E { Z = 0; }"),
        ("E a = 1; enum E { Z = 0; }", "F a = 1; enum F { Z = 0; }"),
        ("repeated B a = 1;", "B a = 1;"),
        ("repeated int32 a = 1;", "int32 a = 1;"),
        ("oneof y { B a = 1; }", "oneof x { C a = 1; }"),
        ("int32 a = 1; int32 b = 2;", "oneof x { int32 a = 1; int32 b = 2; }"),
        ("int32 a = 1;", "oneof x { int32 a = 1; int32 b = 2; }"),
        ("oneof y { int32 a = 1; int32 b = 2; }", "oneof x { int32 a = 1; int32 b = 2; }"),
    ],
)
def test_protobuf_change_is_compatible(reader, writer):
    reader_schema, writer_schema = parse_all(
        [SchemaSource(message(reader)), SchemaSource(message(writer))]
    )
    assert reader_schema.misreads(writer_schema) == []


@pytest.mark.parametrize(
    ("reader", "writer", "reason"),
    [
        ("string a = 1;", "int32 a = 1;", "int32 cannot be read as string"),
        ("sint32 a = 1;", "int32 a = 1;", "read as sint32"),
        ("B a = 1;", "C a = 1;", "C cannot be read as B"),
        ("int32 a = 1;", "repeated int32 a = 1;", "cannot read packed repeated values"),
        ("optional int32 a = 1;", "repeated int32 a = 1;", "optional, required or repeated"),
        ("oneof x { bytes a = 1; }", "int32 a = 1;", "int32 cannot be read as bytes"),
        ("B a = 1;", "E a = 1; enum E { Z = 0; }", "A.E cannot be read as B"),
        (
            "int32 a = 1; oneof x { int32 b = 2; }",
            "oneof x { int32 a = 1; int32 b = 2; }",
            "removed from the oneof x",
        ),
        (
            "oneof x { int32 a = 1; }",
            "oneof x { int32 a = 1; int32 b = 2; }",
            "removed from the one",
        ),
        ("oneof x { int32 a = 1; int32 b = 2; }", "int32 a = 1; int32 b = 2;", "may set several"),
        ("map<string, B> a = 1;", "map<string, C> a = 1;", "field 1"),
    ],
)
def test_protobuf_change_is_incompatible(reader, writer, reason):
    reader_schema, writer_schema = parse_all(
        [SchemaSource(message(reader)), SchemaSource(message(writer))]
    )
    (problem,) = reader_schema.misreads(writer_schema)
    assert reason in problem


def test_changing_required_field_package_or_message_name_is_incompatible():
    texts = [
        'syntax = "proto2"; message A { required int32 a = 1; }',
        'syntax = "proto2"; message A { }',
        'syntax = "proto2"; package p; message A { }',
        'syntax = "proto2"; message B { }',
    ]
    required, plain, packaged, renamed = parse_all([SchemaSource(text) for text in texts])
    assert "required" in required.misreads(plain)[0]
    assert "required" in plain.misreads(required)[0]
    assert "package" in packaged.misreads(plain)[0]
    assert "message .A is missing" in renamed.misreads(plain)[0]


def test_protobuf_compatibility_covers_imported_messages(money):
    other = Referenced("money.proto", parse(MONEY.replace("int64", "string")))
    text = 'syntax = "proto3"; import "money.proto"; message A { Money a = 1; }'
    (problem,) = parse(text, other).misreads(parse(text, money))
    assert ".Money, field 1" in problem


ORDER_PROTO = """
syntax = "proto3";
package shop;
import "google/protobuf/timestamp.proto";
message Other {}
message Order {
  message Line { uint32 amount = 1; }
  enum Kind { NONE = 0; GIFT = 1; }
  repeated Line lines = 1;
  map<string, Line> by_name = 2;
  Kind kind = 3;
  optional string note = 4;
  bytes raw = 5;
  google.protobuf.Timestamp placed = 6;
  Line first = 7;
}
"""


@pytest.mark.parametrize(
    ("data", "value"),
    [
        (b"\x0a\x02\x08\x05\x2a\x01\xff", {"lines": [{"amount": 5}], "raw": b"\xff"}),
        (b"\x12\x07\x0a\x01x\x12\x02\x08\x05", {"by_name": {"x": {"amount": 5}}}),
        (b"\x18\x01\x22\x00", {"kind": "GIFT", "note": ""}),
        (b"\x18\x09", {"kind": 9}),
        (b"\x32\x02\x08\x01", {"placed": datetime(1970, 1, 1, 0, 0, 1, tzinfo=UTC)}),
    ],
)
def test_protobuf_message_decodes_to_python_values(order_schema, data, value):
    empty = {"lines": [], "by_name": {}, "kind": "NONE", "raw": b""}
    # Both prefixes select the second message; old serializers omit the zigzag encoding.
    for indexes in (b"\x02\x02", b"\x01\x01"):
        assert order_schema.decode(indexes + data) == empty | value


def test_protobuf_message_type_is_selected_by_message_indexes(order_schema):
    assert order_schema.decode(b"\x00") == {}
    for nested in (b"\x04\x02\x00", b"\x02\x01\x00"):
        assert order_schema.decode(nested + b"\x08\x05") == {"amount": 5}
    for invalid in (b"", b"\x02", b"\x02\x08", b"\xff" * 9, b"\x02\x02\x0a\x09", b"\xfe\x01"):
        with pytest.raises(ValueError, match="message"):
            order_schema.decode(invalid)


@pytest.fixture(scope="module")
def order_schema():
    return parse(ORDER_PROTO)


def test_compiler_removes_temporary_files(tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    compiler = proto_compiler._Compiler()
    job = proto_compiler.Job('syntax = "proto3"; message A {}', b"")
    for _ in range(2):
        assert isinstance(compiler.compile([job])[0], bytes)
        compiler.stop()
        assert not list(tmp_path.iterdir())


@pytest.mark.extended
def test_compiler_failure_is_not_cached(monkeypatch):
    catalog = Catalog()
    schema = SchemaVersion(
        "s", 1, 1, 'syntax = "proto3"; message Late { int64 id = 1; }', "PROTOBUF"
    )
    for record in catalog.records({RecordKey(SCHEMA, "s", 1): schema}):
        catalog.apply(*record)
    origin = Origin("orders", "value")
    decoder, record = Decoder(catalog), b"\0\0\0\0\1\0\x08\x07"
    proto_compiler._compiler.stop()
    with monkeypatch.context() as patch:
        patch.setattr(proto_compiler, "TIMEOUT_S", 0)
        with pytest.raises(Unavailable, match="protoc failed"):
            decoder.to_value(origin, record)
        assert "protoc failed" in decoder.to_json(origin, record, None, JsonDialect.PRINTED).reason
    assert decoder.to_value(origin, record).value == {"id": 7}


def test_compiler_restarts_after_idle_process_is_killed():
    compiler = proto_compiler._Compiler()
    job = proto_compiler.Job('syntax = "proto3"; message A {}', b"")
    first = compiler.compile([job])
    process, _ = compiler._child
    process.kill()
    process.wait()
    assert compiler.compile([job]) == first
    compiler.stop()
