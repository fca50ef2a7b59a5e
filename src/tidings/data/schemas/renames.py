"""Gives fields the names that they have in the latest version of their schema.

A field is renamed if a later Avro version lists its name as an alias, or a later Protobuf version
has another name for its number.
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Any

from tidings.data.schemas.fields import Field
from tidings.inputs.type_hints import ItemStep, Path


def latest_names(versions: Sequence[Sequence[Field]]) -> dict[Path, str]:
    """Return the last name of each field of the first version that a later one renamed."""
    paths = {field.path: field.path for field in versions[0]}
    names = {path: path[-1] for path in paths}
    for older, newer in pairwise(versions):
        successors = _successors(older, newer)
        paths = {first: successors[path] for first, path in paths.items() if path in successors}
        names |= {first: path[-1] for first, path in paths.items()}
    # A field that was removed keeps its name, so another one cannot take it.
    uses = Counter((path[:-1], name) for path, name in names.items())
    crowded = {parent for (parent, _), count in uses.items() if count > 1}
    return {
        path: str(name)
        for path, name in names.items()
        if name != path[-1] and path[:-1] not in crowded
    }


def _successors(older: Sequence[Field], newer: Sequence[Field]) -> dict[Path, Path]:
    paths = {(new.path[:-1], alias): new.path for new in newer for alias in new.aliases}
    by_identity = paths | {(new.path[:-1], new.identity): new.path for new in newer}
    successors: dict[Path, Path] = {(): ()}
    for old in older:
        parent = successors.get(old.path[:-1])
        if parent is not None and (path := by_identity.get((parent, old.identity))):
            successors[old.path] = path
    return successors


@dataclass
class Renames:
    """The renamed fields of an object, and of the objects inside it."""

    keeps_former: bool
    """Whether a field also remains under its former name, unless another field has taken that."""
    names: dict[str, str] = field(default_factory=dict)
    inner: dict[str | ItemStep, Renames] = field(default_factory=dict)

    @classmethod
    def of(cls, names: Mapping[Path, str], *, keeps_former: bool) -> Renames:
        """Arrange the result of `latest_names` as a tree."""
        root = cls(keeps_former)
        for (*steps, former), name in names.items():
            node = root
            for step in steps:
                node = node.inner.setdefault(step, cls(keeps_former))
            node.names[str(former)] = name
        return root

    def __bool__(self) -> bool:
        return bool(self.names or self.inner)

    def fields[T](
        self, fields: Mapping[str, T], descend: Callable[[Renames, T], T]
    ) -> dict[str, T]:
        """Rename the fields of an object, and those inside them with `descend`."""
        children = {
            name: descend(self.inner[name], child) if name in self.inner else child
            for name, child in fields.items()
        }
        kept = {
            name: child
            for name, child in children.items()
            if name not in self.names or (self.keeps_former and name not in self.names.values())
        }
        return kept | {new: children[old] for old, new in self.names.items() if old in children}

    def value(self, value: Any) -> Any:  # noqa: ANN401 -- any decoded value
        """Rename the fields of a decoded value."""
        if isinstance(value, list) and ItemStep.LIST in self.inner:
            return [self.inner[ItemStep.LIST].value(item) for item in value]
        if not isinstance(value, dict):
            return value
        if ItemStep.MAP in self.inner:
            return {key: self.inner[ItemStep.MAP].value(item) for key, item in value.items()}
        return type(value)(self.fields(value, Renames.value))
