"""Validity and compatibility verdicts match those recorded from other schema registries."""

import json
import lzma
from pathlib import Path
from urllib.parse import parse_qs, quote, unquote

import msgspec
import pytest

from tidings.services.registry.requests import RegistryError, Request
from tidings.services.registry.routes import handle
from tidings.services.registry.state import Registry

VERDICTS = Path(__file__).parent / "oracle" / "verdicts.jsonl.xz"


class Client:
    """Calls the registry's request handler directly, without HTTP or a broker."""

    def __init__(self):
        self.registry = Registry()

    def request(self, method, path, body=None):
        path, _, query = path.partition("?")
        data = b"" if body is None else json.dumps(body).encode()
        parts = [unquote(part) for part in path.split("/")]
        try:
            reply = handle(self.registry, Request(method, parts, parse_qs(query), data))
        except RegistryError as error:
            return error.status, {"message": str(error)}
        for record in reply.records:
            self.registry.catalog.apply(*record)
        return 200, json.loads(msgspec.json.encode(reply.body))


def register_references(client, case):
    """Register the referenced schemas; return the references of the old and the new schemas."""
    old, new = [], []
    for entry in case.get("references", ()):
        body = {key: entry[key] for key in ("schema", "references") if key in entry}
        subject = quote(entry["subject"], safe="")
        status, response = client.request(
            "POST", f"subjects/{subject}/versions", body | {"schemaType": case["format"]}
        )
        assert status == 200, response
        reference = {key: entry[key] for key in ("name", "subject", "version")}
        used_by = entry.get("used_by", "both")
        old += [reference] if used_by in ("both", "old") else []
        new += [reference] if used_by in ("both", "new") else []
    return old, new


def is_refuted(case, level):
    direction, _, transitive = level.partition("_")
    sides = [entry.partition("_") for entry in case.get("refuted", ())]
    return any(
        side in direction.replace("FULL", "BACKWARD FORWARD")
        and (transitive or not needs_transitive)
        for side, _, needs_transitive in sides
    )


def check_verdicts(client, case, new, old_references):
    for text in case["old"]:
        body = {"schema": text, "schemaType": case["format"], "references": old_references}
        assert client.request("POST", "subjects/main/versions", body)[0] == 200
    policy = {"compatibilityPolicy": case["policy"]} if "policy" in case else {}
    for level, verdict in case["verdicts"].items():
        client.request("PUT", "config/main", {"compatibility": level} | policy)
        _, response = client.request(
            "POST", "compatibility/subjects/main/versions?verbose=true", new
        )
        if response["is_compatible"] != verdict and verdict:
            assert is_refuted(case, level), (level, response)
        elif response["is_compatible"] != verdict:
            assert case["format"] == "JSON", (level, response)
            assert response["messages"] == []
            assert "every value is compatible, but Confluent" in response["notes"][0]


def check_spellings(client, case, references):
    new = {"schema": case["new"], "schemaType": case["format"], "references": references}
    client.request("POST", "subjects/sorted/versions?normalize=true", new)
    for spelling in case.get("spellings", ()):
        spelling_references = [] if spelling["is"] == "resolved" else references
        other = {
            "schema": spelling["schema"],
            "schemaType": case["format"],
            "references": spelling_references,
        }
        is_found = client.request("POST", "subjects/new", other)[0] == 200
        # The lookup may also match a schema that is equal only after normalization.
        assert is_found == spelling["found"] or (is_found and spelling["found_normalized"]), (
            spelling
        )
        is_found = client.request("POST", "subjects/sorted?normalize=true", other)[0] == 200
        assert is_found == spelling["found_normalized"], spelling


def check(case):
    client = Client()
    client.request("PUT", "config", {"compatibility": "NONE"})
    old_references, references = register_references(client, case)
    new = {"schema": case["new"], "schemaType": case["format"], "references": references}
    status, response = client.request("POST", "subjects/new/versions", new)
    assert status == (200 if case["parses"] else 422), response
    if case["parses"]:
        if case["old"]:
            check_verdicts(client, case, new, old_references)
        check_spellings(client, case, references)


@pytest.mark.extended
@pytest.mark.parametrize("schema_type", ["AVRO", "JSON", "PROTOBUF"])
def test_schema_verdicts_match_other_registries(schema_type):
    with lzma.open(VERDICTS, "rt", encoding="utf-8") as file:
        cases = [case for case in map(json.loads, file) if case["format"] == schema_type]
    for case in cases:
        try:
            check(case)
        except AssertionError as error:
            raise AssertionError(case["name"]) from error
