"""Tells whether one version of a schema can stand in for another that wrote the bytes.

That is stricter than compatibility, which assumes that a reader knows the writer's schema.
"""

from collections.abc import Callable, Iterable
from enum import Enum, auto
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from tidings.data.schemas.avro.types import AvroType

_Pairs = Iterable[tuple[Any, Any]]


class Match(Enum):
    """What a reader makes of a writer's records."""

    SAME = auto()
    """It finds their values."""
    REJECTED = auto()
    """It fails on all of them, as does the writer on the reader's."""
    MISREAD = auto()
    """It may find other values."""


def avro_match(reader: AvroType, writer: AvroType) -> Match:
    """Compare two Avro schemas."""
    if _all_match([(reader, writer)], _avro_parts):
        return Match.SAME
    # Fields that were added or removed at the end leave too few bytes, or too many.
    is_prefix = (
        reader.kind == writer.kind == "record"
        and _have_same_names(reader, writer)
        and _all_match(zip(reader.parts, writer.parts, strict=False), _avro_parts)
    )
    return Match.REJECTED if is_prefix else Match.MISREAD


def protobuf_match(reader: object, writer: object) -> Match:
    """Compare the descriptors of two messages."""
    return Match.SAME if _all_match([(reader, writer)], _protobuf_parts) else Match.MISREAD


def _all_match(pairs: _Pairs, parts_of: Callable[[Any, Any], _Pairs | None]) -> bool:
    """`parts_of` returns the types inside two types, or None if those two differ."""
    waiting, seen = [*pairs], set()
    while waiting:
        if (pair := waiting.pop()) not in seen:
            seen.add(pair)
            if (parts := parts_of(*pair)) is None:
                return False
            waiting += parts
    return True


def _avro_parts(reader: AvroType, writer: AvroType) -> _Pairs | None:
    is_same = (
        (reader.kind == writer.kind or (reader.kind, writer.kind) == ("long", "int"))
        and (reader.logical, reader.size) == (writer.logical, writer.size)
        and reader.attributes.get("scale", 0) == writer.attributes.get("scale", 0)
        and reader.symbols[: len(writer.symbols)] == writer.symbols
        and len(reader.parts) >= len(writer.parts)
        and len(reader.fields) == len(writer.fields)
        and _have_same_names(reader, writer)
    )
    pairs = [*zip(reader.parts, writer.parts, strict=False)]
    if reader.kind == "union":
        is_same = is_same and all(old.name in (new.name, *new.aliases) for new, old in pairs)
    return pairs if is_same else None


def _have_same_names(reader: AvroType, writer: AvroType) -> bool:
    pairs = zip(reader.fields, writer.fields, strict=False)
    return all(old.name in (new.name, *new.aliases) for new, old in pairs)


def _protobuf_parts(reader: Any, writer: Any) -> _Pairs | None:  # noqa: ANN401 -- descriptors
    parts = []
    for old in writer.fields:
        new = reader.fields_by_number.get(old.number)
        if new is None or reader.fields_by_name.get(old.name, new).number != old.number:
            return None
        wider = {
            old.TYPE_INT32: [old.TYPE_INT64],
            old.TYPE_SINT32: [old.TYPE_SINT64],
            old.TYPE_UINT32: [old.TYPE_UINT64, old.TYPE_INT64],
        }
        if new.type not in (old.type, *wider.get(old.type, ())) or _form(new) != _form(old):
            return None
        if old.enum_type is not None and not _members(old) <= _members(new):
            return None
        if old.message_type is not None:
            parts.append((new.message_type, old.message_type))
    return parts


def _form(field: Any) -> tuple[bool, bool]:  # noqa: ANN401 -- a descriptor
    return field.is_repeated, field.has_presence


def _members(field: Any) -> set[tuple[int, str]]:  # noqa: ANN401 -- a descriptor
    return {(member.number, member.name) for member in field.enum_type.values}
