"""Sizes and durations: `64MiB`, `1.5 GB`, `7d`, `1h30m`."""

import re
from collections.abc import Mapping
from fractions import Fraction
from itertools import pairwise

from tidings.errors import InvalidRequest

_BYTES = {
    "b": 1,
    **{f"{prefix}b": 1000**power for power, prefix in enumerate("kmgt", 1)},
    **{f"{prefix}ib": 1024**power for power, prefix in enumerate("kmgt", 1)},
    **{f"{prefix}i": 1024**power for power, prefix in enumerate("kmgt", 1)},
}
"""Bytes per unit, keyed by lowercase unit name. `64Mi` is how Kubernetes writes 64 MiB."""

MILLISECOND = Fraction(1, 1000)
SECOND = Fraction(1)
MINUTE = Fraction(60)
HOUR = 60 * MINUTE
DAY = 24 * HOUR

_SECONDS = {
    name: seconds
    for seconds, names in (
        (MILLISECOND, "ms msec msecs millisecond milliseconds"),
        (SECOND, "s sec secs second seconds"),
        (MINUTE, "m min mins minute minutes"),
        (HOUR, "h hr hrs hour hours"),
        (DAY, "d day days"),
        (7 * DAY, "w week weeks"),
    )
    for name in names.split()
}

_UNLIMITED = 2**63 - 1

_NUMBER = r"[0-9][0-9_]*(?:\.[0-9]+)?"
_SIZE = re.compile(rf"({_NUMBER})\s*([a-z]+)")
_DURATION = re.compile(rf"(?:{_NUMBER}\s*[a-z]+\s*)+")
_PART = re.compile(rf"({_NUMBER})\s*([a-z]+)")


def read_size(text: str) -> int | None:
    """Parse a size such as `64MiB` into bytes, or return None if it has no unit.

    Raises:
        InvalidRequest: The unit is unknown or ambiguous, or the size has a fraction of a byte.
    """
    match = _SIZE.fullmatch(text.strip().lower())
    if match is None:
        return None
    number, unit = match.groups()
    if unit in {"k", "m", "g", "t"}:
        upper = unit.upper()
        raise InvalidRequest(
            f"{text!r} is ambiguous: write {number}{upper}B for powers of 1000 "
            f"or {number}{upper}iB for powers of 1024."
        )
    if unit not in _BYTES:
        raise InvalidRequest(
            f"{text!r} is not a size. Use a number of bytes, or a unit as in 64MiB or 64MB."
        )
    size = Fraction(number.replace("_", "")) * _BYTES[unit]
    if size.denominator != 1:
        raise InvalidRequest(f"{text!r} is not a whole number of bytes.")
    return int(size)


def read_duration(text: str) -> Fraction | None:
    """Parse a duration such as `1h30m` into seconds, or return None if it has no unit.

    Raises:
        InvalidRequest: A unit is unknown.
    """
    written = text.strip().lower()
    if not _DURATION.fullmatch(written):
        return None
    seconds = Fraction(0)
    for number, unit in _PART.findall(written):
        if unit not in _SECONDS:
            raise InvalidRequest(
                f"{text!r} is not a duration. The units are ms, s, m, h, d and w, as in 12h or 7d."
            )
        seconds += Fraction(number.replace("_", "")) * _SECONDS[unit]
    return seconds


def plain_config(name: str, value: str) -> str:
    """Convert a Kafka config value to a plain number: `7d` to milliseconds, `1GiB` to bytes.

    Raises:
        InvalidRequest: The unit is unknown or ambiguous.
    """
    try:
        if name.endswith(".ms") and (seconds := read_duration(value)) is not None:
            if seconds % MILLISECOND:
                raise InvalidRequest(f"{value!r} is not a whole number of milliseconds.")  # noqa: TRY301
            return str(int(seconds / MILLISECOND))
        if name.endswith(".bytes") and (size := read_size(value)) is not None:
            return str(size)
    except InvalidRequest as error:
        raise InvalidRequest(f"{name}: {error}") from error
    return value


def plain_configs[Value: (str, str | None)](configs: Mapping[str, Value]) -> dict[str, Value]:
    """Apply `plain_config` to each value. None stays None."""
    return {name: value and plain_config(name, value) for name, value in configs.items()}


def counted(count: int, noun: str) -> str:
    """Format a count with a pluralized noun: `1 record`, `2 records`, `1,000 records`."""
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


def config_in_words(name: str, plain: str) -> str | None:
    """Spell out a result of `plain_config`, or return None if it is no duration or size."""
    if not (plain.isascii() and plain.isdigit()) or int(plain[:20]) >= _UNLIMITED:
        return None
    if name.endswith(".ms"):
        parts, rest = [], int(plain)
        for unit in ("day", "hour", "minute", "second", "millisecond"):
            count, rest = divmod(rest, int(_SECONDS[unit] / MILLISECOND))
            parts += [counted(count, unit)] if count else []
        return " ".join(parts) or "0 milliseconds"
    return size_in_words(int(plain)) if name.endswith(".bytes") else None


def short_duration(time_ms: int) -> str:
    """Return a duration in its two largest units, such as `45s`, `2m05s` or `3d04h`."""
    seconds = time_ms // 1000
    for large, small in pairwise("dhms"):
        if seconds >= _SECONDS[large]:
            count, rest = divmod(seconds, _SECONDS[large])
            return f"{count}{large}{rest // _SECONDS[small]:02}{small}"
    return f"{seconds}s"


def size_in_words(size_bytes: int) -> str:
    """Return a size such as `10 bytes` or `1.5 MiB`."""
    for unit in ("TiB", "GiB", "MiB", "KiB"):
        if size_bytes >= _BYTES[unit.lower()]:
            return f"{size_bytes / _BYTES[unit.lower()]:,.4g} {unit}"
    return counted(size_bytes, "byte")


def is_unclear(text: str) -> bool:
    """Whether a duration or size has no unit, or has `m`, which may be meant as months."""
    return text.strip().isdigit() or re.search(r"\d\s*[mM](?![a-zA-Z])", text) is not None
