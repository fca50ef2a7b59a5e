"""Parses positions in a topic: earliest, latest, an offset, a time, or a relative time."""

import re
from datetime import UTC, datetime

import click

from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.clock import SystemClock
from tidings.errors import InvalidRequest
from tidings.inputs.quantities import read_duration
from tidings.inputs.times import EPOCH_MS_MIN, TimeRange, epoch_ms, epoch_seconds_hint, read_time

Position = int | datetime | str
"""`beginning`, `end`, an offset, a time, or a timestamp in milliseconds."""

_NAMES = {
    **dict.fromkeys(("earliest", "beginning", "start"), "beginning"),
    **dict.fromkeys(("latest", "end"), "end"),
}

_NUMBER = re.compile(r"-?[0-9]{1,18}")

_AMBIGUOUS_MS = 1000
"""Negative numbers of smaller magnitude are rejected as ambiguous.

Some tools use -1 and -2 for the end and the beginning, and others use -10 for the last ten records.
A timestamp in the last second of 1969 is never what the user means.
"""


def position(context: click.Context, parameter: click.Parameter, text: str) -> Position:
    """Parse a position as a keyword, a number or a time; a click callback."""
    del context, parameter
    text = text.strip()
    if (time := _before_now(text)) is not None:
        return time
    if text.lower() in _NAMES:
        return _NAMES[text.lower()]
    if _NUMBER.fullmatch(text):
        if -_AMBIGUOUS_MS < int(text) < 0:
            raise click.BadParameter(
                f"{text} is ambiguous. Use earliest, latest or an offset. For the newest records, "
                "`tidings consume` has --last."
            )
        return int(text)
    time = read_time(text)
    if time is None:
        raise click.BadParameter(
            f"{text!r} is not a position. Use earliest, latest, an offset, a time such as "
            "2026-01-31T12:00 or -2h, or a timestamp in milliseconds."
        )
    return time


def _before_now(text: str) -> Position | None:
    """Parse a relative time such as `-2h`, or return None if the string is not one."""
    if not text.startswith("-"):
        return None
    try:
        ago_s = read_duration(text[1:])
    except InvalidRequest as error:
        raise click.BadParameter(str(error)) from error
    if ago_s is None:
        return None
    try:
        return datetime.fromtimestamp(SystemClock().now_ms() / 1000 - float(ago_s), UTC)
    except ValueError, OverflowError, OSError:
        return "beginning"


async def offsets_of_position(
    cluster: Cluster,
    topic: str,
    leaders: dict[int, int],
    start: Position,
    ends: dict[int, int],
) -> dict[int, int]:
    """Return each partition's first offset at or after a position.

    Raises:
        ClickException: An explicit offset is out of range, or is given for several partitions.
    """
    if (time_ms := _time_of(start, ends)) is not None:
        return await _at_time(cluster, topic, leaders, time_ms, ends)
    if isinstance(start, int):
        return await _at(cluster, topic, leaders, start, ends)
    if start == "end":
        return dict(ends)
    return await admin.offsets(cluster, topic, leaders, admin.EARLIEST)


async def range_between(
    cluster: Cluster,
    topic: str,
    leaders: dict[int, int],
    positions: tuple[Position, Position],
    ends: dict[int, int],
) -> tuple[dict[int, range], TimeRange]:
    """Return the offsets to read for a start and a stop, and the timestamps to select there.

    A time does not end the offsets, because any later record may be older.

    Raises:
        ClickException: See `offsets_of_position`.
    """
    start, stop = positions
    times = TimeRange(_time_of(start, ends), _time_of(stop, ends))
    starts = await offsets_of_position(cluster, topic, leaders, start, ends)
    if times.stop_ms is None:
        ends = await offsets_of_position(cluster, topic, leaders, stop, ends)
    return {number: range(starts[number], ends[number]) for number in leaders}, times


def _time_of(place: Position, ends: dict[int, int]) -> int | None:
    """Return the timestamp that a position stands for, or None if it is not a time."""
    if isinstance(place, int) and (place < 0 or place >= max(EPOCH_MS_MIN, max(ends.values()) + 1)):
        return place
    return epoch_ms(place) if isinstance(place, datetime) else None


async def _at_time(
    cluster: Cluster, topic: str, leaders: dict[int, int], time_ms: int, ends: dict[int, int]
) -> dict[int, int]:
    """Return each partition's first offset at or after `time_ms`, or else its end offset."""
    if time_ms < 0:
        # Kafka cannot look up times before 1970: negative timestamps have special meanings.
        return await admin.offsets(cluster, topic, leaders, admin.EARLIEST)
    offsets = await admin.offsets(cluster, topic, leaders, time_ms)
    return {n: ends[n] if offset < 0 else offset for n, offset in offsets.items()}


async def _at(
    cluster: Cluster, topic: str, leaders: dict[int, int], offset: int, ends: dict[int, int]
) -> dict[int, int]:
    """Validate an explicit offset, and return it keyed by the only selected partition."""
    if offset > max(ends.values()) and (hint := epoch_seconds_hint(offset)):
        raise click.ClickException(hint)
    if len(leaders) > 1:
        raise click.ClickException(
            f"{topic} has {len(leaders)} partitions, so an offset requires --partition."
        )
    starts = await admin.offsets(cluster, topic, leaders, admin.EARLIEST)
    for number, first in starts.items():
        if not first <= offset <= ends[number]:
            raise click.ClickException(
                f"Offset {offset} is out of range: partition {number} of {topic} starts at {first} "
                f"and ends at {ends[number]}."
            )
    return dict.fromkeys(leaders, offset)
