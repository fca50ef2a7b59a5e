"""Encodes the value of a cell in the format that decoded it, to get the record's bytes back.

Several encodings can have one value, so the caller must verify the result.
"""

import struct
from typing import TYPE_CHECKING, Any

from tidings.data.columns.coercion import to_json
from tidings.data.schemas import serdes
from tidings.data.schemas.decoding import Decoder
from tidings.data.schemas.lookup import Origin, WriterSchema
from tidings.data.schemas.record_types import SCHEMA_ID, TYPE
from tidings.inputs.record_formats import SCALARS, SCHEMA, WINDOWS

if TYPE_CHECKING:
    from tidings.data.schemas.avro.types import AvroType


def writer_in(decoder: Decoder, origin: Origin) -> WriterSchema | None:
    """Return the schema that a format names, also inside a window."""
    format_ = origin.format and (origin.format.inner or origin.format)
    if format_ is None or format_.name != SCHEMA:
        return None
    return decoder.named_writer(origin._replace(format=format_))


def encoded(decoder: Decoder, origin: Origin, value: object) -> bytes | None:
    """Return the usual encoding of a value, or None if the format cannot have decoded it."""
    try:
        return _encoded(decoder, origin, value)
    except ValueError, TypeError, OverflowError, RecursionError, struct.error:
        return None


def _encoded(decoder: Decoder, origin: Origin, value: Any) -> bytes:  # noqa: ANN401 -- any decoded value
    format_ = origin.format
    if format_ is None:
        return bytes(to_json(value, []) if isinstance(value, dict) else value, "utf-8")
    if format_.name in WINDOWS:
        window = serdes.window_bytes(format_.name, dict(value))
        return _encoded(decoder, origin._replace(format=format_.inner), value.get("key")) + window
    if format_.name in ("float", "double"):
        # JSON would lose the bits of a NaN.
        return struct.pack(f">{format_.name[0]}", value)
    if format_.name in SCALARS:
        return serdes.scalar_bytes(format_.name, to_json(_integer(value), []))
    writer = decoder.named_writer(origin)
    if isinstance(value, dict):
        value = {name: item for name, item in value.items() if name != SCHEMA_ID}
    if writer.schema.schema_type == "AVRO":
        parsed: Any = decoder.parsed(writer.schema)
        value = parsed and _for_avro(value, parsed.schema)
    return decoder.encode_format(origin, to_json(value, []))


def _integer(value: object) -> object:
    return int(value) if isinstance(value, float) and value.is_integer() else value


def _for_avro(value: Any, schema: AvroType) -> object:  # noqa: ANN401 -- any decoded value
    """Supply the null fields that a cell omits, and name the records in unions."""
    match schema.kind, value:
        case "record", dict():
            return {name: item for name, item in value.items() if name != TYPE} | {
                field.name: _for_avro(value.get(field.name), part)
                for field, part in zip(schema.fields, schema.parts, strict=True)
            }
        case "array", list():
            return [_for_avro(item, schema.parts[0]) for item in value]
        case "map", dict():
            return {key: _for_avro(item, schema.parts[0]) for key, item in value.items()}
        case "union", dict() | list():
            member = next((part for part in schema.parts if _may_be(part, value)), None)
            return (
                value if member is None else {member.name or member.kind: _for_avro(value, member)}
            )
        case _:
            return _integer(value) if schema.kind in ("int", "long") else value


def _may_be(member: AvroType, value: dict[str, object] | list[object]) -> bool:
    if isinstance(value, list) or member.kind != "record":
        return member.kind == ("array" if isinstance(value, list) else "map")
    return value[TYPE] == member.name if TYPE in value else value.keys() <= member.by_name.keys()
