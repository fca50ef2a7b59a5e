"""Points in time: `2026-01-31`, `2026-01-31T12:00`, `2026-01-31 12:00:00+01:00`."""

import re
from datetime import UTC, datetime, timedelta, tzinfo
from typing import NamedTuple

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)

EPOCH_MS_MIN = 10**11
"""The smallest number interpreted as milliseconds since the epoch (a time in March 1973)."""

NO_TIME_MS = -1
"""The timestamp that Kafka uses for records that have no timestamp."""

_EPOCH_S_MIN = 10**9

_DATE = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}(?:[Tt _]|\Z)|[0-9]{8}T")

_DURATION = re.compile(
    r"P(?:([0-9]{1,9})D)?(?:T(?:([0-9]{1,9})H)?(?:([0-9]{1,9})M)?(?:([0-9]{1,9})(?:\.[0-9]+)?S)?)?"
)


class TimeRange(NamedTuple):
    """Selects records by their own timestamps, which need not ascend. None is an open end."""

    start_ms: int | None = None
    stop_ms: int | None = None
    """The first timestamp that is not in the range."""

    def has(self, timestamp_ms: int) -> bool:
        """Whether a record is in the range. A record without a timestamp is only in `ALL_TIMES`."""
        return (
            (self.start_ms is None or self.start_ms <= timestamp_ms)
            and (self.stop_ms is None or timestamp_ms < self.stop_ms)
            and (timestamp_ms != NO_TIME_MS or self == ALL_TIMES)
        )


ALL_TIMES = TimeRange()


def read_duration_ms(text: str) -> int | None:
    """Parse an ISO 8601 duration, such as `P1DT2H30M`, to whole seconds; None for invalid input."""
    duration = _DURATION.fullmatch(text)
    if duration is None or not any(duration.groups()):
        return None
    days, hours, minutes, seconds = (int(digits or 0) for digits in duration.groups())
    return 1000 * (seconds + 60 * (minutes + 60 * (hours + 24 * days)))


def read_time(text: str, zone: tzinfo | None = None) -> datetime | None:
    """Parse an ISO 8601 date or time and convert it to UTC; return None for invalid input.

    A time without an offset is in `zone`, which defaults to the local time zone.
    """
    text = text.strip()
    if not _DATE.match(text):
        return None
    try:
        return in_utc(datetime.fromisoformat(text), zone)
    except ValueError, OverflowError, OSError:
        return None


def in_utc(time: datetime, zone: tzinfo | None = None) -> datetime:
    """Convert a time to UTC. A naive time is in `zone`, which defaults to the local time zone."""
    return (time.replace(tzinfo=zone) if time.tzinfo is None else time).astimezone(UTC)


def epoch_ms(time: datetime) -> int:
    """Return the milliseconds since the epoch."""
    return (time - EPOCH) // timedelta(milliseconds=1)


def epoch_seconds_hint(number: int) -> str:
    """Return advice if a number looks like seconds since the epoch, or else an empty string."""
    if not _EPOCH_S_MIN <= number < 10 * _EPOCH_S_MIN:
        return ""
    time = EPOCH + timedelta(seconds=number)
    return (
        f"{number} looks like a time in seconds. Use milliseconds ({number}000) or ISO 8601 "
        f"({time:%Y-%m-%dT%H:%M:%SZ})."
    )
