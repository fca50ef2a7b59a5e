"""The Protobuf messages that Kafka Connect's converter writes for decimals, dates and times."""

from datetime import date, time
from decimal import Decimal, InvalidOperation
from re import fullmatch
from typing import Any, Final

from tidings.types import Json

DECIMAL: Final = "confluent.type.Decimal"
DATE: Final = "google.type.Date"
TIME_OF_DAY: Final = "google.type.TimeOfDay"

FIELDS: Final = {
    DECIMAL: ("value", "precision", "scale"),
    DATE: ("year", "month", "day"),
    TIME_OF_DAY: ("hours", "minutes", "seconds", "nanos"),
}
"""The fields of each type, in the order of their numbers."""

DIGITS_MAX: Final = 4000
"""The maximum number of digits, and the maximum exponent, of a decimal to encode."""


def scalar_name(message: Any) -> str:  # noqa: ANN401 -- a descriptor
    """Return the full name of a message type if it is one of these, otherwise ""."""
    names = FIELDS.get(message.full_name, ())
    fields = [(field.number, field.name) for field in message.fields] if names else None
    return str(message.full_name) if fields == [*enumerate(names, 1)] else ""


def fields_of_scalar(name: str, value: Json) -> dict[str, object]:
    """Return the fields that encode a number or an ISO 8601 string. Raises ValueError."""
    if name == DECIMAL:
        parts: tuple[object, ...] = _decimal(value)
    elif name == DATE:
        parts = date.fromisoformat(str(value)).timetuple()[:3]
    else:
        match = fullmatch(r"([0-9]{2}:[0-9]{2}(?::[0-9]{2}(?:\.([0-9]{1,9}))?)?)", str(value))
        if match is None:
            raise ValueError("expected a time such as 12:30:00")
        of_day = time.fromisoformat(match[1])
        parts = of_day.hour, of_day.minute, of_day.second, int((match[2] or "").ljust(9, "0"))
    return dict(zip(FIELDS[name], parts, strict=True))


def _decimal(value: Json) -> tuple[bytes, int, int]:
    try:
        sign, digits, exponent = Decimal(str(value)).as_tuple()
    except InvalidOperation:
        raise ValueError("expected a number") from None
    if not isinstance(exponent, int) or max(abs(exponent), len(digits)) > DIGITS_MAX:
        raise ValueError(f"expected a finite number of at most {DIGITS_MAX} digits")
    unscaled = int(Decimal((sign, digits, 0)))
    size = (~unscaled if unscaled < 0 else unscaled).bit_length() // 8 + 1
    return unscaled.to_bytes(size, signed=True), len(digits), -exponent
