"""The pairs of a step and a fault that a baseline offers, which planned runs have to cover."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from itertools import chain
from typing import NamedTuple

from tidings.trouble.cluster.moments import At
from tidings.trouble.kinds import Kind
from tidings.trouble.kinds.kind import KindRole
from tidings.trouble.planning.moment_classes import MomentClass, ObservedClass
from tidings.trouble.planning.seeds import Opportunity

STARTUP_CLASSES_MAX = 6
"""How many of the last steps before a process's first record get faults. These steps may be real
work, such as the query of an outbox relay. Earlier steps are usually migrations."""

_EFFECT = re.compile(r"\b(?:insert|update|delete|merge|replace|post|put|patch)\b", re.IGNORECASE)


class Pair(NamedTuple):
    """A class of moments, and a kind of trouble that fits it."""

    observed: ObservedClass
    variants: Sequence[Kind]
    """The variants of the kind, which are so alike that any variant stands for all."""

    @property
    def kind(self) -> Kind:
        """One variant of the pair's kind of trouble."""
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
    working.sort(key=_is_incidental)
    ranked: list[tuple[float, Pair]] = []
    turns: Counter[tuple[str, str]] = Counter()
    tried: set[tuple[str, Kind]] = set()
    for observed in (*working, *reversed(startup[-STARTUP_CLASSES_MAX:])):
        variants: dict[tuple[str, str], dict[Kind, None]] = {}
        for kind in chain(*(occurrence.kinds for occurrence in observed.occurrences)):
            if kind not in avoided and (observed.identity.subject, kind) not in tried:
                variants.setdefault((kind.name, kind.aspect), {})[kind] = None
        for key, kinds in variants.items():
            # Kinds take turns, so that a few runs try many of them.
            turns[key] += 1
            pair = Pair(observed, list(kinds))
            if pair.kind.is_tried_once:
                tried.add((observed.identity.subject, pair.kind))
            ranked.append((turns[key] / pair.kind.weight, pair))
    return [pair for _, pair in sorted(ranked, key=lambda entry: entry[0])]


def spread_over_steps(pairs: Sequence[Pair]) -> Iterator[Pair]:
    """Reorder pairs so that each kind of trouble goes to the step with the fewest faults so far.

    The order of the kinds is kept. A service may have more pairs than fit into its runs, and
    without this reordering its last steps would get no faults.
    """
    remaining: dict[tuple[str, str], list[Pair]] = defaultdict(list)
    for pair in pairs:
        remaining[pair.key[1:]].append(pair)
    counts: Counter[MomentClass] = Counter()

    def rank(pair: Pair) -> tuple[bool, bool, int]:
        step = pair.observed.identity
        return step.is_startup, not step.is_startup and _is_incidental(pair.observed), counts[step]

    for pair in pairs:
        candidates = remaining[pair.key[1:]]
        chosen = min(candidates, key=rank)
        candidates.remove(chosen)
        if chosen.kind.role is not KindRole.MINOR:
            counts[chosen.observed.identity] += 1
        yield chosen


def _is_incidental(observed: ObservedClass) -> bool:
    """Whether a step occurs once and has no known effect, such as a driver's own query."""
    return observed.occurrences[-1].last == 1 and not has_effect(observed)


def has_effect(observed: ObservedClass) -> bool:
    """Whether a step is a request that is known to change a dependency."""
    return bool(_EFFECT.search(observed.identity.shape))
