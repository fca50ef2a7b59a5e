"""Finds the offsets for a position in a topic: its start, its end, an offset or a time."""

from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import Literal, NamedTuple

from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.errors import InvalidRequest
from tidings.inputs.times import EPOCH_MS_MIN, TimeRange, epoch_ms, epoch_seconds_hint


class AtOffset(NamedTuple):
    """An offset, however large."""

    offset: int


class AtTime(NamedTuple):
    """The first record at or after a timestamp, or else the end."""

    time_ms: int


type Place = Literal["beginning", "end"] | AtOffset | AtTime

type Position = Place | datetime | int
"""A plain number is what a user has typed, and can be an offset or a timestamp in milliseconds."""


def place_of(position: Position, ends: Iterable[int]) -> Place:
    """Return what a position means in the partitions that have these end offsets.

    Raises:
        InvalidRequest: A number is beyond all ends, and looks like a time in seconds.
    """
    if isinstance(position, datetime):
        return AtTime(epoch_ms(position))
    if not isinstance(position, int):
        return position
    is_beyond_ends = all(position > end for end in ends)
    if position < 0 or (is_beyond_ends and position >= EPOCH_MS_MIN):
        return AtTime(position)
    if is_beyond_ends and (hint := epoch_seconds_hint(position)):
        raise InvalidRequest(hint)
    return AtOffset(position)


async def offsets_of_position(
    cluster: Cluster,
    topic: str,
    leaders: Mapping[int, int],
    position: Position,
    ends: Mapping[int, int],
) -> dict[int, int]:
    """Return each partition's first offset at or after a position.

    Read `ends` first. Records that arrive afterwards are then never before the result.

    Raises:
        InvalidRequest: An offset is out of range, or is given for several partitions.
    """
    match place_of(position, ends.values()):
        case "end":
            return dict(ends)
        case AtOffset(offset):
            return await _at(cluster, topic, leaders, offset, ends)
        # Kafka cannot look up times before 1970: negative timestamps have special meanings.
        case AtTime(time_ms) if time_ms >= 0:
            offsets = await admin.offsets(cluster, topic, leaders, time_ms)
            return {n: ends[n] if offset < 0 else offset for n, offset in offsets.items()}
        case _:
            return await admin.offsets(cluster, topic, leaders, admin.EARLIEST)


async def range_between(
    cluster: Cluster,
    topic: str,
    leaders: Mapping[int, int],
    positions: tuple[Position, Position],
    ends: Mapping[int, int],
) -> tuple[dict[int, range], TimeRange]:
    """Return the offsets to read for a start and a stop, and the timestamps to select there.

    A time does not end the offsets, because any later record may be older.

    Raises:
        InvalidRequest: See `offsets_of_position`.
    """
    start, stop = (place_of(position, ends.values()) for position in positions)
    times = TimeRange(*(p.time_ms if isinstance(p, AtTime) else None for p in (start, stop)))
    starts = await offsets_of_position(cluster, topic, leaders, start, ends)
    if times.stop_ms is None:
        ends = await offsets_of_position(cluster, topic, leaders, stop, ends)
    return {number: range(starts[number], ends[number]) for number in leaders}, times


async def _at(
    cluster: Cluster, topic: str, leaders: Mapping[int, int], offset: int, ends: Mapping[int, int]
) -> dict[int, int]:
    """Validate an explicit offset, and return it keyed by the only selected partition."""
    if len(leaders) > 1:
        raise InvalidRequest(
            f"{topic} has {len(leaders)} partitions, so an offset requires --partition."
        )
    starts = await admin.offsets(cluster, topic, leaders, admin.EARLIEST)
    for number, first in starts.items():
        if not first <= offset <= ends[number]:
            raise InvalidRequest(
                f"Offset {offset} is out of range: partition {number} of {topic} starts at {first} "
                f"and ends at {ends[number]}."
            )
    return dict.fromkeys(leaders, offset)
