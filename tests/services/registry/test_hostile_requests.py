"""Malformed requests get a client error with a reason, never an internal error."""

import json

from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.registry_client import RegistryClient
from tests.support.sweeps import sample
from tidings.services.registry.requests import RegistryError, Request
from tidings.services.registry.routes import ROUTES, handle

SCHEMA = json.dumps({"type": "record", "name": "R", "fields": [{"name": "a", "type": "int"}]})

words = st.sampled_from(
    [
        "a",
        "b",
        "1",
        "2",
        "latest",
        "-1",
        "0",
        "x",
        ":.c:a",
        ":.c:",
        "",
        "\0",
        "é",
        "9" * 30,
        "9" * 5000,
        "²",
    ]
)
json_values = st.recursive(
    st.none() | st.booleans() | st.integers(-2, 2**70) | st.floats() | words
    | st.sampled_from([SCHEMA, '"int"', "{}", "BACKWARD", "FULL", "IMPORT", "JSON", "READWRITE"]),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(words, inner, max_size=2),
    max_leaves=4,
)  # fmt: skip
references = st.lists(
    st.fixed_dictionaries({"name": words, "subject": words, "version": st.integers(-2, 3)}),
    max_size=2,
)
bodies = st.one_of(
    json_values,
    st.fixed_dictionaries(
        {},
        optional={
            "schema": st.sampled_from([SCHEMA, '"int"', '{"type":"object"}', "{", ""])
            | json_values,
            "schemaType": st.sampled_from(["AVRO", "JSON", "XML"]) | json_values,
            "references": references | json_values,
            "metadata": st.just({"properties": {"a": "1"}}) | json_values,
            "ruleSet": json_values,
            "id": st.integers(-2, 5) | json_values,
            "version": st.integers(-2, 5) | json_values,
            "compatibility": json_values,
            "compatibilityGroup": json_values,
            "normalize": json_values,
            "mode": json_values,
        },
    ),
)
queries = st.dictionaries(
    st.sampled_from(
        [
            "permanent",
            "deleted",
            "deletedOnly",
            "normalize",
            "verbose",
            "force",
            "subject",
            "limit",
            "offset",
            "format",
            "latestOnly",
            "fetchMaxId",
            "key",
            "value",
            "defaultToGlobal",
        ]
    ),
    st.lists(words | st.sampled_from(["true", "resolved", "serialized"]), min_size=1, max_size=2),
    max_size=3,
)


@st.composite
def requests(draw):
    path = draw(st.sampled_from(sorted(ROUTES)))
    names = st.sampled_from(["a", "b"]) | words
    parts = [draw(names) if part[:1] == "{" else part for part in path.split("/")]
    method = draw(st.sampled_from(sorted(ROUTES[path])))
    body = draw(bodies)
    return Request(method, parts, draw(queries), json.dumps(body).encode())


valid_requests = st.builds(
    lambda subject, schema, extra_fields: Request(
        "POST",
        ["subjects", subject, "versions"],
        {},
        json.dumps({"schema": schema} | extra_fields).encode(),
    ),
    st.sampled_from(["a", "b"]),
    st.sampled_from([SCHEMA, SCHEMA.replace('"a"', '"b"'), '"int"', '"long"']),
    st.fixed_dictionaries({}, optional={"metadata": json_values, "ruleSet": json_values}),
)


@settings(max_examples=sample(25, sweep=100))
@given(st.lists(valid_requests | requests(), min_size=5, max_size=30))
def test_random_requests_succeed_or_fail_with_4xx(generated):
    client = RegistryClient()
    statuses = []
    for request in generated:
        try:
            records = handle(client.registry, request).records
        except RegistryError as error:
            statuses.append(error.status)
            continue
        for record in records:
            client.records.append(record)
            client.registry.catalog.apply(*record)
    assert all(400 <= status < 500 for status in statuses)
    replayed = RegistryClient(client.records).registry.catalog
    assert replayed.subjects == client.registry.catalog.subjects
    assert replayed.settings == client.registry.catalog.settings
