"""Parses JSON schemas into `SchemaNode` trees, matching the libraries that other registries use.

Those registries use one library for drafts 4 to 7, and another for later drafts. The two differ in
what they accept and in how they combine sibling keywords. Both are more lenient than the
meta-schemas.
"""

from collections.abc import Mapping
from typing import Final

from tidings.data.schemas.json_schema.classic import ClassicReader
from tidings.data.schemas.json_schema.modern import ModernReader
from tidings.data.schemas.json_schema.parts import (
    ANY,
    NOTHING,
    REFERENCE,
    SchemaNode,
    Targets,
    wrong,
)
from tidings.data.schemas.json_text import compact
from tidings.types import Json

_URLS: Final = {
    4: ("draft-04/schema", "schema"),
    6: ("draft-06/schema",),
    7: ("draft-07/schema",),
    2019: ("draft/2019-09/schema",),
    2020: ("draft/2020-12/schema",),
}
_DRAFTS: Final = {
    f"{scheme}://json-schema.org/{path}": draft
    for draft, paths in _URLS.items()
    for path in paths
    for scheme in ("http", "https")
}

DEFAULT_DRAFT: Final = 7
"""The draft assumed for a schema whose `$schema` is missing or unknown."""


def draft_of(document: Json) -> int:
    """Return a schema's draft: 4, 6, 7, 2019 or 2020."""
    uri = document.get("$schema") if isinstance(document, dict) else None
    if uri is not None and not isinstance(uri, str):
        wrong("#/$schema", "a string", uri)
    return _DRAFTS.get((uri or "").removesuffix("#"), DEFAULT_DRAFT)


def load(document: Json, references: Mapping[str, Json]) -> SchemaNode:
    """Parse a schema into a `SchemaNode` tree. `references` maps names to the referenced schemas.

    Raises:
        InvalidSchema: The schema is invalid, or a reference cannot be resolved. The message gives
            the location.
    """
    draft = draft_of(document)
    documents = {name: _with_definitions(referenced) for name, referenced in references.items()}
    documents[""] = _with_definitions(document)
    loader = Loader(draft, documents)
    root = loader.load(documents[""], "#", "", "")
    loader.finish()
    return root


def _with_definitions(document: Json) -> Json:
    """Copy a document's `definitions` into `$defs`, as other registries do."""
    if not isinstance(document, dict) or not isinstance(document.get("definitions"), dict):
        return document
    defs = document.get("$defs", {})
    if not document["definitions"] or not isinstance(defs, dict):
        return document
    return document | {"$defs": document["definitions"] | defs}


class Loader:
    """Loads a JSON schema and its subschemas, resolving references."""

    def __init__(self, draft: int, documents: Mapping[str, Json]) -> None:
        self.draft = draft
        self._is_modern = draft >= 2019
        self._id = "id" if draft == 4 else "$id"
        self._targets = Targets(documents, self._id, is_modern=self._is_modern)
        # Reference targets by name, and the targets that are still unread.
        self._known: dict[str, SchemaNode] = {}
        self._waiting: list[tuple[SchemaNode, Json, str, str, str]] = []

    def finish(self) -> None:
        """Load the targets of all pending references."""
        while self._waiting:
            holder, schema, where, base, root = self._waiting.pop()
            holder.parts.append(self.load(schema, where, base, root))

    def load(self, schema: Json, where: str, base: str, root: str) -> SchemaNode:
        """Parse the subschema at `where` into a node, given its base URL and root document."""
        if isinstance(schema, bool):
            return SchemaNode(ANY if schema else NOTHING, source=schema)
        if not isinstance(schema, dict):
            wrong(where, "a schema: expected an object or a boolean", schema)
        reader = ModernReader if self._is_modern else ClassicReader
        part = reader(self, schema, where, self._base(schema, base), root).part()
        part.source = part.source or compact(schema, is_sorted=True)
        part.connect_type = schema.get("connect.type")
        return part

    def reference(self, ref: str, base: str, root: str) -> SchemaNode:
        """Return a `SchemaNode` for a reference. Its target is loaded later, by `finish`."""
        name, schema, inner, document = self._targets.find(ref, base, root)
        holder = self._known.get(name)
        if holder is None:
            holder = self._known[name] = SchemaNode(REFERENCE)
            self._waiting.append((holder, schema, ref, inner, document))
        return SchemaNode(REFERENCE, parts=[holder])

    def _base(self, schema: Mapping[str, Json], base: str) -> str:
        schema_id = schema.get(self._id)
        return Targets.joined(base, schema_id) if isinstance(schema_id, str) else base
