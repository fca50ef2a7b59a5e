"""Equality of JSON schemas, ignoring annotations."""

from collections.abc import Mapping

from tidings.data.schemas.json_schema.node import Node
from tidings.data.schemas.json_text import compact
from tidings.types import Json

_ANNOTATIONS = {
    *("$comment", "$id", "$schema", "default", "deprecated", "description", "examples"),
    *("format", "id", "readOnly", "title", "writeOnly"),
}
"""Keywords that do not constrain values."""


def same_keyword(one: Node, other: Node, keyword: str) -> bool:
    """Return whether a keyword has the same meaning in two schemas."""
    return _equal(one.get(keyword), other.get(keyword), one, other, {})


def same(one: Node, other: Node) -> bool:
    """Return whether two schemas are equal except for annotations."""
    # Drafts treat the siblings of a $ref differently.
    is_alike = one.document.refs_are_alone == other.document.refs_are_alone
    return is_alike and _equal(one.schema, other.schema, one, other, {})


def _equal(
    one: Json, other: Json, here: Node, there: Node, assumed: dict[tuple[int, int], None]
) -> bool:
    if isinstance(one, dict) and isinstance(other, dict):
        if (id(one), id(other)) in assumed:
            return True
        assumed[id(one), id(other)] = None
        ours, theirs = _without_annotations(one), _without_annotations(other)
        if ours.keys() != theirs.keys():
            return False
        here, there = here.part(one), there.part(other)
        if isinstance(one.get("$ref"), str) and isinstance(other.get("$ref"), str):
            first, second = here.referred(), there.referred()
            assert first is not None, "it has a $ref"
            assert second is not None, "it has a $ref"
            if not _equal(first.schema, second.schema, first, second, assumed):
                return False
            ours.pop("$ref")
        return all(
            compact(value) == compact(theirs[key])
            if key in ("const", "enum")
            else _equal(value, theirs[key], here, there, assumed)
            for key, value in ours.items()
        )
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(
            _equal(*pair, here, there, assumed) for pair in zip(one, other, strict=True)
        )
    return type(one) is type(other) and bool(one == other)


def _without_annotations(schema: Mapping[str, Json]) -> dict[str, Json]:
    """Remove annotation keywords.

    A key whose value is a schema is kept, because it may be a property name.
    """
    return {
        key: value
        for key, value in schema.items()
        if key not in _ANNOTATIONS or isinstance(value, dict | bool)
    }
