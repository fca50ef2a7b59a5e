"""The rule that widens a numeric field of a table for the numbers that do not fit it."""

from collections.abc import Iterator, Mapping
from decimal import Decimal
from typing import Any

import msgspec

from tidings.data.columns import types
from tidings.data.columns.types import DOUBLE, EXACT_MAX, LONG, List, Map, Scalar, Struct, Type
from tidings.inputs.type_hints import PRECISION_MAX

RESERVED_DIGITS = 20
"""The integer digits that a table reserves if it cannot have all that a field may need."""


class Numbers(msgspec.Struct, frozen=True, array_like=True):
    """What a type needs to hold some numbers."""

    integer: int = 0
    """The digits before the point."""
    scale: int = 0
    needs_decimal: bool = False
    """Whether one of them is a declared decimal, or an integer that a double may change."""

    def __or__(self, other: Numbers) -> Numbers:
        """Return what the numbers of both need."""
        return Numbers(
            max(self.integer, other.integer),
            max(self.scale, other.scale),
            self.needs_decimal or other.needs_decimal,
        )


def needs_of(number: float | Decimal) -> Numbers:
    """Return what a type needs to hold a number. One that no decimal holds needs a double."""
    exact = Decimal(repr(number)) if isinstance(number, float) else Decimal(number)
    if not exact.is_finite() or exact.adjusted() >= PRECISION_MAX:
        return Numbers()
    needs_decimal = type(number) is Decimal or (type(number) is int and abs(number) > EXACT_MAX)
    scale = max(-int(exact.as_tuple().exponent), 0)
    return Numbers(max(exact.adjusted() + 1, 0), scale, needs_decimal)


def add_needs(needs: dict[str, Numbers], path: str, number: Any) -> None:  # noqa: ANN401 -- any number
    """Add a number to the needs of its field."""
    needs[path] = needs.get(path, Numbers()) | needs_of(number)


def wider(stored: Scalar, numbers: Numbers, *, is_last: bool) -> Scalar | None:
    """Return a type that holds more than `stored`, or None if there is none.

    `numbers` covers the field's stored values too, so that the new type changes none of them. With
    `is_last`, a decimal gets all the scale that it can, because it cannot widen again.
    """
    if stored == LONG and not numbers.needs_decimal:
        return DOUBLE
    if stored in (LONG, DOUBLE):
        scale = PRECISION_MAX - max(numbers.integer, RESERVED_DIGITS) if numbers.scale else 0
        if stored == DOUBLE and (numbers.scale > scale or not numbers.needs_decimal):
            return None
        return Scalar(types.DECIMAL, PRECISION_MAX, scale)
    integer = max(stored.precision - stored.scale, numbers.integer)
    spare = PRECISION_MAX - max(numbers.integer, min(integer, RESERVED_DIGITS))
    scale = max(stored.scale, numbers.scale, spare if is_last else 0)
    scale = min(scale, PRECISION_MAX - numbers.integer)
    wide = types.decimal(integer, scale)
    return wide if scale >= stored.scale and wide != stored else None


def scalar_fields(type_: Type, path: str) -> Iterator[tuple[str, Scalar]]:
    """Yield the path and type of each scalar field, with paths such as `value.items[].price`."""
    match type_:
        case Struct(fields):
            for name, field in fields.items():
                yield from scalar_fields(field, f"{path}.{name}")
        case List(item) | Map(item):
            yield from scalar_fields(item, f"{path}[]")
        case Scalar():
            yield path, type_
        case None:
            pass


def with_scalars(type_: Type, path: str, scalars: Mapping[str, Scalar]) -> Type:
    """Replace the types of some `scalar_fields`."""
    match type_:
        case Struct(fields):
            return Struct({n: with_scalars(fields[n], f"{path}.{n}", scalars) for n in fields})
        case List(item) | Map(item):
            return type(type_)(with_scalars(item, f"{path}[]", scalars))
        case _:
            return scalars.get(path, type_)
