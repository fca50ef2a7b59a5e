"""Decodes times that are counted in a unit, and decimals that Kafka Connect encoded."""

from base64 import b64decode
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from fractions import Fraction
from typing import Any

from tidings.data.schemas.protobuf import scalars as proto_scalars
from tidings.inputs.type_hints import NANOSECONDS

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)

_EXPONENT_MAX = 30
"""No supported time needs a count with a larger exponent, and huge ones are slow to expand."""

_SCALE_MAX = 2**17
"""PostgreSQL's decimals have fewer digits than this."""


def counted_time(digits: str, unit: str, kind: str) -> tuple[date | time, bool]:
    """Return the time that a number counts from 1970 or from midnight, and whether it is exact.

    Raises:
        ValueError, OverflowError: There is no such time.
    """
    count = Decimal(digits)
    if abs(count.adjusted()) > _EXPONENT_MAX:
        raise ValueError("the count is out of range")
    nanoseconds = Fraction(count) * NANOSECONDS[unit]
    moment = _EPOCH + timedelta(microseconds=nanoseconds // 1000)
    if kind == "date":
        return moment.date(), not nanoseconds % NANOSECONDS["days"]
    if kind == "time" and moment.date() != _EPOCH.date():
        raise ValueError("the count exceeds a day")
    forms: dict[str, date | time] = {
        "time": moment.time(),
        "timestamp": moment.replace(tzinfo=None),
    }
    return forms.get(kind, moment), not nanoseconds % 1000


def unscaled_decimal(data: object, scale: object) -> Decimal:
    """Decode a decimal's unscaled bytes, or their base64. Raises ValueError if they are invalid."""
    data = (b64decode(data, validate=True) or None) if isinstance(data, str) else data
    if not (isinstance(data, bytes) and type(scale) is int and abs(scale) <= _SCALE_MAX):
        raise ValueError("expected bytes and a scale")
    return Decimal(f"{int.from_bytes(data, signed=True)}e{-scale}")


def composed(fields: dict[str, Any], kind: str) -> tuple[object, bool]:
    """Return the decimal, date or time that an object encodes, and whether it is exact.

    Raises:
        ValueError, OverflowError: It is not one of the objects that Kafka Connect writes for these.
    """
    if kind == "decimal" and fields.keys() - {"precision"} == {"value", "scale"}:
        return unscaled_decimal(fields["value"], fields["scale"]), True
    names = proto_scalars.FIELDS[
        proto_scalars.DATE if kind == "date" else proto_scalars.TIME_OF_DAY
    ]
    parts = [fields[name] for name in names if type(fields.get(name)) is int]
    if kind not in ("date", "time") or not len(parts) == len(names) == len(fields):
        raise ValueError(f"expected the fields {', '.join(names)}")
    if kind == "date":
        return date(*parts), True
    hours, minutes, seconds, nanos = parts
    return time(hours, minutes, seconds, nanos // 1000), not nanos % 1000
