"""API versions that kio lacks, checked against the message definitions of the Java client."""

import json
import re
import zipfile
from typing import Any

import pytest

from tests.support.clients.releases import java_client_jars
from tests.support.servers.skipping import skip_if_missing
from tidings.protocol.wire.derived_versions import DERIVATIONS
from tidings.protocol.wire.schema import Entity, fields_of, request_class, response_class

pytestmark = pytest.mark.real

WIRE_TYPES = {"error_code": "int16", "timedelta_i32": "int32", "timedelta_i64": "int64"}

RENAMED = {"generation_id_or_member_epoch": "generation_id"}
"""Fields whose name depends on the Kafka release."""


def includes(versions: str, version: int) -> bool:
    lowest, _, highest = versions.rstrip("+").partition("-")
    return int(lowest) <= version and (versions.endswith("+") or version <= int(highest or lowest))


def normalized(name: str) -> str:
    snake_case = re.sub(r"(?<=.)(?=[A-Z])", "_", name).lower().removesuffix("_ms")
    return RENAMED.get(snake_case, snake_case)


def kafka_layout(
    fields: list[dict[str, Any]], version: int, structures: dict[str, Any]
) -> list[tuple[Any, ...]]:
    def layout(field: dict[str, Any]) -> Any:
        name = field["type"].removeprefix("[]")
        nested = field.get("fields", structures.get(name))
        return name if nested is None else kafka_layout(nested, version, structures)

    return [
        (
            normalized(field["name"]),
            field["type"].startswith("[]"),
            includes(field.get("nullableVersions", "99"), version) or field["type"] == "uuid",
            layout(field),
        )
        for field in fields
        if includes(field["versions"], version)
    ]


def our_layout(entity: Entity) -> list[tuple[Any, ...]]:
    return [
        (
            normalized(field.name),
            field.is_array,
            field.is_nullable,
            our_layout(field.entity) if field.entity else WIRE_TYPES.get(field.kind, field.kind),
        )
        for field in fields_of(entity)
    ]


@pytest.mark.extended
@pytest.mark.parametrize(("module", "version"), DERIVATIONS)
def test_derived_version_matches_kafka_message_definition(module: str, version: int) -> None:
    with skip_if_missing():
        (jar,) = java_client_jars("3.4.1").glob("kafka-clients-*.jar")
    for entity in (request_class(module, version), response_class(module, version)):
        text = zipfile.Path(jar, f"common/message/{entity.__name__}.json").read_text()
        definition = json.loads(re.sub(r"(?m)^\s*//.*", "", text))
        assert includes(definition["validVersions"], version)
        assert entity.__flexible__ == includes(definition["flexibleVersions"], version)
        structures = {item["name"]: item["fields"] for item in definition.get("commonStructs", ())}
        assert our_layout(entity) == kafka_layout(definition["fields"], version, structures)
