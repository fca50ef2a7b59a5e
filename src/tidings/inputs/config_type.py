"""The definition of a config: its type, its limits, and the parser of its values."""

import math
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from enum import Enum, IntEnum, auto
from typing import NamedTuple

import msgspec

from tidings.errors import InvalidRequest
from tidings.inputs.quantities import read_duration

_INT_MAX = 2**31 - 1
_LONG_MAX = 2**63 - 1

_NUMBER = re.compile(r"[+-]?[0-9]{1,30}")
_THROTTLED = re.compile(r"[0-9]{1,10}:[0-9]{1,10}")

VALUE_CHARACTERS_MAX = 10_000
"""The maximum length of a config value. It allows for long lists of throttled replicas."""


class InvalidConfig(ValueError):
    """A config is invalid. The message says why."""


class ConfigType(IntEnum):
    """Config value types, with their numeric codes in DescribeConfigs."""

    BOOLEAN = 1
    STRING = 2
    INT = 3
    LONG = 5
    DOUBLE = 6
    LIST = 7


class Treatment(Enum):
    """How the broker treats a config."""

    OBEYED = "obeyed"
    ACCEPTED = "accepted, changes nothing"
    DEFAULT_ONLY = "refused unless it is the default"


class Removal(Enum):
    """The ways in which a broker deletes something by itself."""

    RETENTION = auto()
    COMPACTION = auto()
    """It deletes replaced values and the records without a key."""
    TOMBSTONES = auto()
    TABLE = auto()
    """It deletes the rows of an Iceberg table."""


class Deletes(NamedTuple):
    """Marks a config that decides when something is deleted. A higher number deletes less."""

    by: Removal
    keeps_all: str
    """The value that deletes the least."""


class Config(msgspec.Struct, frozen=True, kw_only=True):
    """The definition of a topic or broker config."""

    name: str
    type: ConfigType
    default: str
    treatment: Treatment
    broker_name: str | None
    """The broker config that sets the default for all topics, if Kafka has one."""
    meaning: str
    """The effect of the config, or why only its default is accepted."""
    minimum: float | None = None
    maximum: float | None = None
    excluded: int | None = None
    """An integer that is invalid even though it is within the limits."""
    choices: tuple[str, ...] = ()
    deletes: Deletes | None = None
    """A change of such a config is confirmed, and its default is stored with the data."""
    is_duration: bool = False
    """Whether the value is a duration, such as 10s. Its limits are then in seconds."""
    check: Callable[[str], object] | None = None
    """A validator for string and list values. It raises InvalidRequest if the value is invalid."""
    first_release: tuple[int, int] = (0, 0)
    """The release of Tidings that introduced the config, if earlier ones would ignore it."""

    @property
    def integer_range(self) -> tuple[int, int]:
        """The lowest and highest value of an integer config."""
        highest = _INT_MAX if self.type is ConfigType.INT else _LONG_MAX
        return (
            -highest - 1 if self.minimum is None else int(self.minimum),
            highest if self.maximum is None else int(self.maximum),
        )

    def parse(self, value: str) -> str:
        """Validate a value, and return its stored form.

        Raises:
            InvalidConfig: The value is malformed or unsupported.
        """
        if len(value) > VALUE_CHARACTERS_MAX:
            raise InvalidConfig(
                f"{self.name} has more than {VALUE_CHARACTERS_MAX} characters; use a shorter value"
            )
        parsed = _PARSERS[self.type](self, value.strip())
        if self.treatment is Treatment.DEFAULT_ONLY and parsed != self.default:
            raise InvalidConfig(
                f"Invalid value {parsed} for configuration {self.name}: {self.meaning}; "
                f"leave it at {self.default}"
            )
        return parsed

    def value_of(self, stored: str) -> bool | int | float | str | tuple[str, ...]:
        """Convert a stored value to its Python type. A duration becomes milliseconds.

        Raises:
            ValueError, InvalidRequest: The value does not have the config's type.
        """
        match self.type:
            case ConfigType.BOOLEAN:
                return stored == "true"
            case ConfigType.INT | ConfigType.LONG:
                return int(stored)
            case ConfigType.DOUBLE:
                return float(stored)
            case ConfigType.LIST:
                return tuple(split_list(stored))
            case ConfigType.STRING:
                return duration_ms(stored) if self.is_duration else stored


def check_release(
    rows: Mapping[str, Config], parsed: Mapping[str, str], oldest_release: tuple[int, ...]
) -> None:
    """Check that the oldest broker of a cluster would obey these values.

    Raises:
        InvalidConfig: That broker would ignore one of them.
    """
    for name, value in parsed.items():
        if value != rows[name].default and oldest_release < rows[name].first_release:
            raise InvalidConfig(f"upgrade all brokers before you set {name}")


def _refuse(config: Config, value: str, expected: str) -> InvalidConfig:
    return InvalidConfig(
        f"Invalid value {value} for configuration {config.name}: expected {expected}"
    )


def _boolean(config: Config, value: str) -> str:
    if value.lower() not in ("true", "false"):
        raise _refuse(config, value, "true or false")
    return value.lower()


def duration_ms(value: str) -> int:
    """Parse a duration such as 10s into milliseconds. A plain number is in milliseconds.

    Raises:
        InvalidRequest: The value is not a duration.
    """
    seconds = read_duration(value)
    if seconds is not None:
        return int(seconds * 1000)
    if not _NUMBER.fullmatch(value):
        raise InvalidRequest(f"{value!r} is not a duration")
    return int(value)


def _duration(config: Config, value: str) -> str:
    if value == config.default:
        return value
    try:
        seconds = duration_ms(value) / 1000
    except InvalidRequest:
        seconds = -1
    if not (config.minimum or 0) <= seconds <= (config.maximum or _INT_MAX):
        expected = f"a duration from {config.minimum:.0f}s to {config.maximum:.0f}s, such as 12h"
        raise _refuse(config, value, expected)
    return value


def _checked(name: str, check: Callable[[str], object], value: str) -> str:
    try:
        check(value)
    except InvalidRequest as error:
        raise InvalidConfig(f"Invalid value for configuration {name}: {error}") from None
    return value


def _string(config: Config, value: str) -> str:
    if config.is_duration:
        return _duration(config, value)
    if config.check is not None:
        return _checked(config.name, config.check, value)
    if value not in config.choices:
        raise _refuse(config, value, "one of " + ", ".join(config.choices))
    return value


def _integer(config: Config, value: str) -> str:
    lowest, highest = config.integer_range
    if (
        _NUMBER.fullmatch(value)
        and lowest <= (number := int(value)) <= highest
        and number != config.excluded
    ):
        return str(number)
    least = "" if config.minimum is None else f" of at least {lowest}"
    excluded = "" if config.excluded is None else f", other than {config.excluded}"
    raise _refuse(config, value, f"an integer{least}, at most {highest}{excluded}")


def _decimal(config: Config, value: str) -> str:
    lowest = -math.inf if config.minimum is None else config.minimum
    highest = math.inf if config.maximum is None else config.maximum
    with suppress(ValueError):
        if lowest <= (number := float(value)) <= highest:
            return str(number)
    limits = "" if config.minimum is None else f" of at least {lowest}, at most {highest}"
    raise _refuse(config, value, f"a number{limits}")


def _list(config: Config, value: str) -> str:
    items = split_list(value)
    if config.check is not None:
        return _checked(config.name, config.check, ",".join(items))
    if config.choices:
        expected = "a list of " + ", ".join(config.choices)
        acceptable = all(item in config.choices for item in items)
    else:
        expected = "* or a list of PARTITION:BROKER"
        acceptable = items == ["*"] or all(_THROTTLED.fullmatch(item) for item in items)
    if not acceptable:
        raise _refuse(config, value, expected)
    return ",".join(items)


_PARSERS = {
    ConfigType.BOOLEAN: _boolean,
    ConfigType.STRING: _string,
    ConfigType.INT: _integer,
    ConfigType.LONG: _integer,
    ConfigType.DOUBLE: _decimal,
    ConfigType.LIST: _list,
}


def split_list(value: str) -> list[str]:
    """Split a comma-separated list, and remove duplicates."""
    return list(dict.fromkeys(item for part in value.split(",") if (item := part.strip())))
