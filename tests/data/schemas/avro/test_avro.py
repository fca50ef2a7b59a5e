"""Avro parsing, decoding and compatibility, with fastavro as the reference reader."""

import io
import json
from datetime import datetime
from unittest.mock import Mock

import fastavro
import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from tests.support.sweeps import sample
from tidings.data.schemas.avro import compatibility
from tidings.data.schemas.avro import reader as avro_reader
from tidings.data.schemas.avro.example import example_payload
from tidings.data.schemas.avro.schema import AvroSchema
from tidings.data.schemas.parsed_schema import SchemaSource

PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"]
VALUES = {
    "null": None, "boolean": True, "int": 7, "long": 2**40, "float": 0.5, "double": 0.1,
    "bytes": b"ab", "string": "ab",
}  # fmt: skip


FIELD_A = {"name": "a", "type": "int"}


def parse(schema):
    return AvroSchema(SchemaSource(json.dumps(schema)))


def record(*fields):
    return {"type": "record", "name": "R", "fields": list(fields)}


def enum(*symbols, **attributes):
    return {"type": "enum", "name": "E", "symbols": list(symbols), **attributes}


def fixed(size):
    return {"type": "fixed", "name": f"F{size}", "size": size}


def _containers(inner):
    return st.one_of(
        st.fixed_dictionaries({"type": st.just("array"), "items": inner}),
        st.fixed_dictionaries({"type": st.just("map"), "values": inner}),
        st.lists(inner, min_size=1, max_size=3).map(_union),
    )


def _union(members):
    """Return a valid union, without nested unions or repeated types."""
    by_type = {}
    for member in members:
        for branch in member if isinstance(member, list) else [member]:
            by_type.setdefault(
                json.dumps(branch) if isinstance(branch, str) else branch["type"], branch
            )
    return list(by_type.values())


types = st.recursive(st.sampled_from(PRIMITIVES), _containers, max_leaves=4)


@st.composite
def schema_pairs(draw):
    """Draw a writer schema and a reader schema that share many fields."""
    writer_fields, reader_fields = [], []
    for name in "abc":
        avro_type = draw(types)
        if draw(st.booleans()):
            writer_fields.append({"name": name, "type": avro_type})
        if draw(st.booleans()):
            reader_type = draw(
                st.one_of(st.just(avro_type), st.just(_union([avro_type, "null"])), types)
            )
            default = {"default": None} if draw(st.booleans()) else {}
            is_nullable = isinstance(reader_type, list) and reader_type[0] == "null"
            reader_fields.append(
                {"name": name, "type": reader_type} | (default if is_nullable else {})
            )
    return record(*writer_fields), record(*reader_fields)


def draw_value(data, avro_type):
    """Draw a value of the given type, choosing any branch of a union."""
    if isinstance(avro_type, list):
        return draw_value(data, data.draw(st.sampled_from(avro_type)))
    if isinstance(avro_type, str):
        return VALUES[avro_type]
    if avro_type["type"] == "array":
        return [draw_value(data, avro_type["items"]) for _ in range(data.draw(st.integers(0, 2)))]
    if avro_type["type"] == "map":
        return {
            key: draw_value(data, avro_type["values"])
            for key in data.draw(st.sampled_from(["", "k"]))
        }
    return {field["name"]: draw_value(data, field["type"]) for field in avro_type["fields"]}


@pytest.mark.extended
@settings(max_examples=sample(100, sweep=400))
@given(schema_pairs(), st.data())
def test_compatible_avro_reader_decodes_every_value(pair, data):
    writer, reader = pair
    assume(not parse(reader).misreads(parse(writer)))
    for _ in range(3):
        stream = io.BytesIO()
        fastavro.schemaless_writer(stream, writer, draw_value(data, writer))
        stream.seek(0)
        decoded = fastavro.schemaless_reader(stream, writer, reader)
        assert set(decoded) == {field["name"] for field in reader["fields"]}


@pytest.mark.parametrize(
    ("reader", "writer", "is_compatible"),
    [
        (enum("A", "B"), enum("A"), True),
        (enum("A"), enum("A", "B"), False),
        (enum("A", default="A"), enum("A", "B"), True),
        (fixed(2), fixed(3), False),
        ("double", "int", True),
        ("int", "long", False),
        ("string", "bytes", True),
        (["null", "string"], "string", True),
        ("string", ["null", "string"], False),
        (record(FIELD_A | {"name": "b", "aliases": ["a"]}), record(FIELD_A), True),
        (record(FIELD_A | {"name": "b"}), record(FIELD_A), False),
        ({**record(), "name": "Q", "aliases": ["R"]}, record(), True),
        ({**record(), "name": "Q"}, record(), False),
        ({**record(), "namespace": "n"}, record(), True),
    ],
)  # fmt: skip
def test_avro_compatibility_follows_specification(reader, writer, is_compatible):
    assert (parse(reader).misreads(parse(writer)) == []) is is_compatible


@pytest.mark.parametrize("others", [["null"], ["null", record() | {"name": "Other"}]])
def test_incompatibility_in_union_names_the_field(others):
    def envelope(id_type):
        row = record(FIELD_A, {"name": "id", "type": id_type}) | {"name": "Row"}
        return parse(record({"name": "after", "type": [*others, row]}))

    (problem,) = envelope("string").misreads(envelope("long"))
    location = f"#/fields/0/type/{len(others)}/fields/1/type"
    assert problem == f"{location}: long cannot be read as string (in the field 'id')"


def test_avro_decimal_scale_change_is_incompatible():
    old, new = ({"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": scale}
                for scale in (2, 3))  # fmt: skip
    (problem,) = parse(new).misreads(parse(old))
    assert "scale 2 cannot be read with scale 3" in problem


def test_avro_decodes_known_logical_types_and_ignores_unknown_ones():
    local = {"type": "long", "logicalType": "local-timestamp-millis"}
    schema = parse(
        record(
            FIELD_A | {"type": local},
            FIELD_A | {"name": "b", "type": {**local, "logicalType": "x"}},
        )
    )
    decoded = schema.decode(b"\x00\x02")
    assert decoded == {"a": datetime(1970, 1, 1), "b": 1}  # noqa: DTZ001 -- local timestamp


def test_invalid_avro_default_is_reported_but_does_not_prevent_decoding():
    invalid = record({"name": "a", "type": "int", "default": "x"})
    assert parse(invalid).faults() == [
        "#/fields/0/default: the default of 'a' is not a value of its type"
    ]
    assert parse(invalid).decode(b"\x0e") == {"a": 7}


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"", "does not match the schema"),
        (b"\x08ab", "does not match the schema"),
        (b"\x02ab", "trailing"),
        (b"\xff" * 12, "does not match the schema"),
    ],
)
def test_invalid_avro_bytes_are_rejected(data, message):
    schema = parse(record({"name": "a", "type": "string"}))
    with pytest.raises(ValueError, match=message):
        schema.decode(data)


@pytest.mark.parametrize(
    ("schema", "data"),
    [
        ({"type": "array", "items": "null"}, b"\xfe" * 5 + b"\x0e\x00"),
        ({"type": "array", "items": {"type": "array", "items": fixed(0)}}, b"\xc0\x8d\xb7\x01" * 9),
        (record({"name": "next", "type": ["null", "R"]}), b"\x02" * 1_000_000 + b"\x00"),
    ],
    ids=["nulls", "empty fixed", "deep"],
)
def test_avro_decoding_limits_empty_values_and_nesting_depth(monkeypatch, schema, data):
    monkeypatch.setattr(avro_reader, "EMPTY_MAX", 1000)
    parsed = parse(schema)
    for decode in (parsed.decode, parsed.to_json):
        with pytest.raises(ValueError, match=r"zero-length values|nested too deeply"):
            decode(data)


def test_recursive_avro_schema_decodes_tree():
    schema = parse(
        record(
            FIELD_A,
            {"name": "below", "type": {"type": "array", "items": "R"}},
            FIELD_A | {"name": "b"},
        )
    )
    leaf = {"a": 1, "below": [], "b": 2}
    assert schema.decode(b"\x00\x02\x02\x00\x04\x00\x06") == {"a": 0, "below": [leaf], "b": 3}


def test_shared_avro_types_are_visited_once():
    def nested(avro_type, default):
        schema = record({"name": "x", "type": avro_type, "default": default}) | {"name": "R0"}
        for depth in range(1, 31):
            fields = [{"name": "a", "type": schema}, {"name": "b", "type": f"R{depth - 1}"}]
            schema = record(*(field | {"default": {}} for field in fields)) | {"name": f"R{depth}"}
        return parse(schema)

    new, old = nested("int", 1), nested("string", "")
    assert not new.faults()
    assert len(new.misreads(old)) == 1
    with pytest.raises(ValueError, match="too large"):
        new.encode("{}")


def test_recursive_avro_default_is_invalid():
    schema = parse(record({"name": "next", "type": "R", "default": {}}))
    assert "default of 'next' is not a value" in schema.faults()[0]


def test_example_has_every_field_and_can_be_produced():
    logical = {"date": "int", "timestamp-micros": "long", "uuid": "string", "big-decimal": "bytes"}
    types = [
        *PRIMITIVES,
        *({"type": kind, "logicalType": name} for name, kind in logical.items()),
        {"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 2},
        enum("NEW", "PAID"),
        fixed(3),
        ["null", "R"],
        {"type": "array", "items": "R"},
        {"type": "map", "values": {"type": "array", "items": ["null", "int"]}},
    ]
    schema = parse(record(*({"name": f"f{n}", "type": kind} for n, kind in enumerate(types))))
    text = schema.to_json(example_payload(schema.schema))
    assert list(json.loads(text).values())[-3:] == [None, [], {"key": [0]}]
    assert schema.to_json(schema.encode(text)) == text


@pytest.mark.parametrize("kind", ["R", fixed(2**30)])
def test_endless_or_huge_type_has_no_example(kind):
    assert example_payload(parse(record({"name": "a", "type": kind})).schema) is None


def test_union_member_is_compared_only_with_those_that_have_its_name(monkeypatch):
    members = [{"type": "record", "name": f"R{n}", "fields": []} for n in range(100)]
    renamed = {**members[0], "name": "New", "aliases": ["R0"]}
    compare = Mock(wraps=compatibility._names)
    monkeypatch.setattr(compatibility, "_names", compare)
    assert parse([*members[1:], renamed]).misreads(parse(members)) == []
    assert compare.call_count <= 2 * len(members)
    assert parse(members[1:]).misreads(parse(members)) == [
        "#: no branch of the union can read the record R0"
    ]
