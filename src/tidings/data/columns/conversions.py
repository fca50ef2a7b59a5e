"""Describes what a field's value was before it became a cell, and turns the cell back into it.

A timestamp does not show whether it was a string or a count of milliseconds. A table stores that,
so that a rebuild can apply another hint to the original value.
"""

from base64 import b64decode, b64encode
from collections.abc import Callable, Mapping
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from fractions import Fraction
from typing import Any, NamedTuple

import msgspec

from tidings.data.schemas.json_values import parse_json
from tidings.inputs.float32 import nearest_float32
from tidings.inputs.times import EPOCH
from tidings.inputs.type_hints import BASE64, NANOSECONDS

STRING, NUMBER = "string", "number"

ROUNDED = "rounded"
"""A number whose digits a 32-bit float can give back, such as 4.1."""

TYPED: Mapping[type, str] = {
    date: "date",
    time: "time",
    datetime: "timestamp",
    Decimal: "decimal",
    bytes: "binary",
}
"""The names of the decoded types that JSON spells as strings."""

_PARSERS: Mapping[str, Callable[[str], object]] = {
    "date": date.fromisoformat,
    "time": time.fromisoformat,
    "timestamp": datetime.fromisoformat,
    "decimal": Decimal,
    "binary": b64decode,
}


class Conversion(NamedTuple):
    """The original form of a field's values. It is stored in tables."""

    path: str
    source: str
    """A unit of time, `BASE64`, `STRING`, `NUMBER`, `ROUNDED`, or the name of another type."""
    scale: int = 0
    logical: str = ""
    """The field's type, if Kafka Connect's schema gave the unit."""

    @property
    def has_unit(self) -> bool:
        """Whether the cell would have another value with another hint."""
        return self.source == BASE64 or self.source in NANOSECONDS

    def undo(self, cell: Any) -> object:  # noqa: ANN401 -- any value of a column
        """Return the value that a cell was converted from, or the cell if it is of another form."""
        try:
            if self.source in NANOSECONDS and isinstance(cell, date | str):
                return _count(cell, self.source)
            if self.source == BASE64 and isinstance(cell, Decimal | int | float | str):
                return _base64(int(Fraction(str(cell)) * Fraction(10) ** self.scale))
            if self.source == STRING and isinstance(cell, date | Decimal):
                return f"{cell:f}" if isinstance(cell, Decimal) else msgspec.to_builtins(cell)
            if self.source == NUMBER and isinstance(cell, Decimal):
                return int(cell) if cell == int(cell) else parse_json(f"{cell:f}".rstrip("0"))
            if self.source == ROUNDED and isinstance(cell, float) and not cell.is_integer():
                shortened = (float(f"{cell:.{digits}g}") for digits in range(1, 10))
                return next((n for n in shortened if nearest_float32(n) == cell), cell)
            if self.source == TYPED[date] and isinstance(cell, datetime):
                return cell.date()
            if self.source in _PARSERS and type(cell) not in TYPED:
                return _PARSERS[self.source](str(cell))
        except ValueError, ArithmeticError:
            pass
        return cell


def _count(cell: date | str, unit: str) -> float:
    if isinstance(cell, str):
        moment = datetime.combine(EPOCH, time.fromisoformat(cell))
    else:
        moment = cell if isinstance(cell, datetime) else datetime.combine(cell, time())
    elapsed = moment.replace(tzinfo=moment.tzinfo or UTC) - EPOCH
    count = Fraction(1000 * (elapsed // timedelta(microseconds=1)), NANOSECONDS[unit])
    return int(count) if count.denominator == 1 else float(count)


def _base64(unscaled: int) -> str:
    size = (~unscaled if unscaled < 0 else unscaled).bit_length() // 8 + 1
    return b64encode(unscaled.to_bytes(size, signed=True)).decode()
