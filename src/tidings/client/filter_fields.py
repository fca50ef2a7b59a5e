"""Reads the fields of a condition by the rule of queries: a value must fit the type of its field.

A hint gives a field its type. Without one, a filter cannot know which type is the most common, so
all values of the field must have the same kind.
"""

from collections import Counter
from collections.abc import Sequence
from datetime import date, datetime, time
from decimal import Decimal
from uuid import UUID

from tidings.data.columns.coercion import Fitter
from tidings.data.columns.lost_values import unfit
from tidings.data.columns.types import List, Map, Scalar, Struct, Type, hinted_type, spelled
from tidings.data.schemas.json_values import LongNumber
from tidings.inputs.conditions.tree import FieldReference, child_of, has_children
from tidings.inputs.float32 import Float32
from tidings.inputs.query_hints import UnfitValue, type_for
from tidings.inputs.type_hints import Hint, ItemStep, Path

_KINDS: dict[type, str] = {
    **dict.fromkeys((int, float, Float32, Decimal, LongNumber), "a number"),
    **dict.fromkeys((str, UUID), "a string"),
    **dict.fromkeys((date, datetime), "a timestamp"),
    bool: "a boolean",
    bytes: "bytes",
    time: "a time",
    list: "a list",
}

_TYPES = {"a number": "double", "a boolean": "boolean", "a list": "list", "an object": "map"}
"""The hint that reads the other kinds as null. A string would hold them all."""


class Unfit(Exception):
    """A record has a value that does not fit."""

    def __init__(self, found: UnfitValue, fallback: object = None) -> None:
        """`fallback` is the best value of the field, for a reader that goes on."""
        super().__init__()
        self.found = found
        self.fallback = fallback


class FilterField:
    """A field of the keys or values of one topic."""

    def __init__(self, reference: FieldReference, hints: Sequence[Hint]) -> None:
        """The paths of `hints` begin inside the column."""
        self.text, self.column = reference.text, reference.column
        self._steps = reference.path
        self._column_type = hinted_type(hints)
        path, self._type = _hinted(self._column_type, reference.path)
        self._path: Path = (self.column, *path)
        self._fit = None
        if isinstance(self._type, Scalar):
            fitter = Fitter(None, self.column, hints)
            self._fit = fitter.fit_at(spelled(self.column, path), self._type)
        self._counts: Counter[str] = Counter()
        self._examples: dict[str, object] = {}

    def read(self, value: object) -> object:
        """Return the field of a key or value, or None if it is missing. Raises Unfit."""
        for depth, step in enumerate(self._steps, 1):
            if type(value) is dict and step in value:
                value = value[step]
            elif value is None or has_children(value, step):
                value = child_of(value, step, ignores_case=True)
            else:
                container = List(None) if isinstance(step, int) else Struct({})
                found = unfit(value, container, self._path[:depth])._replace(remedy="")
                _, declared = _hinted(self._column_type, self._steps[: depth - 1])
                if isinstance(value, str) and isinstance(step, int) and declared is None:
                    # A query indexes the characters of a string, unless a hint declares a list.
                    found = found._replace(usual_type="list")
                raise Unfit(found)
        if value is None:
            return None
        if self._fit is None:
            self._check_kind(value)
            return value
        cell, _ = self._fit(value)
        if cell is None:
            raise Unfit(unfit(value, self._type, self._path))
        return cell

    def _check_kind(self, value: object) -> None:
        kind = _KINDS.get(type(value)) or _kind_of(value)
        self._counts[kind] += 1
        self._examples[kind] = value
        if len(self._counts) > 1 and (usual := self._counts.most_common(1)[0][0]) != kind:
            remedy = type_for([value, self._examples[usual]])
            usual_type = _TYPES.get(usual) or _TYPES.get(kind, "string")
            raise Unfit(UnfitValue(self._path, value, usual, remedy, usual_type), value)


def _kind_of(value: object) -> str:
    return next((kind for type_, kind in _KINDS.items() if isinstance(value, type_)), "an object")


def _hinted(type_: Type, steps: Sequence[str | int]) -> tuple[Path, Type]:
    """Return the path of a field as the hints spell it, and the type that they give it."""
    path: list[str | ItemStep] = []
    for step in steps:
        match type_:
            case Struct(fields) if isinstance(step, str):
                spellings = (name for name in fields if name.lower() == step.lower())
                path.append(name := step if step in fields else next(spellings, step))
                type_ = fields.get(name)
            case List(item) | Map(item):
                path.append(ItemStep.LIST if isinstance(type_, List) else ItemStep.MAP)
                type_ = item
            case _:
                path.append(ItemStep.LIST if isinstance(step, int) or step.isdecimal() else step)
                type_ = None
    return tuple(path), type_
