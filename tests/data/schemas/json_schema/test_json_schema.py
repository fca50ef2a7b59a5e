"""JSON Schema: validation, references and compatibility."""

import json
import re

import pytest

from tidings.data.schemas.json_schema.schema import JsonSchema
from tidings.data.schemas.parsed_schema import InvalidSchema, Referenced, SchemaSource

NAME = {"type": "object", "properties": {"name": {"type": "string"}}}
OBJECT = {"type": "object"}
CLOSED = NAME | {"additionalProperties": False}
V2020 = {"$schema": "https://json-schema.org/draft/2020-12/schema"}
CONDITION = {"if": {"type": "null"}, "then": False}
AGE = {"name": {"type": "string"}, "age": {"type": "integer"}}
LINKED_LIST = {
    "$ref": "#/definitions/Node",
    "definitions": {
        "Node": {"properties": {"next": {"$ref": "#/definitions/Node"}, "value": {"minimum": 1}}}
    },
}


def parse(schema, *references):
    return JsonSchema(SchemaSource(json.dumps(schema), references))


def one_of(*members):
    return {"oneOf": list(members)}


def tagged(tag):
    return {"type": "object", "properties": {"is": {"const": tag}}, "required": ["is"]}


@pytest.mark.parametrize(
    ("new", "old"),
    [
        ({"maxLength": 5}, {"maxLength": 3}),
        ({}, {"type": "string", "pattern": "a"}),
        ({"type": "number"}, {"type": "integer"}),
        ({"type": ["string", "null"]}, {"type": "string"}),
        ({"enum": ["a", "b"]}, {"enum": ["a"]}),
        ({"minimum": 1}, {"exclusiveMinimum": 1}),
        ({"multipleOf": 0.01}, {"multipleOf": 0.05}),
        (NAME, NAME | {"required": ["name"]}),
        (CLOSED | {"properties": AGE}, CLOSED),
        (NAME, NAME | {"properties": AGE}),
        (
            CLOSED | {"properties": AGE | {"age": {"default": 1}}, "required": ["age"]},
            CLOSED,
        ),
        (one_of(tagged("a"), tagged("b")), one_of(tagged("a"))),
        (one_of({"type": "null"}, {"type": "string"}), {"type": "string"}),
        ({"anyOf": [{"type": "string"}, {"type": "null"}]}, {"type": ["null", "string"]}),
        (CONDITION | {"title": "new"}, CONDITION),
        (LINKED_LIST, json.loads(json.dumps(LINKED_LIST).replace('"minimum": 1', '"minimum": 2'))),
        ({"$schema": "https://json-schema.org/draft/2020-12/schema", "prefixItems": [{}]},
         {"items": [{"type": "null"}]}),
    ],
)  # fmt: skip
def test_json_schema_change_is_compatible(new, old):
    assert parse(new).misreads(parse(old)) == []


@pytest.mark.parametrize(
    ("new", "old", "message"),
    [
        ({"maxLength": 3}, {"maxLength": 5}, "#/maxLength: the limit is stricter now"),
        ({"type": "integer"}, {"type": "number"}, "#: only integers are allowed now"),
        ({"enum": ["a"]}, {"enum": ["a", "b"]}, "#/enum: 'b' was removed"),
        (NAME | {"properties": AGE}, NAME, "old values may have anything under this name"),
        (CLOSED, CLOSED | {"properties": AGE}, "#/properties/age: it was removed, and additional"),
        (NAME | {"required": ["name"]}, NAME, "'name' is now required and has no default"),
        ({"if": {"type": "null"}, "then": False}, {}, "#: the type changed from any to if"),
        (V2020 | {"unevaluatedItems": False}, V2020, "the type changed from any to array"),
        ({"patternProperties": {r"\p{L}": {}}}, NAME, "#/properties/name: it was removed"),
        (json.loads(json.dumps(LINKED_LIST).replace('"minimum": 1', '"minimum": 2')), LINKED_LIST,
         "properties/value/minimum: the limit is stricter now"),
    ],
)  # fmt: skip
def test_json_schema_change_is_incompatible(new, old, message):
    assert message in "; ".join(parse(new).misreads(parse(old)))


@pytest.mark.parametrize(
    ("schema", "message"),
    [
        ({"properties": {"a": {"type": "strin"}}}, r"#/properties/a/type: 'strin' is not one of"),
        ({"items": {"minLength": 1.5}}, "#/items/minLength: 1.5 is not an integer"),
        ({"required": True}, "#/required: True is not a list"),
        ({"pattern": "(a"}, "#/pattern: unclosed parenthesis"),
        ({"$schema": 5}, r"#/\$schema: 5 is not a string"),
        (V2020 | {"allOf": {}}, "#/allOf: {} is not a list"),
    ],
)
def test_json_schema_error_includes_location(schema, message):
    (fault,) = parse(schema).faults()
    assert re.search(message, fault)


def test_json_schema_must_be_object_or_boolean():
    with pytest.raises(InvalidSchema, match="expected an object or a boolean"):
        parse(5)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (OBJECT | {"required": ["a"]}, OBJECT | {"required": ["a"], "minProperties": 1}),
        ({"type": "string"}, {"not": {"type": "null"}}),
        ({"const": 1}, {"enum": [1, 2]}),
        ({"type": "string"}, {"allOf": [{"type": "string"}, {"minLength": 0}]}),
        (
            OBJECT | {"required": ["a", "b"]},
            OBJECT
            | {"required": ["a", "b"], "if": {"required": ["a"]}, "then": {"required": ["b"]}},
        ),
        ({"type": "string", "enum": ["x"], "maxLength": 0}, {"type": "boolean"}),
    ],
)
def test_compatible_change_rejected_by_other_registries_is_flagged(old, new):
    assert parse(new).misreads(parse(old)) == []
    assert parse(new).objections(parse(old)) != []


@pytest.mark.parametrize(
    ("schema", "target"),
    [
        ({"items": {"$ref": "#/definitions/A"}}, "#/definitions/A"),
        # The reference is not fetched, although it is a valid URL.
        ({"$ref": "http://127.0.0.1:9/a.json"}, "http://127.0.0.1:9/a.json"),
    ],
)
def test_dangling_reference_is_rejected_in_new_schemas(schema, target):
    (fault,) = parse(schema).faults()
    assert f"the reference {target!r} cannot be resolved" in fault


def test_json_schema_resolves_references_by_name_and_url():
    cents = Referenced("cents.json", parse({"type": "integer"}))
    text = Referenced("cents.json", parse({"type": "string"}))
    sums = {"$id": "http://shop/money.json", "properties": {"sum": {"$ref": "cents.json"}}}
    order = {"$id": "http://shop/order.json", "properties": {"price": {"$ref": "money.json"}}}
    old = parse(order, Referenced("money.json", parse(sums, cents)))
    by_url = parse(order, Referenced("http://shop/money.json", parse(sums, cents)))
    assert by_url.misreads(old) == []
    (problem,) = parse(order, Referenced("money.json", parse(sums, text))).misreads(old)
    assert problem == "#/properties/price/properties/sum: the type changed from integer to string"


def test_schemas_with_exponentially_many_paths_are_compared():
    """Each level doubles the number of paths, so a naive comparison would not finish."""

    def branch(name, level):
        child = {"$ref": f"#/definitions/D{level - 1}"}
        return {"properties": {name: child}, "required": [name]}

    def levels(name):
        definitions = {"D0": {"type": "object"}}
        for level in range(1, 40):
            definitions[f"D{level}"] = {"anyOf": [branch(f"a{level}", level), branch(name, level)]}
        return definitions

    old, new = ({"$ref": "#/definitions/D39", "definitions": levels(name)} for name in "bc")
    assert parse(old | {"definitions": levels("b") | {"more": {}}}).misreads(parse(old)) == []
    assert parse(new).misreads(parse(old)) != []


BACKTRACKING_PATTERN = "^(a+)+$"


@pytest.mark.parametrize(
    ("new", "old"),
    [
        (
            {"patternProperties": {BACKTRACKING_PATTERN: {"type": "string"}}},
            {"properties": {60 * "a" + "!": {}}},
        ),
        ({"type": "string", "pattern": BACKTRACKING_PATTERN}, {"enum": [60 * "a" + "!"]}),
        (
            {"patternProperties": {BACKTRACKING_PATTERN: {}}, "unevaluatedProperties": False},
            {"enum": [{60 * "a" + "!": 1}]},
        ),
    ],
)
def test_backtracking_pattern_is_matched_in_linear_time(new, old):
    closed = {"additionalProperties": False} if "enum" not in old else {}
    assert parse(new | closed).misreads(parse(old | closed))


@pytest.mark.parametrize(
    ("pattern", "text", "matches"),
    [
        (BACKTRACKING_PATTERN, 1000 * "a", True),
        (r"^v\d+(\.\d+)*$", "v1.20.3", True),
        (r"^v\d+(\.\d+)*$", "v1.20.", False),
        (r"(ab)+", "xxababx", True),
        ("^(?=.*[0-9])[a-zö]+[0-9]*$", "größe1", False),
        ("^(?=.*[0-9])[a-zöß]+[0-9]*$", "größe1", True),
    ],
)
def test_encode_validates_string_against_pattern(pattern, text, matches):
    schema = parse({"type": "string", "pattern": pattern})
    if matches:
        assert schema.encode(json.dumps(text)) == json.dumps(text).encode()
    else:
        with pytest.raises(ValueError, match="does not match"):
            schema.encode(json.dumps(text))


def test_shared_subschemas_are_visited_once():
    def nested(kind):
        parts = {"d0": {"properties": {"x": {"type": kind}}}}
        for depth in range(1, 31):
            child = {"$ref": f"#/definitions/d{depth - 1}"}
            parts[f"d{depth}"] = {"properties": {"a": child, "b": child}}
        closed = {name: {"type": "object", **part} for name, part in parts.items()}
        return parse({"definitions": closed, "$ref": "#/definitions/d30"})

    assert len(nested("integer").misreads(nested("string"))) == 1


def test_incompatibility_in_optional_object_names_the_property():
    def envelope(id_type):
        row = {"type": "object", "properties": {"id": {"type": id_type}}}
        return parse({"type": "object", "properties": {"after": one_of({"type": "null"}, row)}})

    problems = envelope("string").misreads(envelope("integer"))
    assert problems[-1].startswith("#/properties/after/oneOf/1/properties/id")
