"""Draws from a seed at which positions something happens, and what.

Every topic, group and transactional id has a sequence of events that depends only on the seed, on
its name and on what clients do with it. So neither time, nor what happens elsewhere, changes it.
"""

import random
import re
import zlib
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import NamedTuple

from tidings.kafka.broker import Broker
from tidings.testing.trouble.kinds import KINDS, Kind
from tidings.testing.trouble.moments import At, Moment
from tidings.testing.trouble.plan import Plan

EVENTS_MAX = {At.PRODUCE: 3, At.FETCH: 2, At.JOIN: 1, At.COMMIT: 2, At.END: 2}
"""The most events of one subject in a run. Clients take a second to join a group again."""

QUIET = 0.3
"""How often nothing happens to a subject in a run, …"""

SPREADS = (0, 1, 4, 16)
"""… and how many records are between events, on average."""

EARLY_SEEDS = 8
"""The first seeds try one kind after the other, each soon: most tests have few records."""

EARLY_SPREADS = (0, 0, 1)

ENDLESS_SPREADS = (10, 30, 100)
"""For a broker that runs all day: trouble never ends, and leaves time to work."""

_RANDOM_PART = re.compile(r"(?=[0-9a-fA-F-]*[0-9])[0-9a-fA-F-]{6,}")
"""What looks like a random id in a name: a test may use a new one each time."""


class Drawn(NamedTuple):
    """An event that a seed has drawn."""

    name: str
    """Four hexadecimal digits, the same ones each time."""
    kind: Kind


class Drawing:
    """The events of one run."""

    def __init__(self, plan: Plan, *, is_endless: bool = False) -> None:
        self._plan = plan
        self._kinds = KINDS
        self._is_endless = is_endless
        self._subjects: dict[tuple[At, str], _Subject] = {}
        # How often a name occurred, without what looks random in it.
        self._namesakes: dict[tuple[At, str], int] = {}

    def add_kinds(self, kinds: Sequence[Kind]) -> None:
        """Draw from these as well. Call it before clients do anything."""
        self._kinds = (*self._kinds, *kinds)

    def take(self, broker: Broker, moment: Moment) -> Drawn | None:
        """Return what happens at a moment, if anything."""
        if not self._plan.seed:
            return None
        key = moment.at, moment.subject
        if key not in self._subjects:
            self._subjects[key] = self._new_subject(moment.at, moment.subject)
        drawn = self._subjects[key].take(broker, moment)
        return drawn if drawn and self._plan.allows(drawn.name) else None

    def _new_subject(self, at: At, name: str) -> "_Subject":
        stable = _RANDOM_PART.sub("", name)
        count = self._namesakes[at, stable] = self._namesakes.get((at, stable), 0) + 1
        name = f"{at.value} {stable} {count}"
        kinds = [kind for kind in self._kinds if kind.at is at]
        return _Subject(self._plan.seed, at, name, kinds, is_endless=self._is_endless)


class _Subject:
    """The events of a topic, group or transactional id."""

    def __init__(
        self, seed: int, at: At, name: str, kinds: Sequence[Kind], *, is_endless: bool
    ) -> None:
        self._seed = seed
        self._name = name
        self._kinds = kinds
        rng = random.Random(f"{seed} {name}")
        self._positions = (
            _endless_positions(rng)
            if is_endless
            else _positions(rng, EVENTS_MAX[at], is_early=seed <= EARLY_SEEDS)
        )
        self._next = next(self._positions, None)
        self._count = 0

    def take(self, broker: Broker, moment: Moment) -> Drawn | None:
        """Return the first event that the moment covers; later ones there are left out."""
        kind = None
        while self._next is not None and self._next <= moment.last:
            if self._next >= moment.first and kind is None:
                kind = self._choose(broker, moment)
            self._next = next(self._positions, None)
        if kind is None:
            return None
        self._count += 1
        name = f"{zlib.crc32(f'{self._seed} {self._name} {self._count}'.encode()) & 0xFFFF:04x}"
        return Drawn(name, kind)

    def _choose(self, broker: Broker, moment: Moment) -> Kind | None:
        """Return another kind for each seed, so that a few runs have had them all."""
        fitting: Sequence[Kind] = [kind for kind in self._kinds if kind.fits(broker, moment)]
        return fitting[(self._seed - 1 + self._count) % len(fitting)] if fitting else None


def _positions(rng: random.Random, count_max: int, *, is_early: bool) -> Iterator[int]:
    """Draw the positions of events, from 1 on."""
    if not is_early and rng.random() < QUIET:
        return
    spread = rng.choice(EARLY_SPREADS if is_early else SPREADS)
    yield from islice(_steps(rng, spread), rng.randint(1, count_max))


def _endless_positions(rng: random.Random) -> Iterator[int]:
    return _steps(rng, rng.choice(ENDLESS_SPREADS))


def _steps(rng: random.Random, spread: int) -> Iterator[int]:
    """Yield positions that are so far apart on average, without end."""
    position = 0
    while True:
        position += 1 + (int(rng.expovariate(1 / spread)) if spread else 0)
        yield position
