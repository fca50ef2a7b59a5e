"""Represents a JSON schema as a tree of `SchemaNode` nodes, each constraining one kind of value.

Registries compare schemas in this form. `{"type": "object", "if": …}` has two parts combined by
`allOf`: one for objects, and one for the condition.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NoReturn
from urllib.parse import unquote, urldefrag, urljoin

from tidings.data.schemas.parsed_schema import InvalidSchema
from tidings.types import Json

ANY, NOTHING, REFERENCE, COMBINED = "any", "nothing", "reference", "combined"
ALL_OF, ANY_OF, ONE_OF = "allOf", "anyOf", "oneOf"


@dataclass(slots=True, eq=False)
class SchemaNode:
    """A node in a parsed JSON schema, with the constraints for one kind of value."""

    kind: str
    """`any`, `nothing`, `reference`, `combined`, `enum`, `const`, `not`, `if` or a type."""
    rules: dict[str, Any] = field(default_factory=dict)
    """The limits and the subschemas for properties and items, keyed by keyword."""
    parts: list[SchemaNode] = field(default_factory=list)
    """The members of a combined schema, or the target of a reference once it has been loaded."""
    criterion: str = ""
    """The keyword that joins the members of a combined schema: `allOf`, `anyOf` or `oneOf`."""
    is_made: bool = False
    """Whether this combined schema was synthesized from sibling keywords."""
    has_default: bool = False
    connect_type: Json = None
    """The value of Kafka Connect's `connect.type`."""
    source: object = None
    """A key that is equal for parts with the same source text."""

    def target(self) -> SchemaNode:
        """Follow references, and return the `SchemaNode` that they resolve to."""
        part, hops = self, 0
        while part.kind == REFERENCE and hops < REFERENCES_MAX:
            part, hops = part.parts[0], hops + 1
        return part


REFERENCES_MAX: Final = 100
"""The maximum length of a chain of references."""


def wrong(where: str, expected: str, value: Json) -> NoReturn:
    """Raise InvalidSchema for an invalid keyword value."""
    shown = repr(value)
    raise InvalidSchema(
        f"{where}: {shown if len(shown) < 80 else shown[:80] + '…'} is not {expected}"
    )


class Keywords:
    """The keywords of one schema, with type-checked accessors."""

    def __init__(self, schema: Mapping[str, Json], where: str) -> None:
        self.schema = schema
        self.where = where

    def __contains__(self, name: str) -> bool:
        return name in self.schema

    def text(self, name: str) -> str:
        """Return the value of the string keyword `name`."""
        return self._checked(name, str, "a string")

    def truth(self, name: str) -> bool:
        """Return the value of the boolean keyword `name`."""
        return self._checked(name, bool, "true or false")

    def names(self, name: str) -> list[str]:
        """Return the value of the keyword `name`, which must be a list of strings."""
        names = self.items(name)
        for index, item in enumerate(names):
            if not isinstance(item, str):
                wrong(f"{self.where}/{name}/{index}", "a string", item)
        return names

    def items(self, name: str) -> list[Json]:
        """Return the value of the keyword `name`, which must be a list."""
        return self._checked(name, list, "a list")

    def schemas(self, name: str) -> dict[str, Json]:
        """Return the value of the keyword `name`, which must be an object."""
        return self._checked(name, dict, "an object")

    def number(self, name: str) -> int | float:
        """Return the value of the numeric keyword `name`."""
        value = self.schema[name]
        if type(value) not in (int, float):
            wrong(f"{self.where}/{name}", "a number", value)
        return value  # type: ignore[no-any-return]

    def count(self, name: str) -> int:
        """Return the value of the keyword `name`, which must be a 32-bit integer.

        A number with a decimal point is rejected.
        """
        value = self.schema[name]
        if type(value) is not int or not -(2**31) <= value < 2**31:
            wrong(f"{self.where}/{name}", "an integer", value)
        return value

    def _checked[T](self, name: str, kind: type[T], expected: str) -> T:
        value = self.schema[name]
        if type(value) is not kind:
            wrong(f"{self.where}/{name}", expected, value)
        assert isinstance(value, kind), "checked above"
        return value


class Targets:
    """Resolves references to subschemas of the same document and to registered schemas."""

    def __init__(self, documents: Mapping[str, Json], id_keyword: str, *, is_modern: bool) -> None:
        """`documents` maps URLs to documents. The schema itself has the URL ""."""
        self._documents = documents
        self._id_keyword = id_keyword
        self._is_modern = is_modern
        self._named: dict[str, dict[str, tuple[Json, str]]] = {}

    def find(self, ref: str, base: str, root: str) -> tuple[str, Json, str, str]:
        """Resolve a reference to its target's full name, schema, base URL and document URL.

        Raises:
            InvalidSchema: The reference cannot be resolved.
        """
        full = urljoin(base, ref)
        url, fragment = urldefrag(full)
        for name in (full, ref):
            target = self._names(root).get(name)
            if target is not None:
                return f"{root} {name}", *target, root
        if ref.startswith("#"):
            return f"{root} {ref}", *self._within(root, fragment, ref, base), root
        for candidate in (full, url, urldefrag(ref)[0]):
            if candidate in self._documents:
                inner = "" if candidate == full else fragment
                return full, *self._within(candidate, inner, ref, url), candidate
            for document in self._documents:
                target = self._names(document).get(candidate)
                if target is not None and candidate:
                    return full, _at(target[0], fragment, ref), candidate, document
        raise _missing(ref)

    @staticmethod
    def joined(base: str, name: str) -> str:
        """Resolve a URL against a base URL."""
        return urljoin(base, name)

    def _within(self, document: str, fragment: str, ref: str, base: str) -> tuple[Json, str]:
        target = self._names(document).get("#" + fragment)
        if target is not None:
            return target
        if not self._is_modern and not fragment.startswith("/"):
            # Other registries resolve an unknown name to the whole document.
            return self._documents[document], base
        return _at(self._documents[document], fragment, ref), base

    def _names(self, document: str) -> dict[str, tuple[Json, str]]:
        """Return a document's subschemas that have an id or anchor, with their base URLs."""
        if document not in self._named:
            by_name: dict[str, tuple[Json, str]] = {}
            waiting = [(self._documents[document], document)]
            while waiting:
                value, base = waiting.pop()
                if isinstance(value, dict):
                    schema_id = value.get(self._id_keyword)
                    # Since draft 2019-09, an id has no fragment, and anchors have their own
                    # keyword.
                    if isinstance(schema_id, str) and not (
                        self._is_modern and schema_id[:1] == "#"
                    ):
                        base = urljoin(base, schema_id)
                        by_name.setdefault(schema_id.removesuffix("#") or schema_id, (value, base))
                        by_name.setdefault(base.removesuffix("#"), (value, base))
                    for keyword in ("$anchor", "$dynamicAnchor"):
                        if self._is_modern and isinstance(value.get(keyword), str):
                            by_name.setdefault(f"#{value[keyword]}", (value, base))
                            by_name.setdefault(urljoin(base, f"#{value[keyword]}"), (value, base))
                    waiting += [(child, base) for child in value.values()]
                elif isinstance(value, list):
                    waiting += [(child, base) for child in value]
            self._named[document] = by_name
        return self._named[document]


def _at(document: Json, pointer: str, ref: str) -> Json:
    """Return the value that a JSON pointer refers to in a document."""
    node = document
    if pointer and not pointer.startswith("/"):
        raise _missing(ref)
    for step in pointer.split("/")[1:]:
        name = unquote(step).replace("~1", "/").replace("~0", "~")
        if isinstance(node, dict) and name in node:
            node = node[name]
        elif isinstance(node, list) and name.isdecimal() and int(name) < len(node):
            node = node[int(name)]
        else:
            raise _missing(ref)
    return node


def _missing(ref: str) -> InvalidSchema:
    advice = "register that schema, and list it under `references`"
    return InvalidSchema(f"the reference {ref!r} cannot be resolved: {advice}")
