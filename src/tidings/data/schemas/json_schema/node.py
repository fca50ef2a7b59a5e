"""Subschemas of a JSON schema, with the context to resolve their references."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from referencing import Specification

from tidings.data.schemas.json_schema.patterns import matches
from tidings.types import Json

TYPES: Mapping[str, frozenset[str]] = {
    "null": frozenset({"null"}),
    "boolean": frozenset({"boolean"}),
    "integer": frozenset({"integer"}),
    "number": frozenset({"integer", "fraction"}),
    "string": frozenset({"string"}),
    "array": frozenset({"array"}),
    "object": frozenset({"object"}),
}
"""Maps each JSON Schema type to the disjoint basic types that it comprises."""

EVERY_TYPE = frozenset[str]().union(*TYPES.values())


@dataclass(frozen=True, eq=False, slots=True)
class Document:
    """A schema together with all the schemas that it references."""

    validator: Json
    """A jsonschema validator for the whole document."""
    specification: Specification[Any]
    refs_are_alone: bool
    """Whether a `$ref` hides its sibling keywords, as it does up to draft 7."""


class Node(NamedTuple):
    """A subschema of a document."""

    schema: Json
    resolver: Any
    document: Document

    def part(self, schema: Json) -> Node:
        """Return the node for a subschema of this node."""
        if not isinstance(schema, dict) or not isinstance(schema.get("$id", schema.get("id")), str):
            return Node(schema, self.resolver, self.document)
        resource = self.document.specification.create_resource(schema)
        return Node(schema, self.resolver.in_subresource(resource), self.document)

    def referred(self) -> Node | None:
        """Return the target of `$ref`.

        Raises:
            Unresolvable: It does not exist.
        """
        if not isinstance(self.schema, dict) or "$ref" not in self.schema:
            return None
        resolved = self.resolver.lookup(self.schema["$ref"])
        return Node(resolved.contents, resolved.resolver, self.document)

    def accepts(self, value: Json) -> bool:
        """Return whether a value is valid under this schema."""
        errors = self.document.validator.descend(value, self.schema, resolver=self.resolver)
        return next(iter(errors), None) is None

    def get(self, keyword: str) -> Json:
        """Return the value of a keyword; None if it is missing."""
        return self.schema.get(keyword) if isinstance(self.schema, dict) else None


def conjuncts(node: Node) -> list[Node]:
    """Return the conjuncts of a schema: all schemas that also apply through `$ref` and `allOf`."""
    parts: list[Node] = []
    waiting = [node]
    seen: set[int] = set()
    while waiting:
        current = waiting.pop()
        if id(current.schema) in seen:
            continue
        seen.add(id(current.schema))
        referred = current.referred()
        if referred is not None:
            waiting.append(referred)
            if current.document.refs_are_alone:
                continue
        parts.append(current)
        waiting += [current.part(member) for member in current.get("allOf") or ()]
    return parts


def types_of(node: Node) -> frozenset[str]:
    """Return the types that one conjunct allows."""
    if node.schema is False:
        return frozenset()
    declared = node.get("type")
    if declared is None:
        return EVERY_TYPE
    names = [declared] if isinstance(declared, str) else declared
    return frozenset[str]().union(*(TYPES[name] for name in names))


def values_of(node: Node) -> list[Json] | None:
    """Return a conjunct's `const` or `enum` values, or None if it has neither."""
    if isinstance(node.schema, dict):
        if "const" in node.schema:
            return [node.schema["const"]]
        if "enum" in node.schema:
            return list(node.schema["enum"])
    return None


def property_schemas(node: Node, name: str) -> list[Node]:
    """Return the subschemas that a conjunct applies to the property `name`."""
    own = (node.get("properties") or {}).get(name)
    schemas = [] if own is None else [node.part(own)]
    schemas += [
        node.part(schema)
        for pattern, schema in (node.get("patternProperties") or {}).items()
        if matches(pattern, name)
    ]
    return schemas or list(additional(node))


def additional(node: Node) -> Iterator[Node]:
    """Yield a conjunct's schema for undeclared properties, if it has one."""
    schema = node.get("additionalProperties")
    if schema is not None:
        yield node.part(schema)


def prefix_items(node: Node) -> Sequence[Json]:
    """Return the positional schemas for the leading items of an array."""
    first = node.get("prefixItems")
    if first is None and isinstance(node.get("items"), list):
        first = node.get("items")
    return first or ()


def item_schemas(node: Node, index: int | None) -> list[Node]:
    """Return the subschemas that a conjunct applies to the array item at `index`.

    An `index` of None stands for the items after `prefixItems`.
    """
    first = prefix_items(node)
    if index is not None and index < len(first):
        return [node.part(first[index])]
    rest = node.get("items")
    if isinstance(rest, list):
        rest = node.get("additionalItems")
    return [] if rest is None else [node.part(rest)]
