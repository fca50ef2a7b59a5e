"""A JSON schema as a tree of parts, each with rules for one kind of value.

Registries compare schemas in this form. `{"type": "object", "if": …}` has two parts, one for
objects and a condition, which `allOf` combines.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NoReturn, TypeVar
from urllib.parse import unquote, urldefrag, urljoin

from tidings.data.schemas.parsed import InvalidSchema
from tidings.types import Json

T = TypeVar("T")

ANY, NOTHING, REFERENCE, COMBINED = "any", "nothing", "reference", "combined"
ALL_OF, ANY_OF, ONE_OF = "allOf", "anyOf", "oneOf"


@dataclass(slots=True, eq=False)
class Part:
    """Rules for one kind of value."""

    kind: str
    """`any`, `nothing`, `reference`, `combined`, `enum`, `const`, `not`, `if` or a type."""
    rules: dict[str, Any] = field(default_factory=dict)
    """Limits, and the parts for properties and items, by the names of their keywords."""
    parts: list["Part"] = field(default_factory=list)
    """Of a combination; the target of a reference, once it was read."""
    criterion: str = ""
    """How a combination joins its parts: `allOf`, `anyOf` or `oneOf`."""
    is_made: bool = False
    """Whether a combination stands for keywords beside each other."""
    has_default: bool = False
    connect_type: Json = None
    """What Kafka Connect says about the type."""
    source: object = None
    """Equal for two parts of the same text."""

    def target(self) -> "Part":
        """Return what a reference leads to, or this part."""
        found, seen = self, 0
        while found.kind == REFERENCE and seen < REFERENCES_MAX:
            found, seen = found.parts[0], seen + 1
        return found


REFERENCES_MAX: Final = 100
"""References that lead to references."""


def wrong(where: str, what: str, value: Json) -> NoReturn:
    """Refuse a keyword's value."""
    told = repr(value)
    raise InvalidSchema(f"{where}: {told if len(told) < 80 else told[:80] + '…'} is not {what}")


class Keywords:
    """The keywords of one schema, whose values are checked when they are read."""

    def __init__(self, schema: Mapping[str, Json], where: str) -> None:
        self.schema = schema
        self.where = where

    def __contains__(self, name: str) -> bool:
        return name in self.schema

    def text(self, name: str) -> str:
        """Return a text."""
        return self._checked(name, str, "a text")

    def truth(self, name: str) -> bool:
        """Return true or false."""
        return self._checked(name, bool, "true or false")

    def names(self, name: str) -> list[str]:
        """Return a list of texts."""
        found = self.items(name)
        for place, each in enumerate(found):
            if not isinstance(each, str):
                wrong(f"{self.where}/{name}/{place}", "a text", each)
        return found

    def items(self, name: str) -> list[Json]:
        """Return a list."""
        return self._checked(name, list, "a list")

    def schemas(self, name: str) -> dict[str, Json]:
        """Return an object."""
        return self._checked(name, dict, "an object")

    def number(self, name: str) -> int | float:
        """Return a number."""
        found = self.schema[name]
        if type(found) not in (int, float):
            wrong(f"{self.where}/{name}", "a number", found)
        return found  # type: ignore[no-any-return]

    def count(self, name: str) -> int:
        """Return a whole number without a point."""
        found = self.schema[name]
        if type(found) is not int or not -(2**31) <= found < 2**31:
            wrong(f"{self.where}/{name}", "a whole number", found)
        return found

    def _checked(self, name: str, kind: type[T], what: str) -> T:
        found = self.schema[name]
        if type(found) is not kind:
            wrong(f"{self.where}/{name}", what, found)
        assert isinstance(found, kind), "its type is this one"
        return found


class Targets:
    """Finds what references lead to: a part of the same document, or of one that is registered."""

    def __init__(self, documents: Mapping[str, Json], id_keyword: str, *, is_modern: bool) -> None:
        """Take documents by their URLs; the schema itself has the URL ""."""
        self._documents = documents
        self._id_keyword = id_keyword
        self._is_modern = is_modern
        self._named: dict[str, dict[str, tuple[Json, str]]] = {}

    def find(self, ref: str, base: str, root: str) -> tuple[str, Json, str, str]:
        """Return a target's full name, its schema, its base and the URL of its document.

        Raises:
            InvalidSchema: There is none.
        """
        full = urljoin(base, ref)
        url, fragment = urldefrag(full)
        for name in (full, ref):
            named = self._names(root).get(name)
            if named is not None:
                return f"{root} {name}", *named, root
        if ref.startswith("#"):
            return f"{root} {ref}", *self._within(root, fragment, ref, base), root
        for place in (full, url, urldefrag(ref)[0]):
            if place in self._documents:
                inner = "" if place == full else fragment
                return full, *self._within(place, inner, ref, url), place
            for document in self._documents:
                named = self._names(document).get(place)
                if named is not None and place:
                    return full, _at(named[0], fragment, ref), place, document
        raise _missing(ref)

    @staticmethod
    def joined(base: str, name: str) -> str:
        """Return a URL that is given relative to another one."""
        return urljoin(base, name)

    def _within(self, document: str, fragment: str, ref: str, base: str) -> tuple[Json, str]:
        named = self._names(document).get("#" + fragment)
        if named is not None:
            return named
        if not self._is_modern and not fragment.startswith("/"):
            # Registries take a name that is nowhere for the whole document.
            return self._documents[document], base
        return _at(self._documents[document], fragment, ref), base

    def _names(self, document: str) -> dict[str, tuple[Json, str]]:
        """Return all schemas of a document that have an id or an anchor, with their bases."""
        if document not in self._named:
            found: dict[str, tuple[Json, str]] = {}
            waiting = [(self._documents[document], document)]
            while waiting:
                value, base = waiting.pop()
                if isinstance(value, dict):
                    named = value.get(self._id_keyword)
                    # Since 2019 an id has no fragment, and anchors have their own keyword.
                    if isinstance(named, str) and not (self._is_modern and named[:1] == "#"):
                        base = urljoin(base, named)
                        found.setdefault(named.removesuffix("#") or named, (value, base))
                        found.setdefault(base.removesuffix("#"), (value, base))
                    for keyword in ("$anchor", "$dynamicAnchor") if self._is_modern else ():
                        if isinstance(value.get(keyword), str):
                            found.setdefault(f"#{value[keyword]}", (value, base))
                            found.setdefault(urljoin(base, f"#{value[keyword]}"), (value, base))
                    waiting += [(each, base) for each in value.values()]
                elif isinstance(value, list):
                    waiting += [(each, base) for each in value]
            self._named[document] = found
        return self._named[document]


def _at(document: Json, pointer: str, ref: str) -> Json:
    """Return the part of a document at a JSON pointer."""
    found = document
    if pointer and not pointer.startswith("/"):
        raise _missing(ref)
    for step in pointer.split("/")[1:]:
        name = unquote(step).replace("~1", "/").replace("~0", "~")
        if isinstance(found, dict) and name in found:
            found = found[name]
        elif isinstance(found, list) and name.isdecimal() and int(name) < len(found):
            found = found[int(name)]
        else:
            raise _missing(ref)
    return found


def _missing(ref: str) -> InvalidSchema:
    how = "register that schema, and name it under `references`"
    return InvalidSchema(f"the reference {ref!r} leads nowhere: {how}")
