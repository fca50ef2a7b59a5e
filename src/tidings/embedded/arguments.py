"""Argument validation, which rejects values of the wrong type before anything is stored."""

import operator
from collections.abc import Mapping
from datetime import datetime

from tidings.errors import InvalidRequest
from tidings.inputs.times import epoch_ms


def whole(value: object, what: str) -> int:
    """Return an integer argument as an `int`.

    Raises:
        InvalidRequest: The value is not an integer, such as 1.5 or "1".
    """
    try:
        return operator.index(value)  # type: ignore[arg-type]  # this call is the type check
    except TypeError:
        raise InvalidRequest(f"{what} must be an integer, not {_described(value)}") from None


def text(value: object, what: str) -> str:
    """Return a string argument.

    Raises:
        InvalidRequest: The value is not a string, or cannot be encoded as UTF-8.
    """
    if not isinstance(value, str):
        raise InvalidRequest(f"{what} must be a string, not {_described(value)}")
    try:
        return value.encode().decode()
    except UnicodeEncodeError as error:
        raise InvalidRequest(f"{what} cannot be stored: {error}") from None


def texts(values: object, what: str) -> dict[str, str]:
    """Return a mapping of strings to strings as a `dict`.

    Raises:
        InvalidRequest: A key or value is not a string.
    """
    return {
        text(name, f"the name of {what}"): text(value, f"{what} {name}")
        for name, value in mapping(values, what).items()
    }


def mapping(values: object, what: str) -> Mapping[object, object]:
    """Return a mapping argument.

    Raises:
        InvalidRequest: The value is not a mapping.
    """
    if not isinstance(values, Mapping):
        raise InvalidRequest(f"{what} must be a mapping, not {_described(values)}")
    return values


def milliseconds(time: object) -> int:
    """Return a time as a record timestamp.

    Raises:
        InvalidRequest: The value is not a datetime with a time zone.
    """
    if not isinstance(time, datetime) or time.tzinfo is None:
        raise InvalidRequest("the time must have a time zone, as in datetime.now(UTC)")
    return max(epoch_ms(time), 0)


def _described(value: object) -> str:
    return f"{value!r:.60} ({type(value).__name__})"
