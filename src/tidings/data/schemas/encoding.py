"""Serializes JSON with a registered schema, in the wire format that `decoding` describes."""

import re
from collections.abc import Mapping

from tidings.data.schemas.parsed_schema import Losses, ParsedSchema
from tidings.data.schemas.topic_records import SchemaVersion
from tidings.inputs.rows.columns import BOOLEAN, NUMBER, REQUIRED_STRING, STRING

LOSSES_MAX = 10
"""The maximum number of changed fields that are reported."""

_AVRO_TYPES = {
    **dict.fromkeys(("int", "long", "float", "double"), NUMBER),
    **dict.fromkeys(("string", "enum", "bytes", "fixed"), STRING),
    "boolean": BOOLEAN,
}
_INDEX = re.compile(r"item [0-9]+")
_JSON_TYPES = {"integer": NUMBER, "number": NUMBER, "string": STRING, "boolean": BOOLEAN}


class SchemaEncoder:
    """Serializes values with one schema."""

    def __init__(
        self, schema: SchemaVersion, parsed: ParsedSchema, message: str | None = None
    ) -> None:
        """`message` selects a Protobuf message by name; it is optional if the schema has only one.

        Raises:
            ValueError: The message is unknown or ambiguous, or the schema is not Protobuf.
        """
        self.losses: Losses = {}
        """The first change of each field that the schema could not store unchanged."""
        self._schema_type = schema.schema_type
        self._parsed = parsed
        self._prefix = b"\0" + schema.id.to_bytes(4)
        self._indexes: bytes | None = None
        if schema.schema_type == "PROTOBUF":
            from tidings.data.schemas.protobuf.schema import ProtobufSchema  # noqa: PLC0415 -- slow

            assert isinstance(parsed, ProtobufSchema), "it was parsed by its type"
            self._indexes = parsed.indexes_of(message)
        elif message is not None:
            raise ValueError(
                f"only Protobuf schemas have message types, but this schema is {self._schema_type}"
            )

    def encode(self, document: bytes) -> bytes:
        """Serialize a key or value. Raises ValueError if the document does not match the schema."""
        losses: Losses = {}
        try:
            payload = self._parsed.encode(document.decode(), self._indexes, losses)
        except RecursionError as error:
            raise ValueError("the value is nested too deeply") from error
        for location, loss in losses.items():
            if len(self.losses) < LOSSES_MAX:
                self.losses.setdefault(_INDEX.sub("items", location), loss)
        return self._prefix + payload

    def field_types(self) -> Mapping[str, str]:
        """Return the CSV column types for the top-level fields whose type is unambiguous."""
        if self._schema_type == "AVRO":
            return self._avro_types()
        return self._json_types() if self._indexes is None else self._protobuf_types(self._indexes)

    def _avro_types(self) -> dict[str, str]:
        from tidings.data.schemas.avro.schema import AvroSchema  # noqa: PLC0415 -- slow

        assert isinstance(self._parsed, AvroSchema), "it was parsed by its type"
        record, types = self._parsed.schema, {}
        for field, part in zip(record.fields, record.parts, strict=False):
            members = part.parts if part.kind == "union" else [part]
            values = [member for member in members if member.kind != "null"]
            # A logical type, such as a timestamp, accepts both numbers and strings.
            if len(values) == 1 and values[0].logical in ("", "uuid"):
                kind = _AVRO_TYPES.get(values[0].kind)
                if kind is not None:
                    types[field.name] = _column_type(kind, is_nullable=len(members) > 1)
        return types

    def _json_types(self) -> dict[str, str]:
        from tidings.data.schemas.json_schema.schema import JsonSchema  # noqa: PLC0415 -- slow

        assert isinstance(self._parsed, JsonSchema), "it was parsed by its type"
        document, types = self._parsed.document, {}
        properties = document.get("properties", {}) if isinstance(document, dict) else {}
        for name, member in properties.items():
            declared = member.get("type", []) if isinstance(member, dict) else []
            names = [declared] if isinstance(declared, str) else declared
            kinds = [_JSON_TYPES.get(kind) for kind in names if kind != "null"]
            if len(kinds) == 1 and kinds[0] is not None:
                types[name] = _column_type(kinds[0], is_nullable="null" in names)
        return types

    def _protobuf_types(self, indexes: bytes) -> dict[str, str]:
        from tidings.data.schemas.protobuf.schema import ProtobufSchema  # noqa: PLC0415 -- slow

        assert isinstance(self._parsed, ProtobufSchema), "it was parsed by its type"
        return {
            name: STRING
            for field in self._parsed.message_type(indexes).fields
            if field.type in (field.TYPE_STRING, field.TYPE_BYTES)
            for name in (field.name, field.camelcase_name)
        }


def _column_type(kind: str, *, is_nullable: bool) -> str:
    return REQUIRED_STRING if kind == STRING and not is_nullable else kind
