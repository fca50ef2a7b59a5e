"""The records of the topic `_schemas`, in the format of other schema registries.

Keys and values are JSON. Compaction compares the bytes of keys, so their fields have a fixed order.

    {"keytype":"SCHEMA","subject":S,"version":N,"magic":1}      a version; null: hard delete
    {"keytype":"DELETE_SUBJECT","subject":S,"magic":0}          versions up to N are soft-deleted
    {"keytype":"CONFIG","subject":S,"magic":0}                  compatibility; subject null: global
    {"keytype":"MODE","subject":S,"magic":0}                    whether schemas can be registered
    {"keytype":"NOOP","magic":0}                                no change; has the highest ids
"""

from typing import NamedTuple

import msgspec

from tidings.types import Json

TOPIC = "_schemas"

SCHEMA, DELETE_SUBJECT, CONFIG, MODE, NOOP = "SCHEMA", "DELETE_SUBJECT", "CONFIG", "MODE", "NOOP"


class RecordKey(NamedTuple):
    """The key of a record."""

    kind: str
    subject: str | None = None
    """The subject, or None for all subjects."""
    version: int | None = None
    """The version number. Set only in the keys of schema records."""


class Reference(msgspec.Struct, frozen=True):
    """A reference from one schema to another."""

    name: str
    subject: str
    version: int


class SchemaVersion(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """One version of a subject's schema, in its stored form."""

    subject: str
    version: int
    id: int
    schema: str
    schema_type: str = "AVRO"
    references: tuple[Reference, ...] = ()
    metadata: dict[str, Json] | None = None
    rule_set: dict[str, Json] | None = None
    schema_tags: Json = None
    deleted: bool = False

    @property
    def properties(self) -> dict[str, Json]:
        """The metadata properties."""
        properties = (self.metadata or {}).get("properties")
        return properties if isinstance(properties, dict) else {}

    @property
    def content(self) -> tuple[str, str, tuple[Reference, ...]]:
        """The fields that determine the result of parsing this schema."""
        return self.schema_type, self.schema, self.references


def encode_key(key: RecordKey) -> bytes:
    """Encode a record's key."""
    fields: dict[str, Json] = {"keytype": key.kind}
    if key.kind != NOOP:
        fields["subject"] = key.subject
    if key.version is not None:
        fields["version"] = key.version
    fields["magic"] = 1 if key.kind == SCHEMA else 0
    return msgspec.json.encode(fields)


class _Key(msgspec.Struct):
    keytype: str
    subject: str | None = None
    version: int | None = None


def decode_key(data: bytes | None) -> RecordKey | None:
    """Decode a record's key, or return None if it is malformed."""
    try:
        decoded = msgspec.json.decode(data or b"", type=_Key)
    except ValueError, RecursionError:
        return None
    if (decoded.keytype == SCHEMA) != (decoded.version is not None):
        return None
    key = RecordKey(decoded.keytype, decoded.subject or None, decoded.version)
    return None if key.kind == SCHEMA and key.subject is None else key


def encode_value(value: Json) -> bytes:
    """Encode a record's value."""
    if isinstance(value, SchemaVersion):
        fields = msgspec.to_builtins(value)
        if value.schema_type == "AVRO":
            fields.pop("schemaType", None)
        # Other registries expect this field even if it is false.
        return msgspec.json.encode({**fields, "deleted": value.deleted})
    return msgspec.json.encode(value)
