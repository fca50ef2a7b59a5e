"""Plans runs that try each fault at each step of the application's work.

Random seeds suit runs of a second. A service on the JVM takes ten, so its few runs must not be
spent on its start, or on the same fault twice. The baseline shows the `moment_classes`, and each
class with each kind that fits it is a *pair*. One *round* of runs covers every pair once, the most
promising first. Further runs alternate between new rounds, at other positions, and random seeds,
which combine events freely.

Events can hide each other: a restart delivers a record again that was about to be lost. So pairs
that the application has to handle get a run of their own if there are enough runs. Otherwise those
that repeat records come early in a run, and those that may lose records come late. Input with
copies of records is never combined with a fault.

Error handling has steps that no baseline shows, such as the write to a dead-letter topic. Those
that can be foreseen get a second fault in every other run in which a dependency fails.
"""

import random
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import chain, count, cycle, filterfalse, islice
from math import ceil
from typing import NamedTuple

from tidings.testing.trouble.injection.moments import At
from tidings.testing.trouble.injection.plan import Plan
from tidings.testing.trouble.kinds import Kind
from tidings.testing.trouble.kinds.dependencies import CutDependency, DependencyOutage
from tidings.testing.trouble.kinds.kind import KindRole
from tidings.testing.trouble.runs.moment_classes import (
    MomentClass,
    ObservedClass,
    Occurrence,
    target_name,
)
from tidings.testing.trouble.runs.seeds import Opportunity, choose_seeds

MAJOR_EVENTS_MAX = 3
"""The most events in a run that the application has to handle itself."""

MINOR_EVENTS_MAX = 3
"""The most events in a run that its client library usually handles, not counting layouts."""

LAYOUT_CHANCE = 0.25
"""The probability with which a run gets a layout of its input besides its own pairs."""

STARTUP_CLASSES_MAX = 6
"""How many of the last classes before a process's first record are tried. They may be the first
steps of its work, such as the query of an outbox relay. Earlier ones are migrations."""

_LAYOUT_MOMENTS = (At.INPUT, At.LAST_INPUT, At.ARRIVAL, At.FIRST_FETCH)


class Pair(NamedTuple):
    """A class of moments, and a kind of trouble that fits it."""

    observed: ObservedClass
    variants: Sequence[Kind]
    """The variants of the kind that are so alike that one stands for all."""

    @property
    def kind(self) -> Kind:
        """One of the variants."""
        return self.variants[0]

    @property
    def key(self) -> tuple[MomentClass, str, str]:
        """Identifies the pair, as `TroubleEvent.pair` does."""
        return self.observed.identity, self.kind.name, self.kind.aspect


def pairs_of(classes: Sequence[ObservedClass], opportunities: Sequence[Opportunity]) -> list[Pair]:
    """Return the pairs of a baseline run, the most promising first."""
    avoided = {kind for entry in opportunities if entry.is_avoided for kind in entry.kinds}
    classes = [observed for observed in classes if not observed.is_foreseen]
    # Logins and the preparation of statements have no shape.
    classes = [c for c in classes if c.identity.shape or c.identity.at is not At.DEPENDENCY]
    startup = [observed for observed in classes if observed.identity.is_startup]
    working = [observed for observed in classes if not observed.identity.is_startup]
    # A step that is taken for many records comes before one that is taken once.
    working.sort(key=lambda observed: observed.occurrences[-1].last == 1)
    ranked: list[tuple[float, Pair]] = []
    turns: Counter[tuple[str, str]] = Counter()
    for observed in (*working, *reversed(startup[-STARTUP_CLASSES_MAX:])):
        variants: dict[tuple[str, str], dict[Kind, None]] = {}
        for kind in chain(*(occurrence.kinds for occurrence in observed.occurrences)):
            if kind not in avoided:
                variants.setdefault((kind.name, kind.aspect), {})[kind] = None
        for key, kinds in variants.items():
            # Kinds take turns, so that a few runs try many of them.
            turns[key] += 1
            pair = Pair(observed, list(kinds))
            ranked.append((turns[key] / pair.kind.weight, pair))
    return [pair for _, pair in sorted(ranked, key=lambda entry: entry[0])]


def plan_runs(
    classes: Sequence[ObservedClass], opportunities: Sequence[Opportunity], run_count: int
) -> list[Plan]:
    """Return the plans for `run_count` runs after a baseline; none if no trouble can happen."""
    pairs = pairs_of(classes, opportunities)
    second_faults = _second_faults(classes)
    rounds = (_round(pairs, run_count, random.Random(n), second_faults) for n in count())
    targeted = next(rounds) if pairs and run_count else []
    later = chain.from_iterable(rounds)
    left = run_count - len(targeted)
    seeds = choose_seeds(opportunities, left - left // 2 if pairs else left)
    repeats = list(islice(later, left - len(seeds))) if pairs else []
    # A targeted plan draws nothing from its seed, which only has to be unique.
    numbers = filterfalse(frozenset(seeds).__contains__, count(1))
    plans = [Plan(next(numbers), names) for names in targeted]
    while seeds or repeats:
        plans += [Plan(seeds.pop(0))] if seeds else []
        plans += [Plan(next(numbers), repeats.pop(0))] if repeats else []
    return plans


def _round(
    pairs: Sequence[Pair], runs_max: int, rng: random.Random, second_faults: Iterator[list[str]]
) -> list[frozenset[str]]:
    """Return the targets of each run of a round."""
    major = [pair for pair in pairs if pair.kind.role is not KindRole.MINOR]
    minor = [pair for pair in pairs if pair.kind.role is KindRole.MINOR]
    has_lone_run = any(pair.kind.role is KindRole.ALONE for pair in major)
    run_count = min(runs_max, max(len(major), has_lone_run + ceil(len(minor) / MINOR_EVENTS_MAX)))
    runs: list[list[Pair]] = [[] for _ in range(run_count)]
    for pair in (*major, *minor):
        costs = [(cost, i) for i, run in enumerate(runs) if (cost := _cost(run, pair)) is not None]
        if costs:
            runs[min(costs)[1]].append(pair)
    layouts = [pair for pair in pairs if pair.kind.at in _LAYOUT_MOMENTS and pair.kind.combines]
    for run in runs:
        run += [pair for pair in layouts if pair not in run and rng.random() < LAYOUT_CHANCE]
    return [
        frozenset(chain(_targets(run, rng), next(second_faults) if _fails_request(run) else ()))
        for run in runs
        if run
    ]


def _second_faults(classes: Sequence[ObservedClass]) -> Iterator[list[str]]:
    """Yield forever: one kind's targets at all foreseen steps, no targets, the next kind's, …."""
    foreseen = [observed for observed in classes if observed.is_foreseen]
    turns: list[list[str]] = []
    for kind in foreseen[0].occurrences[0].kinds if foreseen else ():
        turns += [[target_name(observed.identity, kind, 1) for observed in foreseen], []]
    return cycle(turns or [[]])


def _fails_request(run: Sequence[Pair]) -> bool:
    return any(isinstance(pair.kind, CutDependency | DependencyOutage) for pair in run)


def _cost(run: Sequence[Pair], pair: Pair) -> int | None:
    """Return how crowded a run would be for a pair; None if the pair must not join it."""
    role, roles = pair.kind.role, Counter(other.kind.role for other in run)
    rivals = sum(other.observed.identity == pair.observed.identity for other in run)
    if rivals >= len(pair.observed.occurrences):
        return None  # A moment has at most one event.
    if role is KindRole.MINOR:
        if pair.kind.at in _LAYOUT_MOMENTS:
            return len(run)
        has_room = roles[role] < MINOR_EVENTS_MAX and KindRole.ALONE not in roles
        return len(run) + rivals if has_room else None
    if KindRole.ALONE in (role, *roles):
        # Layouts that cannot hide a loss from each other may share one run.
        return 0 if roles.keys() <= {role} else None
    return len(run) + roles[role] + rivals if len(run) < MAJOR_EVENTS_MAX else None


def _targets(run: Sequence[Pair], rng: random.Random) -> Iterator[str]:
    """Choose a variant and a position for each pair of a run."""
    is_mixed = {KindRole.REPEATS, KindRole.MAY_LOSE} <= {pair.kind.role for pair in run}
    used: set[tuple[MomentClass, int]] = set()
    for pair in run:
        kind, identity = rng.choice(pair.variants), pair.observed.identity
        fitting = [entry for entry in pair.observed.occurrences if kind in entry.kinds]
        if is_mixed:
            fitting = _part(fitting, kind.role)
        unused = [entry for entry in fitting if (identity, entry.first) not in used]
        occurrence = rng.choice(unused or fitting)
        used.add((identity, occurrence.first))
        yield target_name(identity, kind, rng.randint(occurrence.first, occurrence.last))


def _part(occurrences: list[Occurrence], role: KindRole) -> list[Occurrence]:
    """Return the first or the last third. Repeated records shift later positions by a third."""
    size = max(1, len(occurrences) // 3)
    return {KindRole.REPEATS: occurrences[:size], KindRole.MAY_LOSE: occurrences[-size:]}.get(
        role, occurrences
    )
