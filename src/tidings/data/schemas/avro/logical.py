"""Converts the values of Avro's logical types."""

from collections.abc import Callable, Mapping
from datetime import UTC, date, datetime, time, timedelta
from decimal import MAX_PREC, Context, Decimal
from struct import Struct
from typing import Final
from uuid import UUID

import msgspec

from tidings.data.schemas.parsed_schema import OutOfRangeTime
from tidings.types import Json

DURATION: Final = Struct("<III")

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_NAIVE: Final = datetime(1970, 1, 1)  # noqa: DTZ001 -- local timestamps have no zone
_EXACT: Final = Context(prec=MAX_PREC)


def _time(microseconds: int) -> time:
    if not 0 <= microseconds < 86_400_000_000:
        raise ValueError("time of day out of range")
    return (_NAIVE + timedelta(microseconds=microseconds)).time()


TIMES: Final[Mapping[str, Callable[[int], date | datetime | time]]] = {
    "date": lambda days: _NAIVE.date() + timedelta(days=days),
    "time-millis": lambda count: _time(count * 1000),
    "time-micros": _time,
    "timestamp-millis": lambda count: _EPOCH + timedelta(0, 0, 1000 * count),
    "timestamp-micros": lambda count: _EPOCH + timedelta(0, 0, count),
    "local-timestamp-millis": lambda count: _NAIVE + timedelta(milliseconds=count),
    "local-timestamp-micros": lambda count: _NAIVE + timedelta(microseconds=count),
}
"""Converters for temporal logical types. Nanoseconds stay integers, as Python has no such type."""


def time_of(logical: str, count: int) -> object:
    """Convert a count to a date or time, so that one out of range does not spoil its record."""
    try:
        return TIMES[logical](count)
    except OverflowError, ValueError:
        return OutOfRangeTime(count)


def json_time(logical: str, count: int) -> Json:
    """Convert a count to ISO 8601. It stays a number if it is out of range."""
    moment = time_of(logical, count)
    return count if isinstance(moment, OutOfRangeTime) else msgspec.to_builtins(moment)


def unscaled(scale: int, data: bytes) -> Decimal:
    """Decode a decimal from its two's-complement unscaled value."""
    return Decimal(int.from_bytes(data, signed=True)).scaleb(-scale, _EXACT)


def uuid_of(text: str) -> UUID | str:
    """Parse a UUID. A string in any other than the canonical form stays a string."""
    try:
        parsed = UUID(text)
    except ValueError:
        return text
    return parsed if str(parsed) == text else text
