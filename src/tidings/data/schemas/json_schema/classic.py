"""Reads JSON schemas of drafts 4, 6 and 7."""

from typing import Final

from tidings.data.schemas.json_schema.parts import (
    ALL_OF,
    ANY,
    ANY_OF,
    COMBINED,
    ONE_OF,
    Keywords,
    SchemaNode,
    wrong,
)
from tidings.data.schemas.json_schema.reader import LIMITS, NUMBER_KEYWORDS, TYPES, SchemaReader
from tidings.data.schemas.json_text import compact
from tidings.types import Json

_STRING_KEYWORDS: Final = ("minLength", "maxLength", "pattern", "format")
_OBJECT_KEYWORDS: Final = (
    *("properties", "required", "minProperties", "maxProperties", "dependencies"),
    *("patternProperties", "additionalProperties"),
)
_ARRAY_KEYWORDS: Final = ("items", "additionalItems", "minItems", "maxItems", "uniqueItems")


class ClassicReader(SchemaReader):
    """Reads a schema of draft 4, 6 or 7.

    Each keyword is consumed once: a type takes its own keywords, and the remaining ones become
    parts that do not require a type.
    """

    def part(self) -> SchemaNode:
        """Parse the schema into a `SchemaNode`."""
        remaining = dict(self.keys.schema)
        if "$ref" in remaining:
            result = self.reference()
        else:
            parts = self._parts(remaining)
            result = parts[0] if len(parts) == 1 else SchemaNode(ANY)
            if len(parts) > 1:
                result = SchemaNode(COMBINED, parts=parts, criterion=ALL_OF, is_made=True)
        id_keyword = "id" if self.loader.draft == 4 else "$id"
        for name in (id_keyword, "title", "description"):
            if name in self.keys:
                self.keys.text(name)
        if self.loader.draft == 7:
            for name in ("readOnly", "writeOnly"):
                if name in self.keys:
                    self.keys.truth(name)
        result.has_default = "default" in self.keys
        return result

    def _parts(self, left: dict[str, Json]) -> list[SchemaNode]:
        parts = []
        if left.pop("enum", self) is not self:
            parts.append(SchemaNode("enum", {"values": self.keys.items("enum")}))
        parts += [
            SchemaNode(COMBINED, parts=self.listed(name), criterion=name)
            for name in (ALL_OF, ANY_OF, ONE_OF)
            if left.pop(name, self) is not self
        ]
        if left.pop("not", self) is not self:
            parts.append(SchemaNode("not", parts=[self.at("not")]))
        if self.loader.draft > 4 and left.pop("const", self) is not self:
            parts.append(SchemaNode("const", {"value": self.keys.schema["const"]}))
        if "type" in left:
            parts.append(self._typed(left))
        for kind, names in self._by_kind().items():
            if any(name in left for name in names):
                parts.append(self._of_kind(kind, left))
        if self.loader.draft == 7 and any(name in left for name in ("if", "then", "else")):
            conditions = [name for name in ("if", "then", "else") if name in left]
            parts.append(SchemaNode("if", parts=[self.at(name) for name in conditions]))
        return parts

    def _typed(self, left: dict[str, Json]) -> SchemaNode:
        kinds = left.pop("type")
        before = dict(left)
        if isinstance(kinds, list):
            for index, kind in enumerate(kinds):
                if kind not in TYPES:
                    wrong(f"{self.keys.where}/type/{index}", f"one of {', '.join(TYPES)}", kind)
            parts = []
            for kind in kinds:
                part = self._of_kind(kind, {**before}, left)
                part.source = f"{kind} {compact(before, is_sorted=True)}"
                parts.append(part)
            return SchemaNode(COMBINED, parts=parts, criterion=ANY_OF)
        if not isinstance(kinds, str) or kinds not in TYPES:
            wrong(f"{self.keys.where}/type", f"one of {', '.join(TYPES)}", kinds)
        return self._of_kind(kinds, left)

    def _by_kind(self) -> dict[str, tuple[str, ...]]:
        later = self.loader.draft > 4
        return {
            "array": (*_ARRAY_KEYWORDS, "contains") if later else _ARRAY_KEYWORDS,
            "object": (*_OBJECT_KEYWORDS, "propertyNames") if later else _OBJECT_KEYWORDS,
            "number": NUMBER_KEYWORDS,
            "string": _STRING_KEYWORDS,
        }

    def _of_kind(
        self, kind: str, left: dict[str, Json], also: dict[str, Json] | None = None
    ) -> SchemaNode:
        """Build the `SchemaNode` for one JSON type, and remove that type's keywords from `left`."""
        base = "number" if kind == "integer" else kind
        own = {name for name in self._by_kind().get(base, ()) if name in left}
        for name in own:
            left.pop(name)
            if also is not None:
                also.pop(name, None)
        match base:
            case "string":
                return SchemaNode(base, self._string(own))
            case "number":
                return SchemaNode(base, self._number(own) | {"integer": kind == "integer"})
            case "array":
                return SchemaNode(base, self._array(own))
            case "object":
                return SchemaNode(base, self._object(own))
            case _:
                return SchemaNode(base)

    def _limits(self, kind: str, own: set[str]) -> dict[str, Json]:
        return {name: self.keys.count(name) for name in LIMITS[kind] if name in own}

    def _string(self, own: set[str]) -> dict[str, Json]:
        if "format" in own:
            self.keys.text("format")
        return self._limits("string", own) | (
            {"pattern": self.pattern()} if "pattern" in own else {}
        )

    def _number(self, own: set[str]) -> dict[str, Json]:
        rules: dict[str, Json] = {}
        for name in NUMBER_KEYWORDS:
            if name in own and name.startswith("exclusive") and self.loader.draft == 4:
                self.keys.truth(name)
            elif name in own:
                rules[name] = self.keys.number(name)
        if rules.get("multipleOf") == 0:
            wrong(f"{self.keys.where}/multipleOf", "above 0", 0)
        return rules

    def _schema_or_truth(self, name: str) -> bool | SchemaNode:
        value = self.keys.schema[name]
        if not isinstance(value, dict | bool):
            wrong(f"{self.keys.where}/{name}", "a schema", value)
        return value if isinstance(value, bool) else self.at(name)

    def _schema(self, name: str, value: Json, *path: str | int) -> SchemaNode:
        """Parse a subschema in a position where draft 4 does not allow a boolean schema."""
        if not isinstance(value, dict) and (self.loader.draft == 4 or not isinstance(value, bool)):
            wrong("/".join([self.keys.where, name, *map(str, path)]), "a schema", value)
        return self.child(value, name, *path)

    def _array(self, own: set[str]) -> dict[str, Json]:
        rules = self._limits("array", own)
        if "uniqueItems" in own:
            rules["uniqueItems"] = self.keys.truth("uniqueItems")
        if "additionalItems" in own:
            rules["additional"] = self._schema_or_truth("additionalItems")
        if "items" in own:
            items = self.keys.schema["items"]
            if isinstance(items, list):
                rules["first"] = self.listed("items")
            else:
                rules["items"] = self._schema("items", items)
        if "contains" in own:
            self.at("contains")
        return rules

    def _object(self, own: set[str]) -> dict[str, Json]:
        rules = self._limits("object", own)
        if "properties" in own:
            # Skip an id that is misplaced among the properties.
            id_keyword = "id" if self.loader.draft == 4 else "$id"
            rules["properties"] = {
                name: self.child(value, "properties", name)
                for name, value in self.keys.schemas("properties").items()
                if name != id_keyword or isinstance(value, dict)
            }
        if "additionalProperties" in own:
            rules["additional"] = self._schema_or_truth("additionalProperties")
        if "required" in own:
            rules["required"] = self.keys.names("required")
        if "patternProperties" in own:
            rules["patterns"] = self.patterns("patternProperties")
        if "propertyNames" in own:
            self.at("propertyNames")
        if "dependencies" in own:
            rules["needs"], rules["implies"] = {}, {}
            for name, value in self.keys.schemas("dependencies").items():
                if isinstance(value, list):
                    inner = Keywords({name: value}, f"{self.keys.where}/dependencies")
                    rules["needs"][name] = inner.names(name)
                else:
                    rules["implies"][name] = self._schema("dependencies", value, name)
        return rules
