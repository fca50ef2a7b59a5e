"""Reads JSON schemas of the drafts 2019-09 and 2020-12."""

from collections.abc import Callable

from tidings.data.schemas.json_parts import (
    ALL_OF,
    ANY,
    ANY_OF,
    COMBINED,
    NOTHING,
    ONE_OF,
    Keywords,
    Part,
    wrong,
)
from tidings.data.schemas.json_reader import LIMITS, OF_NUMBERS, TYPES, Reader
from tidings.types import Json


class ModernReader(Reader):
    """Reads a schema of the drafts 2019-09 and 2020-12.

    Each keyword makes a part, and parts for the same type become one.
    """

    def part(self) -> Part:
        """Return the part for the schema."""
        found: Part | None = None
        keys = self.keys
        readers = self._readers()
        for name in keys.schema:
            if name in readers:
                found = _joined(found, readers[name]())
        for name, each in self.named("properties").items() if "properties" in keys else ():
            found = _joined(found, Part("object", {"properties": {name: each}}))
        if "patternProperties" in keys:
            for name, each in self.patterns("patternProperties").items():
                found = _joined(found, Part("object", {"patterns": {name: each}}))
        for name, kind in ("unevaluatedItems", "array"), ("unevaluatedProperties", "object"):
            if name in keys:
                found = _joined(found, Part(kind, {"unevaluated": self.at(name)}))
        if "$defs" in keys:
            self.named("$defs")
        for name in ("title", "description"):
            if name in keys:
                keys.text(name)
        if "deprecated" in keys:
            keys.truth("deprecated")
        if found is None or (_is_made(found, ALL_OF) and not found.parts):
            found = Part(ANY)
        elif _is_made(found, ALL_OF) and len(found.parts) == 1:
            (found,) = found.parts
        found.has_default = keys.schema.get("default") is not None
        return found

    def _readers(self) -> dict[str, Callable[[], Part]]:
        keys = self.keys
        found: dict[str, Callable[[], Part]] = {
            "$ref": self.reference,
            "additionalProperties": lambda: Part("object", self._rest("additionalProperties")),
            "type": self._type,
            "required": lambda: Part("object", {"required": keys.names("required")}),
            "not": lambda: Part("not", parts=[self.at("not")]),
            "multipleOf": lambda: self._one("number", "multipleOf", keys.number("multipleOf")),
            "enum": lambda: Part("enum", {"values": keys.items("enum")}),
            "const": lambda: Part("const", {"value": keys.schema["const"]}),
            "dependentRequired": self._needs,
            "dependentSchemas": lambda: Part("object", {"implies": self.named("dependentSchemas")}),
            "format": lambda: self._nothing(keys.text("format")),
            "readOnly": lambda: self._nothing(keys.truth("readOnly")),
            "writeOnly": lambda: self._nothing(keys.truth("writeOnly")),
            "propertyNames": lambda: self._checked("object", self.at("propertyNames")),
            "pattern": lambda: self._one("string", "pattern", self.pattern()),
            "if": self._condition,
            "contains": self._contains,
            "prefixItems": lambda: Part("array", {"first": self.listed("prefixItems")}),
            "items": self._items,
            "uniqueItems": lambda: self._one("array", "uniqueItems", keys.truth("uniqueItems")),
        }
        for kind, names in LIMITS.items():
            for name in names:
                found[name] = lambda kind=kind, name=name: self._one(  # type: ignore[misc]
                    kind, name, int(keys.number(name))
                )
        for name in OF_NUMBERS[:4]:
            found[name] = lambda name=name: self._one("number", name, keys.number(name))  # type: ignore[misc]
        for name in (ALL_OF, ANY_OF, ONE_OF):
            found[name] = lambda name=name: self._combined(name)  # type: ignore[misc]
        return found

    @staticmethod
    def _one(kind: str, name: str, value: Json) -> Part:
        return Part(kind, {name: value})

    @staticmethod
    def _nothing(_checked: Json) -> Part:
        """Return what changes no other part."""
        return Part(COMBINED, criterion=ALL_OF, is_made=True)

    @staticmethod
    def _checked(kind: str, _part: Part) -> Part:
        return Part(kind)

    def _type(self) -> Part:
        kinds = self.keys.schema["type"]
        if isinstance(kinds, list):
            parts = [self._of_type(each, f"/{place}") for place, each in enumerate(kinds)]
            return Part(COMBINED, parts=parts, criterion=ANY_OF, is_made=True)
        return self._of_type(kinds, "")

    def _of_type(self, kind: Json, place: str) -> Part:
        if not isinstance(kind, str) or kind not in TYPES:
            wrong(f"{self.keys.where}/type{place}", f"one of {', '.join(TYPES)}", kind)
        return Part("number", {"integer": True}) if kind == "integer" else Part(kind)

    def _rest(self, name: str) -> dict[str, Json]:
        """Return the rule for other properties or items."""
        found = self.at(name)
        if self.keys.schema[name] is True:
            return {}
        return {"additional": False if found.kind == NOTHING else found}

    def _items(self) -> Part:
        rules = self._rest("items")
        first = self.keys.schema.get("prefixItems")
        if isinstance(rules.get("additional"), Part) and not (isinstance(first, list) and first):
            rules = {"items": rules["additional"]}
        return Part("array", rules)

    def _contains(self) -> Part:
        self.at("contains")
        rules: dict[str, Json] = {"minContains": 1}
        for name in ("minContains", "maxContains"):
            if type(self.keys.schema.get(name)) in (int, float):
                rules[name] = self.keys.number(name)
        return Part("array", rules)

    def _needs(self) -> Part:
        found = self.keys.schemas("dependentRequired")
        inner = Keywords(found, f"{self.keys.where}/dependentRequired")
        return Part("object", {"needs": {name: inner.names(name) for name in found}})

    def _condition(self) -> Part:
        names = [name for name in ("if", "then", "else") if name in self.keys]
        return Part("if", parts=[self.at(name) for name in names])

    def _combined(self, name: str) -> Part:
        parts = []
        for each in self.listed(name):
            parts += each.parts if _is_made(each, ALL_OF) else [each]
        return Part(COMBINED, parts=parts, criterion=name)


def _is_made(part: Part, criterion: str) -> bool:
    return part.kind == COMBINED and part.is_made and part.criterion == criterion


def _joined(one: Part | None, other: Part) -> Part:
    """Return what stands for two keywords beside each other."""
    if one is None:
        return other
    if one.kind == other.kind and one.kind in (*LIMITS, "number"):
        return _merged(one, other)
    for union, part in (one, other), (other, one):
        if _is_made(union, ANY_OF) and any(each.kind == part.kind for each in union.parts):
            return Part(COMBINED, parts=_added(union.parts, part), criterion=ANY_OF, is_made=True)
    parts: list[Part] = []
    for each in (one, other):
        for part in each.parts if _is_made(each, ALL_OF) else [each]:
            parts = _added(parts, part)
    return Part(COMBINED, parts=parts, criterion=ALL_OF, is_made=True)


def _added(parts: list[Part], part: Part) -> list[Part]:
    """Return parts with another one, which joins the first of its type."""
    if part.kind in (*LIMITS, "number"):
        for place, each in enumerate(parts):
            if each.kind == part.kind:
                return [*parts[:place], _merged(each, part), *parts[place + 1 :]]
    return [*parts, part]


def _merged(one: Part, other: Part) -> Part:
    rules = dict(one.rules)
    for name, value in other.rules.items():
        known = rules.get(name)
        if isinstance(known, dict):
            rules[name] = known | value
        elif isinstance(known, list):
            rules[name] = known + value
        else:
            rules[name] = value
    return Part(one.kind, rules)
