"""The types of a table's keys and values, and how they grow.

A column keeps its type for good, because Iceberg changes hardly any. Fields can be added, also
inside others. A value that does not fit is a misfit, and goes into another column as it is.

JSON says little about types. So a number is a double, or a field could not have 4 first and 7.5
later. It is a long only if its first value is whole and a double would lose digits. Text stays
text, whatever it looks like.
"""

import math
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

FIELDS_MAX = 1000
"""Fields of a column, also inside others. Objects with more are dictionaries by some key."""

DEPTH_MAX = 32
"""Objects and lists inside each other."""

EXACT_MAX = 2**53
"""Up to here a double has every whole number."""

LONG_MAX = 2**63 - 1


class Misfit(Exception):
    """A value does not fit its column."""


class Leaf(NamedTuple):
    """A simple type, by Iceberg's name."""

    name: str


class Struct(NamedTuple):
    """An object with fields. One whose type is not known yet is None."""

    fields: "Mapping[str, Shape | None]"


class List(NamedTuple):
    """A list; without a shape it never had an item."""

    item: "Shape | None"


class Map(NamedTuple):
    """Values by text. Only schemas have it: in JSON it looks like an object."""

    value: "Shape | None"


Shape = Leaf | Struct | List | Map

BOOLEAN, LONG, DOUBLE, STRING, BINARY = (
    Leaf(name) for name in ("boolean", "long", "double", "string", "binary")
)

EMPTY = Struct({})

DECIMAL = "decimal"


def decimal(precision: int, scale: int) -> Leaf:
    """Return the type of decimals with so many digits, `scale` of them after the point."""
    return Leaf(f"{DECIMAL}({precision}, {scale})")


def grown(
    shape: Shape | None,
    value: Any,  # noqa: ANN401 -- any JSON
    depth: int = 0,
    *,
    has_room: bool = True,
) -> Shape | None:
    """Return a shape that also fits a value in JSON: the same object, if it did already.

    Without room it gets no more fields.

    Raises:
        Misfit: No such shape can come after this one.
    """
    if value is None:
        return shape
    match value:
        case dict():
            return _grown_struct(shape, value, depth, has_room=has_room)
        case list():
            return _grown_list(shape, value, depth, has_room=has_room)
        case _:
            found = _leaf_of(value) if shape is None else shape
            if not _fits(found, value):
                raise Misfit
            return found


def _leaf_of(value: object) -> Leaf:
    match value:
        case bool():
            return BOOLEAN
        case int():
            return DOUBLE if _is_exact(value) else LONG
        case float():
            return DOUBLE
        case _:
            return STRING


def _fits(shape: Shape, value: object) -> bool:
    match value:
        case bool():
            return shape is BOOLEAN or shape == BOOLEAN
        case int():
            return (shape == DOUBLE and _is_exact(value)) or (
                shape == LONG and -LONG_MAX <= value <= LONG_MAX
            )
        case float():
            return shape == DOUBLE and math.isfinite(value)
        case str():
            return shape == STRING
        case _:
            return False


def _is_exact(value: int) -> bool:
    return -EXACT_MAX <= value <= EXACT_MAX


def _grown_struct(
    shape: Shape | None, value: dict[str, Any], depth: int, *, has_room: bool
) -> Shape:
    shape = EMPTY if shape is None else shape
    if not isinstance(shape, Struct) or depth == DEPTH_MAX:
        raise Misfit
    fields = shape.fields
    changes: dict[str, Shape | None] = {}
    for name, each in value.items():
        known = fields.get(name)
        is_new = name not in fields
        if is_new and not has_room:
            if each is None:
                continue
            raise Misfit
        after = grown(known, each, depth + 1, has_room=has_room)
        if is_new or after is not known:
            changes[name] = after
    if not changes:
        return shape
    # A name that never had a value must not keep others out.
    for more in (changes, {name: each for name, each in changes.items() if each is not None}):
        both = {**fields, **more}
        # Readers that ignore case would find two fields of one name, and refuse the whole table.
        if "" not in more and len({name.casefold() for name in both}) == len(both):
            return Struct(both) if more else shape
    raise Misfit


def _grown_list(shape: Shape | None, value: list[Any], depth: int, *, has_room: bool) -> Shape:
    shape = List(None) if shape is None else shape
    if not isinstance(shape, List) or depth == DEPTH_MAX:
        raise Misfit
    item = shape.item
    for each in value:
        item = grown(item, each, depth + 1, has_room=has_room)
    return shape if item is shape.item else List(item)


def check_names(shape: Shape | None) -> None:
    """Check what concerns all fields of a column together.

    Raises:
        Misfit: There are too many, or two have the same path: `a.b`, and `b` in `a`.
    """
    paths = [path.casefold() for path in _paths(shape, "")]
    if len(paths) > FIELDS_MAX or len(set(paths)) < len(paths):
        raise Misfit


def width_of(shape: Shape | None) -> int:
    """Return how many fields a column has, also inside others."""
    return sum(1 for _ in _paths(shape, ""))


def _paths(shape: Shape | None, path: str) -> Iterator[str]:
    match shape:
        case Struct(fields):
            for name, each in fields.items():
                yield f"{path}.{name}"
                yield from _paths(each, f"{path}.{name}")
        case List(each):
            yield from _paths(each, f"{path}.element")
        case Map(each):
            yield from _paths(each, f"{path}.value")
        case _:
            return


def storable(shape: Shape | None) -> Shape | None:
    """Return a shape without what has no type yet; None if nothing is left."""
    match shape:
        case Struct(fields):
            known = {name: found for name in fields if (found := storable(fields[name]))}
            return Struct(known) if known else None
        case List(item):
            found = storable(item)
            return None if found is None else List(found)
        case Map(item):
            found = storable(item)
            return None if found is None else Map(found)
        case _:
            return shape
