"""What `tidings resend` has sent, as the committed offset of a group and its metadata.

1. The position never passes a letter that was not sent.
2. A step is in the ledger before any of its letters is sent.
"""

from bisect import bisect_right
from collections.abc import Iterable
from itertools import accumulate, pairwise
from typing import Annotated, NamedTuple

import msgspec

from tidings.errors import InvalidRequest

CHARACTERS_MAX = 4096
"""The default of Kafka's offset.metadata.max.bytes."""

Ranges = tuple[range, ...]
"""Sorted ranges of offsets that do not touch. They may include offsets that have no letter."""

_Distances = list[Annotated[int, msgspec.Meta(ge=0)]]
"""Ranges in a short form: how far each start and stop is from the one before."""


class Route(NamedTuple):
    """How the letters for one topic are partitioned."""

    partitions: int
    partitioner: str


class Attempt(msgspec.Struct, frozen=True, array_like=True):
    """All that is needed to send a step again in such a way that brokers recognize its batches."""

    producer: tuple[int, int, int]
    time_ms: int
    count: int
    """The number of letters that were ready to be sent."""
    routes: dict[str, Route]
    removes_headers: bool
    fallback: str | None
    """The topic for letters with an unclear origin."""


class _Metadata(msgspec.Struct, omit_defaults=True, forbid_unknown_fields=True):
    sent: _Distances = []
    step: _Distances = []
    attempt: Attempt | None = None


class Ledger(NamedTuple):
    """The state of one partition of a dead-letter topic."""

    position: int
    """All letters before this offset were sent, or are deleted."""
    sent: Ranges = ()
    """The letters that were sent after the position."""
    step: Ranges = ()
    """The letters that may have been sent."""
    attempt: Attempt | None = None

    def with_sent(self, ranges: Iterable[range]) -> Ledger:
        """Return the ledger after these letters were sent. It has no step."""
        done, *sent = joined([range(-1, self.position), *self.sent, *ranges])
        return Ledger(done.stop, tuple(sent))

    def metadata(self) -> str:
        """Return all but the position as text.

        Raises:
            InvalidRequest: The text does not fit a commit.
        """
        sent, step = (_distances(self.position, ranges) for ranges in (self.sent, self.step))
        text = msgspec.json.encode(_Metadata(sent, step, self.attempt)).decode()
        if len(text) > CHARACTERS_MAX:
            raise InvalidRequest(
                "The sent letters would be in too many separate ranges of offsets to remember "
                "them. Select more of the letters, such as all of them up to an --until."
            )
        return text


def read_ledger(position: int, metadata: str) -> Ledger:
    """Parse a commit. Raises InvalidRequest if another program has written its metadata."""
    try:
        stored = msgspec.json.decode(metadata or "{}", type=_Metadata)
    except msgspec.MsgspecError as error:
        raise InvalidRequest("The group belongs to another program. Choose a --group.") from error
    sent, step = (_ranges(position, distances) for distances in (stored.sent, stored.step))
    return Ledger(position, sent, step, stored.attempt)


def joined(ranges: Iterable[range]) -> Ranges:
    """Sort ranges, and join those that touch or overlap."""
    result: list[range] = []
    for each in sorted(ranges, key=lambda each: each.start):
        if result and each.start <= result[-1].stop:
            result[-1] = range(result[-1].start, max(result[-1].stop, each.stop))
        else:
            result.append(each)
    return tuple(result)


def includes(ranges: Ranges, offset: int) -> bool:
    """Return whether an offset is in any of the ranges."""
    index = bisect_right(ranges, offset, key=lambda each: each.start)
    return index > 0 and offset in ranges[index - 1]


def without(ranges: Ranges, offsets: Iterable[int]) -> Ranges:
    """Return ranges without some of their offsets."""
    holes = sorted(offsets)
    pieces = (
        range(before + 1, after)
        for each in ranges
        for before, after in pairwise(
            [each.start - 1, *filter(each.__contains__, holes), each.stop]
        )
    )
    return tuple(filter(None, pieces))


def _distances(position: int, ranges: Ranges) -> list[int]:
    bounds = [position, *(bound for each in ranges for bound in (each.start, each.stop))]
    return [after - before for before, after in pairwise(bounds)]


def _ranges(position: int, distances: list[int]) -> Ranges:
    bounds = list(accumulate(distances, initial=position))
    return tuple(map(range, bounds[1::2], bounds[2::2]))
