"""Builds an example value for an Avro schema, which a user can edit instead of a blank form."""

from collections.abc import Sequence

from tidings.compiled.output import varint
from tidings.data.schemas.avro.types import AvroType

VALUES_MAX = 2000
"""The maximum number of values in an example. Nested types can expand without bound."""

_ZERO = varint(0)
_NIL_UUID = b"00000000-0000-0000-0000-000000000000"
_LOGICAL_BYTES = {"uuid": _NIL_UUID, "decimal": b"\0", "big-decimal": varint(1) + b"\0" + _ZERO}
_SIZES = {"null": 0, "float": 4, "double": 8}


def example_payload(schema: AvroType) -> bytes | None:
    """Return an encoded value that has every field, or None if that value would be too large.

    Scalars are zero or empty, arrays and maps have one item, and unions are not null. A recursive
    type ends at its first repetition.
    """
    remaining = VALUES_MAX

    def encoded(node: AvroType, enclosing: Sequence[AvroType]) -> bytes:
        nonlocal remaining
        remaining -= 1 + node.size
        if remaining < 0:
            raise OverflowError
        new_parts = [part for part in node.parts if part not in enclosing]
        match node.kind:
            case "record":
                return b"".join([encoded(part, [*enclosing, node]) for part in node.parts])
            case "union":
                member = min(new_parts or node.parts, key=lambda part: part.kind == "null")
                return varint(node.parts.index(member)) + encoded(member, enclosing)
            case "array" | "map" if new_parts:
                key = _sized(b"key") if node.kind == "map" else b""
                return varint(1) + key + encoded(new_parts[0], enclosing) + _ZERO
            case "string" | "bytes":
                return _sized(_LOGICAL_BYTES.get(node.logical, b""))
            case "fixed":
                return bytes(node.size)
            case _:
                return bytes(_SIZES.get(node.kind, 1))

    try:
        return encoded(schema, [])
    except OverflowError, RecursionError, ValueError:  # ValueError: a union has no members.
        return None


def _sized(data: bytes) -> bytes:
    return varint(len(data)) + data
