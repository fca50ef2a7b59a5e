"""Reads JSON schemas of the drafts 4, 6 and 7."""

from typing import Final

from tidings.data.schemas.json_parts import (
    ALL_OF,
    ANY,
    ANY_OF,
    COMBINED,
    ONE_OF,
    Keywords,
    Part,
    wrong,
)
from tidings.data.schemas.json_reader import LIMITS, OF_NUMBERS, TYPES, Reader
from tidings.data.schemas.json_text import compact
from tidings.types import Json

_OF_STRINGS: Final = ("minLength", "maxLength", "pattern", "format")
_OF_OBJECTS: Final = (
    *("properties", "required", "minProperties", "maxProperties", "dependencies"),
    *("patternProperties", "additionalProperties"),
)
_OF_ARRAYS: Final = ("items", "additionalItems", "minItems", "maxItems", "uniqueItems")


class ClassicReader(Reader):
    """Reads a schema of the drafts 4, 6 and 7.

    Each keyword is used once: a type takes those that belong to it, and what is left makes parts
    that do not require a type.
    """

    def part(self) -> Part:
        """Return the part for the schema."""
        left = dict(self.keys.schema)
        if "$ref" in left:
            found = self.reference()
        else:
            parts = self._parts(left)
            found = parts[0] if len(parts) == 1 else Part(ANY)
            if len(parts) > 1:
                found = Part(COMBINED, parts=parts, criterion=ALL_OF, is_made=True)
        id_keyword = "id" if self.loader.draft == 4 else "$id"
        for name in (id_keyword, "title", "description"):
            if name in self.keys:
                self.keys.text(name)
        for name in ("readOnly", "writeOnly") if self.loader.draft == 7 else ():
            if name in self.keys:
                self.keys.truth(name)
        found.has_default = "default" in self.keys
        return found

    def _parts(self, left: dict[str, Json]) -> list[Part]:
        found = []
        if left.pop("enum", self) is not self:
            found.append(Part("enum", {"values": self.keys.items("enum")}))
        found += [
            Part(COMBINED, parts=self.listed(name), criterion=name)
            for name in (ALL_OF, ANY_OF, ONE_OF)
            if left.pop(name, self) is not self
        ]
        if left.pop("not", self) is not self:
            found.append(Part("not", parts=[self.at("not")]))
        if self.loader.draft > 4 and left.pop("const", self) is not self:
            found.append(Part("const", {"value": self.keys.schema["const"]}))
        if "type" in left:
            found.append(self._typed(left))
        for kind, names in self._by_kind().items():
            if any(name in left for name in names):
                found.append(self._of_kind(kind, left))
        if self.loader.draft == 7 and any(name in left for name in ("if", "then", "else")):
            conditions = [name for name in ("if", "then", "else") if name in left]
            found.append(Part("if", parts=[self.at(name) for name in conditions]))
        return found

    def _typed(self, left: dict[str, Json]) -> Part:
        kinds = left.pop("type")
        before = dict(left)
        if isinstance(kinds, list):
            for place, kind in enumerate(kinds):
                if kind not in TYPES:
                    wrong(f"{self.keys.where}/type/{place}", f"one of {', '.join(TYPES)}", kind)
            parts = []
            for kind in kinds:
                part = self._of_kind(kind, {**before}, left)
                part.source = f"{kind} {compact(before, is_sorted=True)}"
                parts.append(part)
            return Part(COMBINED, parts=parts, criterion=ANY_OF)
        if not isinstance(kinds, str) or kinds not in TYPES:
            wrong(f"{self.keys.where}/type", f"one of {', '.join(TYPES)}", kinds)
        return self._of_kind(kinds, left)

    def _by_kind(self) -> dict[str, tuple[str, ...]]:
        later = self.loader.draft > 4
        return {
            "array": (*_OF_ARRAYS, "contains") if later else _OF_ARRAYS,
            "object": (*_OF_OBJECTS, "propertyNames") if later else _OF_OBJECTS,
            "number": OF_NUMBERS,
            "string": _OF_STRINGS,
        }

    def _of_kind(
        self, kind: str, left: dict[str, Json], also: dict[str, Json] | None = None
    ) -> Part:
        """Return the part for a type, and take its keywords from those that are left."""
        base = "number" if kind == "integer" else kind
        own = {name for name in self._by_kind().get(base, ()) if name in left}
        for name in own:
            left.pop(name)
            if also is not None:
                also.pop(name, None)
        match base:
            case "string":
                return Part(base, self._string(own))
            case "number":
                return Part(base, self._number(own) | {"integer": kind == "integer"})
            case "array":
                return Part(base, self._array(own))
            case "object":
                return Part(base, self._object(own))
            case _:
                return Part(base)

    def _limits(self, kind: str, own: set[str]) -> dict[str, Json]:
        return {name: self.keys.count(name) for name in LIMITS[kind] if name in own}

    def _string(self, own: set[str]) -> dict[str, Json]:
        if "format" in own:
            self.keys.text("format")
        return self._limits("string", own) | (
            {"pattern": self.pattern()} if "pattern" in own else {}
        )

    def _number(self, own: set[str]) -> dict[str, Json]:
        found: dict[str, Json] = {}
        for name in OF_NUMBERS:
            if name in own and name.startswith("exclusive") and self.loader.draft == 4:
                self.keys.truth(name)
            elif name in own:
                found[name] = self.keys.number(name)
        if found.get("multipleOf") == 0:
            wrong(f"{self.keys.where}/multipleOf", "above 0", 0)
        return found

    def _schema_or_truth(self, name: str) -> bool | Part:
        value = self.keys.schema[name]
        if not isinstance(value, dict | bool):
            wrong(f"{self.keys.where}/{name}", "a schema", value)
        return value if isinstance(value, bool) else self.at(name)

    def _schema(self, name: str, value: Json, *path: str | int) -> Part:
        """Return the part for a schema, which draft 4 does not take as a boolean in some places."""
        if not isinstance(value, dict) and (self.loader.draft == 4 or not isinstance(value, bool)):
            wrong("/".join([self.keys.where, name, *map(str, path)]), "a schema", value)
        return self.child(value, name, *path)

    def _array(self, own: set[str]) -> dict[str, Json]:
        found = self._limits("array", own)
        if "uniqueItems" in own:
            found["uniqueItems"] = self.keys.truth("uniqueItems")
        if "additionalItems" in own:
            found["additional"] = self._schema_or_truth("additionalItems")
        if "items" in own:
            items = self.keys.schema["items"]
            if isinstance(items, list):
                found["first"] = self.listed("items")
            else:
                found["items"] = self._schema("items", items)
        if "contains" in own:
            self.at("contains")
        return found

    def _object(self, own: set[str]) -> dict[str, Json]:
        found = self._limits("object", own)
        if "properties" in own:
            # A schema can have an id where others have a property of that name.
            id_keyword = "id" if self.loader.draft == 4 else "$id"
            found["properties"] = {
                name: self.child(each, "properties", name)
                for name, each in self.keys.schemas("properties").items()
                if name != id_keyword or isinstance(each, dict)
            }
        if "additionalProperties" in own:
            found["additional"] = self._schema_or_truth("additionalProperties")
        if "required" in own:
            found["required"] = self.keys.names("required")
        if "patternProperties" in own:
            found["patterns"] = self.patterns("patternProperties")
        if "propertyNames" in own:
            self.at("propertyNames")
        if "dependencies" in own:
            found["needs"], found["implies"] = {}, {}
            for name, each in self.keys.schemas("dependencies").items():
                if isinstance(each, list):
                    inner = Keywords({name: each}, f"{self.keys.where}/dependencies")
                    found["needs"][name] = inner.names(name)
                else:
                    found["implies"][name] = self._schema("dependencies", each, name)
        return found
