"""The column types for keys and values, shared by queries, exports and Iceberg tables.

`None` is the type of a field that has only been null so far. It is not a column type: `filled` and
`storable` replace or remove it.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence

import msgspec

from tidings.inputs.type_hints import CONNECT, PRECISION_MAX, Hint, ItemStep, Path, parse_hints

EXACT_MAX = 2**53
"""A double can represent every integer up to this value exactly."""

LONG_MAX = 2**63 - 1


class Scalar(msgspec.Struct, frozen=True):
    """A primitive type. Only decimals have a precision and a scale."""

    name: str
    precision: int = 0
    scale: int = 0


class Struct(msgspec.Struct, frozen=True):
    """An object with named fields."""

    fields: Mapping[str, Type]


class List(msgspec.Struct, frozen=True):
    """A list."""

    item: Type


class Map(msgspec.Struct, frozen=True):
    """A map: an object whose keys are data, such as product ids, rather than field names."""

    item: Type


type Type = Scalar | Struct | List | Map | None

BOOLEAN, LONG, DOUBLE, STRING, BINARY = map(
    Scalar, ("boolean", "long", "double", "string", "binary")
)
FLOAT = Scalar("float")
"""A 32-bit float. Unlike the double with the same value, it equals the literal that was stored."""

DATE, TIME, TIMESTAMP, TIMESTAMPTZ = map(Scalar, ("date", "time", "timestamp", "timestamptz"))

JSON = Scalar("json")
"""A string column for values of any type: strings are kept as is, other values become JSON.

A string that is itself valid JSON, such as "5", is ambiguous, so its record is kept in `raw`.
"""

TEXT = Scalar("text")
"""Like `JSON`, but for a column that the user declared as a string, so the original type need not
be preserved.
"""

MIXED = Scalar("mixed")
"""The stored type of a table's field that has widened to a string. Values are converted as for
`TEXT`, and a rebuild reads the cells as for `JSON`.
"""

NULL = Scalar("null")
"""The type of a column that contains only nulls."""

UNTYPED, EMPTY = Scalar("untyped"), Scalar("empty")
"""Placeholder types that a table stores as strings: `UNTYPED` stands for `None`, and `EMPTY` for an
object without fields.

Iceberg has neither type, and an empty list or object must still be distinguishable from a missing
one.
"""

STRINGS = (STRING, JSON, TEXT, MIXED)

DECIMAL = "decimal"

UNSIGNED = Scalar(DECIMAL, 20, 0)
"""The type for unsigned 64-bit integers, which Iceberg lacks."""


def decimal(integer_digits: int, scale: int) -> Scalar:
    """Return a decimal type with the given integer digits and scale, capped at the maximum."""
    return Scalar(DECIMAL, max(min(integer_digits + scale, PRECISION_MAX), 1), scale)


def spelled(column: str, path: Path) -> str:
    """Return the path of a field as text, such as `value.items[].price`."""
    return column + "".join(f".{step}" if isinstance(step, str) else "[]" for step in path)


def hints_for(column: str, config: str, overrides: Sequence[Hint] = ()) -> list[Hint]:
    """Return the `table.types` hints for `key` or `value`, with paths that begin inside it."""
    hints = [*parse_hints(config), *overrides]
    return [hint._replace(path=hint.path[1:]) for hint in hints if hint.path[0] == column]


def hinted_type(hints: Iterable[Hint]) -> Type:
    """Return the partial type that the hints for one column specify. Later hints win."""
    column: Type = None
    named: dict[str, Type] = {"": None, CONNECT: None, "string": TEXT}
    for path, name, precision, scale, _ in hints:
        type_ = named.get(name, Scalar(name, precision, scale))
        for step in reversed(path):
            if isinstance(step, str):
                type_ = Struct({step: type_})
            else:
                type_ = List(type_) if step is ItemStep.LIST else Map(type_)
        column = pinned(column, type_)
    return column


def pinned(inferred: Type, fixed: Type) -> Type:
    """Return `fixed`, extended with the fields and item types that only `inferred` has."""
    match inferred, fixed:
        case _, None:
            return inferred
        case Struct(fields), Struct(fixed_fields):
            names = {**fields, **fixed_fields}
            return Struct(
                {name: pinned(fields.get(name), fixed_fields.get(name)) for name in names}
            )
        case (List(item), List(fixed_item)) | (Map(item), Map(fixed_item)):
            container = List if isinstance(fixed, List) else Map
            return container(pinned(item, fixed_item))
        case _:
            return fixed


def promoted(stored: Type, inferred: Type) -> Type:
    """Evolve a stored column type toward `inferred`, as far as Iceberg allows."""
    match stored, inferred:
        case None, _:
            return inferred
        case Struct(stored_fields), Map() if not stored_fields:
            return inferred
        case Struct(stored_fields), Struct(fields):
            names = {**stored_fields, **fields}
            return Struct(
                {name: promoted(stored_fields.get(name), fields.get(name)) for name in names}
            )
        case (List(stored_item), List(item)) | (Map(stored_item), Map(item)):
            container = List if isinstance(stored, List) else Map
            return container(promoted(stored_item, item))
        case Scalar("decimal", stored_precision, stored_scale), Scalar("decimal", precision, scale):
            return decimal(max(stored_precision - stored_scale, precision - scale), stored_scale)
        case Scalar("float"), Scalar("double"):
            return inferred
        case Scalar("untyped" | "empty"), _:
            return inferred if inferred in (None, Struct({}), *STRINGS) else JSON
        case _:
            return inferred if stored in STRINGS and inferred in STRINGS else stored


def reopened(stored: Type) -> Type:
    """Return a stored column type with the placeholders `UNTYPED` and `EMPTY` removed."""
    match stored:
        case Struct(fields):
            return Struct({name: reopened(field) for name, field in fields.items()})
        case List(item) | Map(item):
            return type(stored)(reopened(item))
        case _:
            return None if stored == UNTYPED else Struct({}) if stored == EMPTY else stored


def filled(type_: Type, unknown: Scalar = STRING) -> Type:
    """Return a type that Arrow and Parquet support, substituting `unknown` for missing types."""
    match type_:
        case None:
            return unknown
        case Struct(fields):
            filled_fields = {name: filled(field, unknown) for name, field in fields.items()}
            return Struct(filled_fields) if fields else JSON
        case List(item) | Map(item):
            return type(type_)(filled(item, unknown))
        case _:
            return type_


def storable(type_: Type, stored: Type) -> Type:
    """Return the part of `type_` that can be added to an Iceberg column of type `stored`.

    A stored type is permanent, so untyped fields are omitted, unless the object has no typed field
    at all. Fields that readers would confuse with an earlier one are omitted too: `ID` after `id`,
    or a field named `a.b` after a field `b` inside `a`.
    """
    owners = {_folded(path): path for path, _ in reversed([*walk(stored)])}

    def claim(path: tuple[str, ...]) -> bool:
        return owners.setdefault(_folded(path), path) == path

    def prune(part: Type, path: tuple[str, ...]) -> Type:
        match part:
            case None:
                return UNTYPED
            case Struct(fields):
                names = [
                    name
                    for name, field in fields.items()
                    if field is not None or owners.get(_folded((*path, name))) == (*path, name)
                ]
                kept = {
                    name: field
                    for name in names or fields
                    if name
                    and claim((*path, name))
                    and (field := prune(fields[name], (*path, name)))
                }
                return Struct(kept) if kept else EMPTY
            case List(item):
                inner_path = (*path, "element")
                return (
                    List(kept_item)
                    if claim(inner_path) and (kept_item := prune(item, inner_path))
                    else None
                )
            case Map(item):
                inner_path = (*path, "value")
                is_free = claim((*path, "key")) and claim(inner_path)
                return (
                    Map(kept_item) if is_free and (kept_item := prune(item, inner_path)) else None
                )
            case _:
                # Spark cannot read a table with a time-of-day column.
                return TEXT if part == TIME else part

    return None if type_ is None else prune(type_, ())


def walk(type_: Type, path: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], Type]]:
    """Yield a type and all its nested types, each with its Iceberg path."""
    yield path, type_
    match type_:
        case Struct(fields):
            for name, field in fields.items():
                yield from walk(field, (*path, name))
        case List(item):
            yield from walk(item, (*path, "element"))
        case Map(item):
            yield (*path, "key"), STRING
            yield from walk(item, (*path, "value"))
        case _:
            pass


def width(type_: Type) -> int:
    """Return the number of nodes in a type tree, including the root."""
    return sum(1 for _ in walk(type_))


def _folded(path: tuple[str, ...]) -> str:
    return ".".join(path).casefold()
