"""The base class for the readers of all JSON Schema drafts."""

from collections.abc import Mapping
from typing import Final, Protocol

from tidings.data.schemas.json_schema.java_patterns import check_pattern
from tidings.data.schemas.json_schema.parts import Keywords, SchemaNode
from tidings.types import Json

TYPES: Final = ("string", "integer", "number", "boolean", "null", "array", "object")
LIMITS: Final = {
    "string": ("minLength", "maxLength"),
    "array": ("minItems", "maxItems"),
    "object": ("minProperties", "maxProperties"),
}
NUMBER_KEYWORDS: Final = (
    "minimum",
    "maximum",
    "exclusiveMinimum",
    "exclusiveMaximum",
    "multipleOf",
)


class Loading(Protocol):
    """Reads subschemas. Implemented by `loader.Loader`."""

    draft: int

    def load(self, schema: Json, where: str, base: str, root: str) -> SchemaNode:
        """Parse the subschema at `where` into a node, given its base URL and root document."""

    def reference(self, ref: str, base: str, root: str) -> SchemaNode:
        """Return a `SchemaNode` for a reference. Its target is loaded later."""


class SchemaReader:
    """Parses a single schema object. The `name` arguments of its methods are keyword names."""

    def __init__(
        self, loader: Loading, schema: Mapping[str, Json], where: str, base: str, root: str
    ) -> None:
        self.loader = loader
        self.keys = Keywords(schema, where)
        self._place = base, root

    def child(self, schema: Json, *path: str | int) -> SchemaNode:
        """Parse a subschema located at `path`, relative to this schema."""
        where = "/".join([self.keys.where, *map(str, path)])
        return self.loader.load(schema, where, *self._place)

    def at(self, name: str) -> SchemaNode:
        """Parse the subschema under the keyword `name`."""
        return self.child(self.keys.schema[name], name)

    def listed(self, name: str) -> list[SchemaNode]:
        """Parse the list of subschemas under the keyword `name`."""
        return [
            self.child(schema, name, index) for index, schema in enumerate(self.keys.items(name))
        ]

    def named(self, name: str) -> dict[str, SchemaNode]:
        """Parse the subschemas of a keyword that maps names to schemas."""
        schemas = self.keys.schemas(name)
        return {key: self.child(schema, name, key) for key, schema in schemas.items()}

    def reference(self) -> SchemaNode:
        """Parse the `$ref` keyword."""
        return self.loader.reference(self.keys.text("$ref"), *self._place)

    def patterns(self, name: str) -> dict[str, SchemaNode]:
        """Parse the subschemas of a keyword that maps regular expressions to schemas."""
        for pattern in self.keys.schemas(name):
            check_pattern(pattern, f"{self.keys.where}/{name}")
        return self.named(name)

    def pattern(self) -> str:
        """Return the validated value of `pattern`."""
        pattern = self.keys.text("pattern")
        check_pattern(pattern, f"{self.keys.where}/pattern")
        return pattern
