"""Chooses the seeds to run, based on what the application did in the baseline run.

A seed's events are a pure function of the application's requests, so they can be predicted from
the baseline. Seeds without events are skipped, and those with untried kinds are preferred. Each
chosen seed can still be replayed on its own.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from math import sqrt
from typing import NamedTuple

from tidings.trouble.cluster.moments import NO_REQUEST, At, Moment
from tidings.trouble.kinds import KINDS, Kind
from tidings.trouble.kinds.kind import KindRole
from tidings.trouble.planning.schedule import DrawnEvent, Schedule

CANDIDATES = 16
"""The number of candidate seeds, each with at least one event, compared for each run."""

EMPTY_SEEDS_MAX = 2000
"""The search ends after this many consecutive seeds without events."""

SUBJECTS_MAX = 64
MOMENTS_PER_SUBJECT_MAX = 16
"""Limits on a profile's size. Beyond them, a subject's last moment covers all later positions."""

_REQUESTS_PER_RECORD = 6
_NEVER_MASKING = (At.IDLE, At.LAST_INPUT, At.ARRIVAL)


class Opportunity(NamedTuple):
    """A moment of the baseline run, and the kinds of trouble that could have happened at it."""

    moment: Moment
    kinds: frozenset[Kind]
    is_avoided: bool = False
    """Whether seeds with an event here must not be chosen. That is for trouble that is drawn
    before the application starts, when only the baseline can tell that it is unsuitable."""


class Profile:
    """Collects the opportunities of a baseline run."""

    def __init__(self) -> None:
        self._subjects: dict[tuple[At, str], list[Opportunity]] = {}

    def add(self, moment: Moment, fits: Callable[[Kind], bool]) -> None:
        """Add a moment."""
        key = moment.at, moment.subject
        if key not in self._subjects and len(self._subjects) >= SUBJECTS_MAX:
            return
        opportunities = self._subjects.setdefault(key, [])
        if len(opportunities) < MOMENTS_PER_SUBJECT_MAX:
            kinds = frozenset(kind for kind in KINDS if kind.at is moment.at and fits(kind))
            opportunities.append(Opportunity(moment._replace(request=NO_REQUEST), kinds))
        else:
            latest = opportunities[-1]
            opportunities[-1] = latest._replace(moment=latest.moment._replace(last=moment.last))

    @property
    def opportunities(self) -> list[Opportunity]:
        """All opportunities, by subject."""
        return [entry for entries in self._subjects.values() for entry in entries]


def avoid(opportunities: Sequence[Opportunity], kind: type[Kind]) -> list[Opportunity]:
    """Return a copy of the opportunities with `kind` marked as avoided."""
    return [
        entry._replace(is_avoided=True) if kind in map(type, entry.kinds) else entry
        for entry in opportunities
    ]


def choose_seeds(opportunities: Sequence[Opportunity], count: int) -> list[int]:
    """Return `count` ascending seeds that cause trouble; none if no kind of trouble can happen."""
    if not any(entry.kinds and not entry.is_avoided for entry in opportunities):
        return []
    candidates = _predictions(opportunities)
    tried: Counter[object] = Counter()
    seeds: list[int] = []
    while len(seeds) < count:
        # Everything is untried at first, so the first candidate is as good as any.
        choices = dict(islice(candidates, CANDIDATES if seeds else 1))
        if not choices:
            break
        seed = max(choices, key=lambda seed: _novelty(choices[seed], tried))
        seeds.append(seed)
        tried.update(_features(choices[seed]).keys())
    return seeds


def _predictions(opportunities: Sequence[Opportunity]) -> Iterator[tuple[int, list[DrawnEvent]]]:
    """Yield each usable seed with its predicted events. Skip seeds that hit an avoided moment."""
    # Kinds and moments are drawn independently, so those that cannot happen need no prediction.
    possible = [kind for kind in KINDS if any(kind in entry.kinds for entry in opportunities)]
    moments = {kind.at for kind in possible}
    opportunities = [entry for entry in opportunities if entry.moment.at in moments]
    seed = last_with_events = 0
    while seed - last_with_events < EMPTY_SEEDS_MAX:
        seed += 1
        schedule = Schedule(seed, possible)
        events: list[DrawnEvent] = []
        for moment, kinds, is_avoided in opportunities:
            event = schedule.draw(moment, kinds.__contains__)
            if event is not None and is_avoided:
                events.clear()
                break
            if event is not None:
                events.append(event)
        if events and not _hides_losses(events):
            last_with_events = seed
            yield seed, events


def _hides_losses(events: Sequence[DrawnEvent]) -> bool:
    """Whether the input repeats records, so that a copy could hide the loss of the original."""
    has_copies = any(kind.role is KindRole.ALONE and not kind.combines for _, kind, _ in events)
    return has_copies and any(
        kind.role in (KindRole.REPEATS, KindRole.MAY_LOSE) for _, kind, _ in events
    )


def _features(events: Sequence[DrawnEvent]) -> dict[object, float]:
    """Return a run's weighted features: its kinds, variants, positions and input layout."""
    features: dict[object, float] = {}
    for _, kind, position in events:
        features |= {kind.name: 1.0, kind: 0.3, (kind.at, position.bit_length()): 0.3}
        if kind.at is At.DEPENDENCY:
            # A record takes a few requests, and a bug may lie between any two of them.
            features[kind.name, position % _REQUESTS_PER_RECORD] = 0.5
    # Bugs in reading often need a certain input together with small fetches.
    layout = frozenset(kind for _, kind, _ in events if kind.at in (At.INPUT, At.FIRST_FETCH))
    return {**features, layout: 0.25 * len(layout)}


def _novelty(events: Sequence[DrawnEvent], tried: Counter[object]) -> float:
    weights = _features(events)
    total = sum(weight / (1 + tried[feature]) ** 2 for feature, weight in weights.items())
    # Events can mask each other: a rebalance redelivers a record that was about to be lost.
    # Events after the application's work mask nothing.
    masking_count = sum(event.kind.at not in _NEVER_MASKING for event in events)
    return total / sqrt(max(1, masking_count))
