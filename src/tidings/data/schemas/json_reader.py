"""What the readers of all drafts of JSON Schema have in common."""

from collections.abc import Mapping
from typing import Final, Protocol

from tidings.data.schemas.java_patterns import check_pattern
from tidings.data.schemas.json_parts import Keywords, Part
from tidings.types import Json

TYPES: Final = ("string", "integer", "number", "boolean", "null", "array", "object")
LIMITS: Final = {
    "string": ("minLength", "maxLength"),
    "array": ("minItems", "maxItems"),
    "object": ("minProperties", "maxProperties"),
}
OF_NUMBERS: Final = ("minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf")


class Loading(Protocol):
    """Reads schemas inside others: `json_loading.Loader`."""

    draft: int

    def load(self, schema: Json, where: str, base: str, root: str) -> Part:
        """Return the part for a schema at a place, within a base URL and a document."""

    def reference(self, ref: str, base: str, root: str) -> Part:
        """Return a reference, whose target is read later."""


class Reader:
    """Reads one schema; its methods take the names of keywords."""

    def __init__(
        self, loader: Loading, schema: Mapping[str, Json], where: str, base: str, root: str
    ) -> None:
        self.loader = loader
        self.keys = Keywords(schema, where)
        self._place = base, root

    def child(self, schema: Json, *path: str | int) -> Part:
        """Return the part for a schema at a path below this one."""
        where = "/".join([self.keys.where, *map(str, path)])
        return self.loader.load(schema, where, *self._place)

    def at(self, name: str) -> Part:
        """Return the part for the schema that a keyword has."""
        return self.child(self.keys.schema[name], name)

    def listed(self, name: str) -> list[Part]:
        """Return the parts for a list of schemas."""
        return [self.child(each, name, at) for at, each in enumerate(self.keys.items(name))]

    def named(self, name: str) -> dict[str, Part]:
        """Return the parts for schemas by their names."""
        found = self.keys.schemas(name)
        return {key: self.child(each, name, key) for key, each in found.items()}

    def reference(self) -> Part:
        """Return what `$ref` leads to."""
        return self.loader.reference(self.keys.text("$ref"), *self._place)

    def patterns(self, name: str) -> dict[str, Part]:
        """Return the parts for schemas by regular expressions."""
        for pattern in self.keys.schemas(name):
            check_pattern(pattern, f"{self.keys.where}/{name}")
        return self.named(name)

    def pattern(self) -> str:
        """Return the regular expression for texts."""
        pattern = self.keys.text("pattern")
        check_pattern(pattern, f"{self.keys.where}/pattern")
        return pattern
