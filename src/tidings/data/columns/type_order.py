"""The order of types through which a scalar field of a table widens.

    long < float < double < decimal, by scale < string
    boolean < string

A field gets the first type after its own that holds all its values. A string holds every value, and
no field moves down, so a field widens only a few times.
"""

import sys
from collections.abc import Iterator, Mapping
from decimal import Decimal

import msgspec

from tidings.data.columns import types
from tidings.data.columns.types import (
    BOOLEAN,
    DOUBLE,
    EXACT_MAX,
    FLOAT,
    LONG,
    MIXED,
    List,
    Map,
    Scalar,
    Struct,
    Type,
    spelled,
)
from tidings.data.schemas.json_values import DOUBLE_DIGITS, LongNumber
from tidings.inputs.type_hints import PRECISION_MAX, ItemStep, Path

RESERVED_DIGITS = 20
"""The integer digits that a table reserves if it cannot have all that a field may need."""


class Needs(msgspec.Struct, frozen=True, array_like=True):
    """The requirements of some values for the type of their field."""

    integer: int = 0
    """The digits before the point."""
    scale: int = 0
    needs_decimal: bool = False
    """Whether a value is a declared decimal, or a number that a double may change."""
    needs_string: bool = False
    """Whether a value is not a number."""
    cause: tuple[int, int] | None = None
    """The partition and offset of a record with the highest `rank`, if one is known."""

    @property
    def rank(self) -> int:
        """How far up the order the values reach, whatever their digits."""
        return 2 if self.needs_string else int(self.needs_decimal)

    def __or__(self, other: Needs) -> Needs:
        """Return the requirements of the values of both."""
        first, second = (other, self) if other.rank > self.rank else (self, other)
        return Needs(
            max(self.integer, other.integer),
            max(self.scale, other.scale),
            self.needs_decimal or other.needs_decimal,
            self.needs_string or other.needs_string,
            first.cause or second.cause,
        )


def needs_of(value: object) -> Needs:
    """Return the requirements of a decoded value."""
    if isinstance(value, bool) or not isinstance(value, int | float | Decimal):
        return Needs(needs_string=True)
    exact = Decimal(repr(float(value))) if isinstance(value, float) else Decimal(value)
    if not exact.is_finite():
        return Needs(PRECISION_MAX + 1)  # No decimal holds it.
    if isinstance(value, LongNumber):
        is_in_range = abs(exact.adjusted()) < sys.float_info.max_10_exp
        needs_decimal = len(exact.as_tuple().digits) > DOUBLE_DIGITS or not is_in_range
    else:
        needs_decimal = abs(value) > EXACT_MAX if type(value) is int else type(value) is Decimal
    scale = max(-int(exact.as_tuple().exponent), 0)
    return Needs(max(exact.adjusted() + 1, 0), scale, needs_decimal)


def add_needs(needs: dict[str, Needs], path: str, more: Needs) -> None:
    """Add to the requirements for a field."""
    needs[path] = needs.get(path, Needs()) | more


def wider(stored: Scalar, needs: Needs) -> Scalar | None:
    """Return the next type for a field with a value that does not fit, or None if there is none.

    For the new type to change no stored value, `needs` must cover the stored values too.
    """
    is_decimal = stored.name == types.DECIMAL
    if not (is_decimal or stored in (BOOLEAN, LONG, FLOAT, DOUBLE)):
        return None
    if needs.needs_string or stored == BOOLEAN:
        return MIXED
    if not (is_decimal or needs.needs_decimal):
        return None if stored == DOUBLE else DOUBLE
    scale = max(stored.scale, needs.scale)
    if needs.integer + scale > PRECISION_MAX:
        return MIXED
    precision = stored.precision or PRECISION_MAX
    if scale and (precision, stored.scale) == (PRECISION_MAX, 0):
        # Otherwise each longer fraction would rewrite the table.
        scale = max(scale, PRECISION_MAX - max(needs.integer, RESERVED_DIGITS))
    wide = types.decimal(max(precision - stored.scale, needs.integer), scale)
    return None if wide == stored else wide


def scalar_fields(type_: Type, path: Path = ()) -> Iterator[tuple[Path, Scalar]]:
    """Yield the path and type of each scalar field."""
    match type_:
        case Struct(fields):
            for name, field in fields.items():
                yield from scalar_fields(field, (*path, name))
        case List(item):
            yield from scalar_fields(item, (*path, ItemStep.LIST))
        case Map(item):
            yield from scalar_fields(item, (*path, ItemStep.MAP))
        case Scalar():
            yield path, type_
        case None:
            pass


def scalars_in(type_: Type, column: str) -> dict[str, Scalar]:
    """Return the scalar fields of a column, by paths such as `value.items[].price`."""
    return {spelled(column, path): scalar for path, scalar in scalar_fields(type_)}


def with_scalars(type_: Type, path: str, scalars: Mapping[str, Scalar]) -> Type:
    """Replace the types of some of the `scalars_in` a column."""
    match type_:
        case Struct(fields):
            return Struct({n: with_scalars(fields[n], f"{path}.{n}", scalars) for n in fields})
        case List(item) | Map(item):
            return type(type_)(with_scalars(item, f"{path}[]", scalars))
        case _:
            return scalars.get(path, type_)
