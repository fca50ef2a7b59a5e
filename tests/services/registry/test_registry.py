"""The schema registry's REST API, called without HTTP or a broker."""

import json

import pytest

from tests.support.registry_client import RegistryClient, compacted
from tidings.data.schemas.topic_records import SCHEMA, RecordKey, SchemaVersion
from tidings.services.registry.requests import RegistryError


def record(*fields, name="Order", **attributes):
    """Return an Avro record schema with int fields, given as `name` or `name=default`."""
    definitions = []
    for field in fields:
        field_name, _, default = field.partition("=")
        definitions.append(
            {"name": field_name, "type": "int"} | ({"default": int(default)} if default else {})
        )
    return {"type": "record", "name": name, "fields": definitions, **attributes}


@pytest.fixture
def client():
    return RegistryClient()


def test_equivalent_schema_gets_same_id(client):
    assert client.register("a", record("x")) == 1
    assert client.register("a", json.dumps(record("x"), indent=2)) == 1
    assert client.register("a", dict(reversed(record("x").items()))) == 1
    assert client.get("/subjects/a/versions") == [1]


def test_same_schema_shares_id_across_subjects(client):
    assert client.register("a", record("x")) == client.register("b", record("x")) == 1
    assert client.register("b", record("x", "y=1")) == 2
    assert client.get("/schemas/ids/1/versions") == [
        {"subject": "a", "version": 1},
        {"subject": "b", "version": 1},
    ]
    assert client.get("/schemas/ids/2/subjects") == ["b"]


def test_changed_doc_creates_new_version(client):
    assert client.register("a", record("x")) == 1
    assert client.register("a", record("x", doc="why")) == 2
    assert client.get("/subjects/a/versions") == [1, 2]


def test_incompatible_schema_is_rejected_with_reason(client):
    client.register("a", record("x"))
    with pytest.raises(
        RegistryError,
        match=r"^Schema being registered .* \"a\": .*version 1: #/fields/1: missing default: .*'y'",
    ) as refused:
        client.register("a", record("x", "y"))
    assert (refused.value.code, refused.value.status) == (40901, 409)
    client.put("/config/a", {"compatibility": "FORWARD"})
    assert client.register("a", record("x", "y")) == 2


@pytest.mark.parametrize(
    ("level", "allowed"),
    [
        ("NONE", ["worse", "more", "less"]),
        ("BACKWARD", ["less"]),
        ("FORWARD", ["more"]),
        ("FULL", []),
        ("BACKWARD_TRANSITIVE", []),
    ],
)
def test_compatibility_level_determines_allowed_changes(client, level, allowed):
    client.put("/config", {"compatibility": "NONE"})
    client.register("a", record("p"))
    client.register("a", record("x", "z"))
    client.put("/config", {"compatibility": level})
    schemas = {"worse": record("y"), "more": record("x", "z", "y"), "less": record("x")}
    compatible = [
        name
        for name, schema in schemas.items()
        if client.post("/compatibility/subjects/a/versions", {"schema": json.dumps(schema)})[
            "is_compatible"
        ]
    ]
    assert compatible == allowed


def test_verbose_compatibility_check_returns_reason(client):
    client.register("a", record("x"))
    url, body = "/compatibility/subjects/a/versions/latest", {"schema": json.dumps(record("y"))}
    assert client.post(url, body) == {"is_compatible": False}
    (message,) = client.post(f"{url}?verbose=true", body)["messages"]
    assert "missing default" in message
    broken = client.post(f"{url}?verbose=True", {"schema": "{"})
    assert "not JSON" in broken["messages"][0]
    assert client.code("POST", url, {"schema": "{"}) == 42201
    assert client.post(url.replace("/a/", "/new/"), body) == {"is_compatible": True}


def test_schema_type_cannot_change_within_subject(client):
    client.register("a", record("x"))
    with pytest.raises(RegistryError, match="version 1 is AVRO, not JSON"):
        client.register("a", {"type": "object"}, schemaType="JSON")


# Schema ids -------------------------------------------------------------------------------------


@pytest.mark.guarantee(name="schema-ids")
def test_i3_id_is_never_reused(client):
    client.register("a", record("x"))
    client.register("gone", record("y", name="Gone"))
    client.delete("/subjects/gone")
    client.delete("/subjects/gone?permanent=true")
    assert client.code("GET", "/schemas/ids/2") == 40403
    for records in (client.records, compacted(client.records)):
        assert RegistryClient(records).register("b", record("z", name="New")) == 3


def test_registry_state_survives_compaction(client):
    client.register("a", record("x"))
    client.register("a", record("x", "y=1"))
    client.put("/config/a", {"compatibility": "FULL"})
    client.put("/config/b", {"compatibility": "FULL"})
    client.delete("/config/b")
    client.delete("/subjects/a/versions/1")
    replayed = RegistryClient(compacted(client.records))
    assert replayed.registry.catalog.subjects == client.registry.catalog.subjects
    assert replayed.registry.catalog.settings == client.registry.catalog.settings


# Deletion ---------------------------------------------------------------------------------------


def test_soft_deleted_version_is_hidden_but_id_resolves(client):
    client.register("a", record("x"))
    client.register("a", record("x", "y=1"))
    assert client.delete("/subjects/a/versions/2") == 2
    assert client.get("/subjects/a/versions") == [1]
    assert client.get("/subjects/a/versions?deleted=true") == [1, 2]
    assert client.get("/schemas/ids/2")["schema"]
    assert client.code("GET", "/subjects/a/versions/2") == 40402
    assert client.code("DELETE", "/subjects/a/versions/2") == 40406
    assert client.code("DELETE", "/subjects/a/versions/1?permanent=true") == 40407
    assert client.register("a", record("x", "y=1")) == 2
    assert client.get("/subjects/a/versions") == [1, 3]


def test_permanent_subject_delete_requires_soft_delete_first(client):
    client.register("a", record("x"))
    client.put("/config/a", {"compatibility": "FULL"})
    assert client.code("DELETE", "/subjects/a?permanent=true") == 40405
    assert client.delete("/subjects/a") == [1]
    assert client.get("/subjects") == []
    assert client.get("/subjects?deletedOnly=true") == ["a"]
    assert client.code("DELETE", "/subjects/a") == 40404
    assert client.delete("/subjects/a?permanent=true") == [1]
    assert client.code("DELETE", "/subjects/a") == 40401
    assert client.code("GET", "/config/a") == 40408


def test_referenced_schema_cannot_be_deleted(client):
    client.register("money", record("cents", name="shop.Money"))
    order = {"type": "record", "name": "Order", "fields": [{"name": "sum", "type": "shop.Money"}]}
    reference = {"name": "shop.Money", "subject": "money", "version": -1}
    assert client.code("POST", "/subjects/a/versions", {"schema": json.dumps(order)}) == 42201
    assert client.register("a", order, references=[reference]) == 2
    assert client.get("/subjects/money/versions/1/referencedby") == [2]
    assert client.code("DELETE", "/subjects/money") == 42206
    resolved = client.get("/subjects/a/versions/1?format=resolved")["schema"]
    version = client.post("/subjects/a", {"schema": resolved})
    assert version["references"][0].version == 1
    client.delete("/subjects/a")
    client.delete("/subjects/money")
    assert client.code("DELETE", "/subjects/money?permanent=true") == 42206


# Settings ---------------------------------------------------------------------------------------


def test_compatibility_config_is_read_set_and_deleted(client):
    assert client.get("/config") == {"compatibilityLevel": "BACKWARD"}
    assert client.put("/config", {"compatibility": "FULL"}) == {"compatibility": "FULL"}
    assert client.get("/config/a?defaultToGlobal=true") == {"compatibilityLevel": "FULL"}
    assert client.code("GET", "/config/a") == 40408
    assert client.code("PUT", "/config", {"compatibility": "SOME"}) == 42203
    assert client.code("PUT", "/config", {"defaultMetadata": {"properties": {}}}) == 42203
    assert client.code("DELETE", "/config/a") == client.code("DELETE", "/mode/a") == 40401
    assert client.delete("/config") == {"compatibilityLevel": "FULL"}
    assert client.get("/config") == {"compatibilityLevel": "BACKWARD"}


def test_lenient_policy_allows_new_json_properties(client):
    def schema(**properties):
        return {"type": "object", "properties": properties}

    json_type = {"schemaType": "JSON"}
    text, number = {"type": "string"}, {"type": "number"}
    client.register("a", schema(x=text), **json_type)
    url, extended = (
        "/subjects/a/versions",
        {"schema": json.dumps(schema(x=text, y=text)), **json_type},
    )
    assert client.code("POST", url, extended) == 40901
    assert client.code("PUT", "/config/a", {"compatibilityPolicy": "LAX"}) == 42203
    client.put("/config/a", {"compatibilityPolicy": "LENIENT"})
    assert client.post(url, extended) == {"id": 2}
    assert client.register("a", schema(x=text) | {"additionalProperties": True}, **json_type) == 3
    changed = {"schema": json.dumps(schema(x=number)), **json_type}
    assert client.code("POST", url, changed) == 40901


def test_readonly_mode_rejects_changes(client):
    client.register("a", record("x"))
    client.put("/mode", {"mode": "READONLY"})
    assert client.code("POST", "/subjects/a/versions", {"schema": '"int"'}) == 42205
    assert client.code("DELETE", "/subjects/a") == 42205
    client.put("/mode/a", {"mode": "READWRITE"})
    assert client.delete("/subjects/a") == [1]
    assert client.code("GET", "/mode/b") == 40409
    assert client.code("PUT", "/mode", {"mode": "FORWARD"}) == 42204


def test_import_mode_accepts_explicit_ids_and_versions(client):
    client.register("a", record("x"))
    assert client.code("POST", "/subjects/b/versions", {"schema": '"int"', "id": 9}) == 42205
    assert client.code("PUT", "/mode", {"mode": "IMPORT"}) == 42205
    client.put("/mode/b", {"mode": "IMPORT"})
    assert client.code("POST", "/subjects/b/versions", {"schema": '"int"'}) == 42205
    assert client.register("b", '"int"', id=9, version=4) == 9
    assert client.register("b", '"int"', id=9, version=4) == 9
    assert client.code("POST", "/subjects/b/versions", {"schema": '"long"', "id": 9}) == 42205
    client.delete("/mode/b")
    assert client.register("b", '"long"') == 10
    assert client.get("/subjects/b/versions") == [4, 5]


def test_normalization_merges_equivalent_schemas(client):
    client.put("/config", {"normalize": True, "compatibility": "NONE"})
    schema_id = client.register("a", '{"type": "object", "title": "x"}', schemaType="JSON")
    assert client.get(f"/schemas/ids/{schema_id}/schema") == '{"title":"x","type":"object"}'
    assert client.register("b", '{"title": "x", "type": "object"}', schemaType="JSON") == schema_id


def test_compatibility_group_limits_versions_compared(client):
    client.put("/config/a", {"compatibilityGroup": "major"})
    client.register("a", record("x"), metadata={"properties": {"major": "1"}})
    major_2 = {"metadata": {"properties": {"major": "2"}}}
    assert client.register("a", record("y"), **major_2) == 2
    body = {"schema": json.dumps(record("z"))}
    assert client.code("POST", "/subjects/a/versions", body | major_2) == 40901
    assert client.get("/subjects/a/metadata?key=major&value=1")["version"] == 1


def test_new_version_inherits_rule_set_if_none_is_given(client):
    rules = {"ruleSet": {"domainRules": [{"name": "checkX"}]}}
    client.register("a", record("x"), **rules)
    assert client.register("a", record("x")) == 1
    client.register("a", record("x", "y=1"))
    assert client.get("/subjects/a/versions/2")["ruleSet"] == rules["ruleSet"]


def test_contexts_have_separate_id_sequences(client):
    assert client.register("a", record("x")) == 1
    assert client.register(":.test:a", record("q")) == 1
    assert client.get("/contexts") == [".", ".test"]
    assert client.get("/subjects") == [":.test:a", "a"]
    assert "q" in client.get("/schemas/ids/1?subject=:.test:a")["schema"]
    assert "q" not in client.get("/schemas/ids/1")["schema"]


# Requests ---------------------------------------------------------------------------------------


def test_unknown_route_is_not_found(client):
    assert client.code("GET", "/associations/resources/-/orders?resourceType=topic") == 404
    assert client.code("POST", "/associations", {}) == 404
    assert client.code("PUT", "/subjects/a/versions", {}) == 405


def test_subject_may_have_slashes_and_colons(client):
    client.register("a%2Fb%3A%20c", record("x"))
    assert client.get("/subjects") == ["a/b: c"]
    assert client.get("/subjects/a%2Fb%3A%20c/versions/latest/schema").startswith("{")


@pytest.mark.parametrize(
    "body",
    [
        {},
        {"schema": "{"},
        {"schema": "x" * 1_000_000},
        {"schema": '"int"', "schemaType": "XML"},
        {"schema": json.dumps({"type": "fixed", "name": "a" * 910_000, "size": 1})},
    ],
)
def test_invalid_schema_is_rejected(client, body):
    assert client.code("POST", "/subjects/a/versions", body) in (42201, 42209)


def test_invalid_version_number_is_rejected(client):
    client.register("a", record("x"))
    for version in ("0", "-2", "x", str(2**31)):
        assert client.code("GET", f"/subjects/a/versions/{version}") == 42202
    assert client.code("GET", "/subjects/a/versions/7") == 40402
    assert client.code("GET", "/subjects/b/versions/7") == 40401
    assert client.code("GET", "/schemas/ids/x") == 404


@pytest.mark.parametrize(
    ("kind", "wrapper", "leaf"),
    [
        ("AVRO", '{"type":"array","items":%s}', '"int"'),
        ("JSON", '{"items":%s}', "{}"),
        ("JSON", '{"allOf":[%s]}', "{}"),
        ("JSON", '{"properties":{"a":%s}}', "{}"),
    ],
)
def test_schema_beyond_nesting_limit_is_rejected(client, kind, wrapper, leaf):
    """Also checks that a schema at the limit can be registered and compared."""

    def nested(levels, text):
        for _ in range(levels // (wrapper.count("{") + wrapper.count("["))):
            text = wrapper % text
        return {"schema": text, "schemaType": kind}

    depth_max = 98
    assert client.post("/subjects/a/versions", nested(depth_max, leaf)) == {"id": 1}
    changed = nested(depth_max, '{"type":"string"}')
    assert client.code("POST", "/subjects/a/versions", changed) == 40901
    for levels in (102, 900, 5_000):
        assert client.code("POST", "/subjects/a/versions", nested(levels, leaf)) == 42201


# Contexts and GUIDs -----------------------------------------------------------------------------


def test_context_url_prefix_scopes_subjects_and_schemas(client):
    client.register("a", record("x"))
    for context in ("/contexts/.test", "/contexts/:.test:", "/contexts/test"):
        assert client.post(f"{context}/subjects/a/versions", {"schema": '"int"'}) == {"id": 1}
    assert client.get("/subjects") == [":.test:a", "a"]
    prefix = "/contexts/.test"
    assert client.get(f"{prefix}/subjects") == [":.test:a"]
    assert client.get(f"{prefix}/subjects/:.test:a/versions") == [1]
    assert client.get(f"{prefix}/schemas/ids/1") == {"schema": '"int"'}
    assert [schema["subject"] for schema in client.get(f"{prefix}/schemas")] == [":.test:a"]
    assert client.get("/contexts/./subjects/a/versions/1")["schema"] != '"int"'
    assert client.get("/contexts") == [".", ".test"]


def test_context_url_prefix_scopes_config_and_mode(client):
    prefix = "/contexts/.test"
    client.put(f"{prefix}/config", {"compatibility": "NONE"})
    client.put(f"{prefix}/mode/b", {"mode": "READONLY"})
    assert client.get("/config/:.test:a?defaultToGlobal=true") == {"compatibilityLevel": "NONE"}
    assert client.get("/config") == {"compatibilityLevel": "BACKWARD"}
    assert client.get("/mode/:.test:b") == {"mode": "READONLY"}
    body = {"schema": '"int"'}
    assert client.code("POST", f"{prefix}/subjects/b/versions", body) == 42205
    url = f"{prefix}/compatibility/subjects/a/versions/latest"
    assert client.post(url, body) == {"is_compatible": True}


def test_schema_guid_resolves_across_contexts(client):
    client.register("a", '"int"')
    client.register("b", '"long"')
    client.register(":.test:b", '"long"')
    # The GUID is the MD5 hash of the schema text.
    guid = "e1dd9a1e-f98b-451b-5369-0370b393966b"
    assert client.get(f"/schemas/guids/{guid}") == {"schema": '"long"'}
    assert client.get(f"/schemas/guids/{guid.upper()}/ids") == [
        {"context": ".", "id": 2},
        {"context": ".test", "id": 1},
    ]
    assert client.code("GET", f"/schemas/guids/{guid[:-1]}0") == 40403


def test_missing_or_malformed_body_is_rejected(client):
    for method, path in [("POST", "/subjects/a/versions"), ("PUT", "/config"), ("PUT", "/mode/a")]:
        assert client.code(method, path) == 422
        for body in ("x", ["a list"]):
            assert client.code(method, path, body) == 400
    assert client.code("POST", "/subjects/a/versions", {"schema": 5}) == 400


def test_compatibility_check_against_missing_version_fails(client):
    url, body = "/compatibility/subjects/a/versions/1", {"schema": '"int"'}
    assert client.code("POST", url, body) == 40402
    client.register("a", '"int"')
    assert client.code("POST", url.replace("/1", "/2"), body) == 40402
    assert client.post(url, body) == {"is_compatible": True}


def test_context_settings_override_global_settings(client):
    client.put("/config", {"compatibility": "NONE"})
    client.put("/mode", {"mode": "READONLY"})
    url = "/config/:.prod:s?defaultToGlobal=true"
    assert client.get(url) == {"compatibilityLevel": "BACKWARD"}
    assert client.register(":.prod:s", record("x")) == 1
    client.put("/config/:.__GLOBAL:", {"compatibility": "FULL", "normalize": True})
    client.put("/config/:.prod:s", {"compatibility": "FORWARD"})
    assert client.get(url) == {"compatibilityLevel": "FORWARD", "normalize": True}
    client.put("/config/:.prod:", {"compatibility": "NONE"})
    assert client.get("/config/:.prod:t?defaultToGlobal=true") == {"compatibilityLevel": "NONE"}


def test_default_context_prefix_is_stripped_from_subject(client):
    assert client.register(":.:a", record("x")) == 1
    assert client.get("/subjects") == ["a"]


def test_unqualified_reference_resolves_in_own_context(client):
    part = {"type": "record", "name": "Part", "fields": []}
    client.register("part", {"type": "enum", "name": "Part", "symbols": ["A"]})
    client.register(":.test:part", part)
    whole = {"type": "record", "name": "W", "fields": [{"name": "p", "type": "Part"}]}
    references = {"references": [{"name": "Part", "subject": "part", "version": 1}]}
    client.register(":.test:whole", whole, **references)
    assert client.get("/subjects/:.test:part/versions/1/referencedby") == [2]
    assert client.get("/subjects/part/versions/1/referencedby") == []


def test_existing_schema_can_be_registered_again_in_any_mode(client):
    client.register("a", record("x"))
    for mode in ("READONLY", "IMPORT"):
        client.put("/mode/a?force=true", {"mode": mode})
        assert client.register("a", record("x")) == 1
        body = {"schema": json.dumps(record("y"))}
        assert client.code("POST", "/subjects/a/versions", body) == 42205


def test_latest_skips_deleted_versions(client):
    client.register("a", record("x"))
    client.register("a", record("x", "y=1"))
    client.delete("/subjects/a/versions/latest")
    assert client.get("/subjects/a/versions/latest?deleted=true")["version"] == 1
    assert client.code("DELETE", "/subjects/a/versions/latest?permanent=true") == 40407
    assert client.delete("/subjects/a/versions/latest") == 1


def test_import_can_replace_soft_deleted_version(client):
    client.register("a", record("x"))
    client.delete("/subjects/a")
    client.put("/mode/a", {"mode": "IMPORT"})
    assert client.register("a", record("z", name="Other"), id=1, version=1) == 1
    assert "Other" in client.get("/schemas/ids/1")["schema"]


def test_registry_reports_its_cluster_and_version(client):
    assert "kafka-cluster" in client.get("/v1/metadata/id")["scope"]["clusters"]
    assert client.get("/v1/metadata/version")["version"]


def test_duplicate_id_resolves_to_last_schema(client):
    """Restoring a backup can leave two schemas with the same id."""
    for subject, name in ("a", "Old"), ("b", "New"):
        text = json.dumps(record("x", name=name), separators=(",", ":"))
        change = {RecordKey(SCHEMA, subject, 1): SchemaVersion(subject, 1, 7, text)}
        for topic_record in client.registry.catalog.records(change):
            client.registry.catalog.apply(*topic_record)
    assert json.loads(client.get("/schemas/ids/7")["schema"])["name"] == "New"
    assert client.register("c", record("x", name="Old")) == 8
    assert client.register("d", record("x", name="New")) == 7


def test_schema_size_limit_ignores_whitespace(client):
    assert client.code("POST", "/subjects/a/versions", {"schema": "x" * 2_000_000}) == 42209
    assert client.post("/subjects/a/versions", {"schema": '"int"' + " " * 2_000_000})["id"]
