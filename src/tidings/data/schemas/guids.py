"""Schema GUIDs: content digests that are the same in every registry.

A record may carry a GUID in a header instead of a schema id before its value.
"""

import hashlib
from collections.abc import Iterator
from uuid import UUID

from tidings.data.schemas.topic_records import SchemaVersion
from tidings.types import Json

_RULES = ("migrationRules", "domainRules", "encodingRules")


def guid_of(schema: SchemaVersion) -> str:
    """Return the GUID of a schema, which covers its references, metadata and rules.

    Returns "" if another registry stored malformed metadata or rules.
    """
    digest = hashlib.md5(usedforsecurity=False)
    try:
        for part in _parts(schema):
            digest.update(part if isinstance(part, bytes) else str(part).encode())
    except AttributeError, OverflowError, TypeError, ValueError:
        return ""
    return str(UUID(bytes=digest.digest()))


def _parts(schema: SchemaVersion) -> Iterator[str | bytes]:
    yield schema.schema
    for reference in schema.references:
        yield from (reference.name, reference.subject, reference.version.to_bytes(4, "big"))
    if schema.metadata is not None:
        yield b"\1"
        for name, values in sorted((schema.metadata.get("tags") or {}).items()):
            yield from (name, *sorted(values))
        yield from _pairs(schema.metadata.get("properties"))
        yield from sorted(schema.metadata.get("sensitive") or ())
    if schema.rule_set is not None:
        yield b"\1"
        for kind in _RULES:
            for rule in schema.rule_set.get(kind) or ():
                yield from _rule(rule)


def _rule(rule: dict[str, Json]) -> Iterator[str | bytes]:
    yield from (rule.get(name) or "" for name in ("name", "doc", "kind", "mode", "type"))
    yield from sorted(rule.get("tags") or ())
    yield from _pairs(rule.get("params"))
    yield from (rule.get(name) or "" for name in ("expr", "onSuccess", "onFailure"))
    if rule.get("disabled"):
        yield b"\1"


def _pairs(values: dict[str, str] | None) -> Iterator[str]:
    for pair in sorted((values or {}).items()):
        yield from pair
