"""Generates a run's event schedule from its seed: the position and kind of each event.

Each topic, group and transactional id has its own sequence of events, which depends only on the
seed, the name, and what clients do with it. Timing and other subjects have no influence.
"""

import random
import re
import zlib
from collections.abc import Callable, Iterator, Sequence
from hashlib import blake2b
from itertools import islice
from math import log1p
from typing import NamedTuple

from tidings.trouble.cluster.moments import At, Moment
from tidings.trouble.kinds import Kind


class Rate(NamedTuple):
    """The frequency of events for one subject (a topic, group or transactional id)."""

    chance: float
    """The probability that the subject has any events in a run."""
    events_max: int = 1
    gaps: Sequence[int] = (0,)
    """The choices for the mean distance between events, in positions."""


_RECORD_GAPS = (0, 0, 1, 1, 4, 4, 16, 64, 512)
_REQUEST_GAPS = (0, 0, 1)

RATES = {
    At.INPUT: Rate(0.35),
    At.LAST_INPUT: Rate(0.6),
    At.ARRIVAL: Rate(0.4),
    At.IDLE: Rate(0.35),
    At.RECOVERED: Rate(0),
    At.BACKLOG: Rate(0),
    At.SQLITE: Rate(0.5, 1, (1, 4, 16)),
    At.REGISTRY: Rate(0.5),
    At.FIRST_FETCH: Rate(0.4),
    At.PRODUCE: Rate(0.75, 3, _RECORD_GAPS),
    At.FETCH: Rate(0.5, 2, _RECORD_GAPS),
    At.DELIVERY: Rate(0.6, 2, (0, 1, 4)),
    At.DEPENDENCY: Rate(0.9, 3, (1, 2, 4, 4, 8, 16, 32)),
    At.COMMIT: Rate(0.6, 2, _RECORD_GAPS),
    At.ACKNOWLEDGE: Rate(0.6, 2, _RECORD_GAPS),
    At.END: Rate(0.5, 2, _REQUEST_GAPS),
    At.TRANSACTION: Rate(0.25, 1, (0, 1, 4)),
    At.FIND_COORDINATOR: Rate(0.1, 1, _REQUEST_GAPS),
    At.JOIN: Rate(0.25, 1, _REQUEST_GAPS),
    At.SYNC: Rate(0.15, 1, _REQUEST_GAPS),
    At.HEARTBEAT: Rate(0.15, 1, _REQUEST_GAPS),
    At.OFFSET_FETCH: Rate(0.2, 1, _REQUEST_GAPS),
}
"""Group requests get little trouble, because clients take a second or more to rejoin."""

EARLY_SEEDS = 8
"""Seeds up to this one always hit one of the first records, since most tests have only a few."""

ENDLESS_GAPS = (10, 30, 100)
"""The mean gaps in continuous mode, which are long enough for applications to make progress."""

_RANDOM_PART = re.compile(r"(?=[0-9a-fA-F-]*[0-9])[0-9a-fA-F-]{6,}")
"""A part of a name that looks like a random id, which a test may change in every run."""


def without_random_parts(name: str) -> str:
    """Return the stable part of a name that is different in every run."""
    return _RANDOM_PART.sub("", name)


class DrawnEvent(NamedTuple):
    """An event that a seed has scheduled."""

    name: str
    """Hexadecimal digits, which are the same in every run of the plan."""
    kind: Kind
    position: int


class Schedule:
    """The events of one seed."""

    def __init__(self, seed: int, kinds: Sequence[Kind], *, is_endless: bool = False) -> None:
        self._seed = seed
        self._kinds = kinds
        self._is_endless = is_endless
        self._subjects: dict[tuple[At, str], _Subject] = {}
        # How many subjects share a name once its random parts are removed.
        self._name_counts: dict[tuple[At, str], int] = {}

    def draw(self, moment: Moment, fits: Callable[[Kind], bool]) -> DrawnEvent | None:
        """Return the first event that is scheduled at one of the moment's positions, if any.

        Further events at those positions are discarded.
        """
        key = moment.at, moment.subject
        if key not in self._subjects:
            self._subjects[key] = self._new_subject(*key)
        subject = self._subjects[key]
        position = subject.advance(moment.last)
        if position is None:
            return None
        label = f"{self._seed} {subject.name} {position}"
        # Each kind has a rank of its own, so that excluding one does not reorder the others.
        ranked = sorted(
            (kind for kind in self._kinds if kind.at is moment.at),
            key=lambda kind: (_rank(label, kind.name) / kind.weight, _rank(label, kind.variant)),
        )
        kind = next(filter(fits, ranked), None)
        name = f"{zlib.crc32(label.encode()) & 0xFFFF:04x}"
        return None if kind is None else DrawnEvent(name, kind, position)

    def _new_subject(self, at: At, name: str) -> _Subject:
        stable_name = without_random_parts(name)
        count = self._name_counts[at, stable_name] = self._name_counts.get((at, stable_name), 0) + 1
        name = f"{at.value} {stable_name} {count}"
        rng = random.Random(f"{self._seed} {name}")
        if self._is_endless:
            return _Subject(name, _positions(rng, rng.choice(ENDLESS_GAPS)))
        rate = RATES[at]
        if self._seed <= EARLY_SEEDS and rate.gaps is _RECORD_GAPS:
            rate = rate._replace(chance=1.0, gaps=_REQUEST_GAPS)
        event_count = rng.randint(1, rate.events_max) if rng.random() < rate.chance else 0
        return _Subject(name, islice(_positions(rng, rng.choice(rate.gaps)), event_count))


class _Subject:
    """The event positions of one topic, group or transactional id."""

    def __init__(self, name: str, positions: Iterator[int]) -> None:
        self.name = name
        self._positions = positions
        self._next = next(positions, None)

    def advance(self, last: int) -> int | None:
        """Skip all scheduled positions up to `last`.

        Return the first position that was skipped, or None if no position was scheduled.
        """
        first = None
        while self._next is not None and self._next <= last:
            first = first or self._next
            self._next = next(self._positions, None)
        return first


def _rank(label: str, name: str) -> float:
    """Return an exponentially distributed number that is derived from the arguments.

    Dividing each number by a weight and taking the lowest gives a weighted random choice.
    """
    digest = blake2b(f"{label} {name}".encode(), digest_size=8).digest()
    return -log1p(-int.from_bytes(digest[:6]) / 2**48)


def _positions(rng: random.Random, mean_gap: int) -> Iterator[int]:
    """Yield ascending positions forever."""
    position = 0
    while True:
        position += 1 + (int(rng.expovariate(1 / mean_gap)) if mean_gap else 0)
        yield position
