"""The proof that a JSON schema accepts all old values, checked against a validator."""

import json

import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st
from jsonschema import Draft7Validator

from tests.support.json_values import changed, schemas, values
from tests.support.sweeps import sample
from tidings.data.schemas.json_schema.schema import JsonSchema
from tidings.data.schemas.parsed_schema import SchemaSource


def parse(schema):
    return JsonSchema(SchemaSource(json.dumps(schema)))


def is_valid_schema(schema):
    return not list(Draft7Validator(Draft7Validator.META_SCHEMA).iter_errors(schema))


@settings(max_examples=sample(35, sweep=150), deadline=None)
@given(st.data())
def test_proven_schema_accepts_every_value_of_old_schema(data):
    old = data.draw(schemas())
    new = data.draw(changed(old))
    assume(is_valid_schema(old) and is_valid_schema(new))
    assume(parse(new).accepts_all_of(parse(old)))
    old_validator, new_validator = Draft7Validator(old), Draft7Validator(new)
    for value in data.draw(st.lists(values, min_size=5, max_size=30)):
        try:
            is_valid = old_validator.is_valid(value)
        except RecursionError:
            return
        if is_valid:
            assert new_validator.is_valid(value), (old, new, value)


@pytest.mark.parametrize(
    ("old", "new", "value"),
    [
        (
            {"patternProperties": {"^x": {"type": "null"}}},
            {"patternProperties": {"^x": {"type": "string"}}},
            {"x1": None},
        ),
        ({"type": "array"}, {"type": "array", "contains": {"type": "null"}}, [1]),
        ({"oneOf": [{"type": "integer"}]}, {"oneOf": [{"type": "integer"}, {"type": "number"}]}, 1),
    ],
    ids=["patternProperties", "contains", "overlapping oneOf"],
)
def test_unsafe_change_that_confluent_allows_is_compatible_but_not_proven(old, new, value):
    assert Draft7Validator(old).is_valid(value)
    assert not Draft7Validator(new).is_valid(value)
    assert parse(new).misreads(parse(old)) == []
    assert not parse(new).accepts_all_of(parse(old))
