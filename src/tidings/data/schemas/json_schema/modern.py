"""Reads JSON schemas of drafts 2019-09 and 2020-12."""

from collections.abc import Callable

from tidings.data.schemas.json_schema.parts import (
    ALL_OF,
    ANY,
    ANY_OF,
    COMBINED,
    NOTHING,
    ONE_OF,
    Keywords,
    SchemaNode,
    wrong,
)
from tidings.data.schemas.json_schema.reader import LIMITS, NUMBER_KEYWORDS, TYPES, SchemaReader
from tidings.types import Json


class ModernReader(SchemaReader):
    """Reads a schema of draft 2019-09 or 2020-12.

    Each keyword becomes a part, and parts for the same type are merged.
    """

    def part(self) -> SchemaNode:
        """Parse the schema into a `SchemaNode`."""
        result: SchemaNode | None = None
        keys = self.keys
        readers = self._readers()
        for name in keys.schema:
            if name in readers:
                result = _joined(result, readers[name]())
        if "properties" in keys:
            for name, child in self.named("properties").items():
                result = _joined(result, SchemaNode("object", {"properties": {name: child}}))
        if "patternProperties" in keys:
            for name, child in self.patterns("patternProperties").items():
                result = _joined(result, SchemaNode("object", {"patterns": {name: child}}))
        for name, kind in ("unevaluatedItems", "array"), ("unevaluatedProperties", "object"):
            if name in keys:
                result = _joined(result, SchemaNode(kind, {"unevaluated": self.at(name)}))
        if "$defs" in keys:
            self.named("$defs")
        for name in ("title", "description"):
            if name in keys:
                keys.text(name)
        if "deprecated" in keys:
            keys.truth("deprecated")
        if result is None or (_is_made(result, ALL_OF) and not result.parts):
            result = SchemaNode(ANY)
        elif _is_made(result, ALL_OF) and len(result.parts) == 1:
            (result,) = result.parts
        result.has_default = keys.schema.get("default") is not None
        return result

    def _readers(self) -> dict[str, Callable[[], SchemaNode]]:
        keys = self.keys
        readers: dict[str, Callable[[], SchemaNode]] = {
            "$ref": self.reference,
            "additionalProperties": lambda: SchemaNode(
                "object", self._rest("additionalProperties")
            ),
            "type": self._type,
            "required": lambda: SchemaNode("object", {"required": keys.names("required")}),
            "not": lambda: SchemaNode("not", parts=[self.at("not")]),
            "multipleOf": lambda: self._one("number", "multipleOf", keys.number("multipleOf")),
            "enum": lambda: SchemaNode("enum", {"values": keys.items("enum")}),
            "const": lambda: SchemaNode("const", {"value": keys.schema["const"]}),
            "dependentRequired": self._needs,
            "dependentSchemas": lambda: SchemaNode(
                "object", {"implies": self.named("dependentSchemas")}
            ),
            "format": lambda: self._nothing(keys.text("format")),
            "readOnly": lambda: self._nothing(keys.truth("readOnly")),
            "writeOnly": lambda: self._nothing(keys.truth("writeOnly")),
            "propertyNames": lambda: self._checked("object", self.at("propertyNames")),
            "pattern": lambda: self._one("string", "pattern", self.pattern()),
            "if": self._condition,
            "contains": self._contains,
            "prefixItems": lambda: SchemaNode("array", {"first": self.listed("prefixItems")}),
            "items": self._items,
            "uniqueItems": lambda: self._one("array", "uniqueItems", keys.truth("uniqueItems")),
        }
        for kind, names in LIMITS.items():
            for name in names:
                readers[name] = lambda kind=kind, name=name: self._one(  # type: ignore[misc]
                    kind, name, int(keys.number(name))
                )
        for name in NUMBER_KEYWORDS[:4]:
            readers[name] = lambda name=name: self._one("number", name, keys.number(name))  # type: ignore[misc]
        for name in (ALL_OF, ANY_OF, ONE_OF):
            readers[name] = lambda name=name: self._combined(name)  # type: ignore[misc]
        return readers

    @staticmethod
    def _one(kind: str, name: str, value: Json) -> SchemaNode:
        return SchemaNode(kind, {name: value})

    @staticmethod
    def _nothing(_checked: Json) -> SchemaNode:
        """Return a neutral `SchemaNode`, which has no effect when combined with another part."""
        return SchemaNode(COMBINED, criterion=ALL_OF, is_made=True)

    @staticmethod
    def _checked(kind: str, _part: SchemaNode) -> SchemaNode:
        return SchemaNode(kind)

    def _type(self) -> SchemaNode:
        kinds = self.keys.schema["type"]
        if isinstance(kinds, list):
            parts = [self._of_type(kind, f"/{index}") for index, kind in enumerate(kinds)]
            return SchemaNode(COMBINED, parts=parts, criterion=ANY_OF, is_made=True)
        return self._of_type(kinds, "")

    def _of_type(self, kind: Json, location: str) -> SchemaNode:
        if not isinstance(kind, str) or kind not in TYPES:
            wrong(f"{self.keys.where}/type{location}", f"one of {', '.join(TYPES)}", kind)
        return SchemaNode("number", {"integer": True}) if kind == "integer" else SchemaNode(kind)

    def _rest(self, name: str) -> dict[str, Json]:
        """Return the rule for additional properties or items."""
        part = self.at(name)
        if self.keys.schema[name] is True:
            return {}
        return {"additional": False if part.kind == NOTHING else part}

    def _items(self) -> SchemaNode:
        rules = self._rest("items")
        first = self.keys.schema.get("prefixItems")
        if isinstance(rules.get("additional"), SchemaNode) and not (
            isinstance(first, list) and first
        ):
            rules = {"items": rules["additional"]}
        return SchemaNode("array", rules)

    def _contains(self) -> SchemaNode:
        self.at("contains")
        rules: dict[str, Json] = {"minContains": 1}
        for name in ("minContains", "maxContains"):
            if type(self.keys.schema.get(name)) in (int, float):
                rules[name] = self.keys.number(name)
        return SchemaNode("array", rules)

    def _needs(self) -> SchemaNode:
        dependencies = self.keys.schemas("dependentRequired")
        inner = Keywords(dependencies, f"{self.keys.where}/dependentRequired")
        return SchemaNode("object", {"needs": {name: inner.names(name) for name in dependencies}})

    def _condition(self) -> SchemaNode:
        names = [name for name in ("if", "then", "else") if name in self.keys]
        return SchemaNode("if", parts=[self.at(name) for name in names])

    def _combined(self, name: str) -> SchemaNode:
        parts = []
        for member in self.listed(name):
            parts += member.parts if _is_made(member, ALL_OF) else [member]
        return SchemaNode(COMBINED, parts=parts, criterion=name)


def _is_made(part: SchemaNode, criterion: str) -> bool:
    return part.kind == COMBINED and part.is_made and part.criterion == criterion


def _joined(first: SchemaNode | None, other: SchemaNode) -> SchemaNode:
    """Combine the parts of two sibling keywords."""
    if first is None:
        return other
    if first.kind == other.kind and first.kind in (*LIMITS, "number"):
        return _merged(first, other)
    for union, part in (first, other), (other, first):
        if _is_made(union, ANY_OF) and any(member.kind == part.kind for member in union.parts):
            return SchemaNode(
                COMBINED, parts=_added(union.parts, part), criterion=ANY_OF, is_made=True
            )
    parts: list[SchemaNode] = []
    for sibling in (first, other):
        for part in sibling.parts if _is_made(sibling, ALL_OF) else [sibling]:
            parts = _added(parts, part)
    return SchemaNode(COMBINED, parts=parts, criterion=ALL_OF, is_made=True)


def _added(parts: list[SchemaNode], part: SchemaNode) -> list[SchemaNode]:
    """Add a `SchemaNode` to a list, merging it into the first part of the same type, if any."""
    if part.kind in (*LIMITS, "number"):
        for index, existing in enumerate(parts):
            if existing.kind == part.kind:
                return [*parts[:index], _merged(existing, part), *parts[index + 1 :]]
    return [*parts, part]


def _merged(first: SchemaNode, other: SchemaNode) -> SchemaNode:
    rules = dict(first.rules)
    for name, value in other.rules.items():
        existing = rules.get(name)
        if isinstance(existing, dict):
            rules[name] = existing | value
        elif isinstance(existing, list):
            rules[name] = existing + value
        else:
            rules[name] = value
    return SchemaNode(first.kind, rules)
