"""Reads JSON schemas into parts, by the rules of the libraries that other registries use.

Drafts 4 to 7 are read by one of them, later drafts by another. They differ in what they accept and
in how they join keywords that are beside each other. Both refuse less than the meta-schemas do.
"""

from collections.abc import Mapping
from typing import Final

from tidings.data.schemas.json_classic import ClassicReader
from tidings.data.schemas.json_modern import ModernReader
from tidings.data.schemas.json_parts import ANY, NOTHING, REFERENCE, Part, Targets, wrong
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
"""The draft of schemas that name none, or a meta-schema that is not known."""


def draft_of(document: Json) -> int:
    """Return the draft that a schema names: 4, 6, 7, 2019 or 2020."""
    named = document.get("$schema") if isinstance(document, dict) else None
    if named is not None and not isinstance(named, str):
        wrong("#/$schema", "a text", named)
    return _DRAFTS.get((named or "").removesuffix("#"), DEFAULT_DRAFT)


def load(document: Json, references: Mapping[str, Json]) -> Part:
    """Return a schema as parts; `references` are the schemas that it may refer to, by their names.

    Raises:
        InvalidSchema: It is none, or a reference leads nowhere; the text names the place.
    """
    draft = draft_of(document)
    documents = {name: _with_definitions(each) for name, each in references.items()}
    documents[""] = _with_definitions(document)
    loader = Loader(draft, documents)
    found = loader.load(documents[""], "#", "", "")
    loader.finish()
    return found


def _with_definitions(document: Json) -> Json:
    """Return a document whose `definitions` are also in `$defs`, as registries read them."""
    if not isinstance(document, dict) or not isinstance(document.get("definitions"), dict):
        return document
    known = document.get("$defs", {})
    if not document["definitions"] or not isinstance(known, dict):
        return document
    return document | {"$defs": document["definitions"] | known}


class Loader:
    """Reads the parts of one schema."""

    def __init__(self, draft: int, documents: Mapping[str, Json]) -> None:
        self.draft = draft
        self._is_modern = draft >= 2019
        self._id = "id" if draft == 4 else "$id"
        self._targets = Targets(documents, self._id, is_modern=self._is_modern)
        # The targets of references, and those that were not read yet.
        self._known: dict[str, Part] = {}
        self._waiting: list[tuple[Part, Json, str, str, str]] = []

    def finish(self) -> None:
        """Read all that references lead to."""
        while self._waiting:
            holder, schema, where, base, root = self._waiting.pop()
            holder.parts.append(self.load(schema, where, base, root))

    def load(self, schema: Json, where: str, base: str, root: str) -> Part:
        """Return the part for a schema at a place, within a base URL and a document."""
        if isinstance(schema, bool):
            return Part(ANY if schema else NOTHING, source=schema)
        if not isinstance(schema, dict):
            wrong(where, "a schema: neither an object nor a boolean", schema)
        reader = ModernReader if self._is_modern else ClassicReader
        found = reader(self, schema, where, self._base(schema, base), root).part()
        found.source = found.source or compact(schema, is_sorted=True)
        found.connect_type = schema.get("connect.type")
        return found

    def reference(self, ref: str, base: str, root: str) -> Part:
        """Return a reference, whose target is read by `finish`."""
        name, schema, inner, document = self._targets.find(ref, base, root)
        holder = self._known.get(name)
        if holder is None:
            holder = self._known[name] = Part(REFERENCE)
            self._waiting.append((holder, schema, ref, inner, document))
        return Part(REFERENCE, parts=[holder])

    def _base(self, schema: Mapping[str, Json], base: str) -> str:
        named = schema.get(self._id)
        return Targets.joined(base, named) if isinstance(named, str) else base
