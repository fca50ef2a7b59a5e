"""Plans runs that try each fault at each step of the application's work.

Random seeds suit runs of a second. A service on the JVM takes ten seconds, so its few runs must not
be spent on its start, or on the same fault twice. The baseline shows the `moment_classes`, and each
class with each kind that fits it is one of the `pairs`. One *round* of runs covers every pair once,
the most promising first. A few `directed_runs` have fixed targets. Further runs take turns:
*sequences* of two faults in a fixed order, random seeds, which combine events freely, and new
rounds at other positions.

Events can hide each other: a restart delivers a record again that was about to be lost. So pairs
that the application has to handle get a run of their own if there are enough runs. Otherwise the
faults that repeat records come early in a run, and the faults that may lose records come late.
Input with copies of records is never combined with a fault.

The input of these runs resembles production more than the baseline's input does: most runs have
several partitions, and about half of the runs split redeliveries. A few failed requests always come
early, while the application still holds unprocessed records of other partitions.

Error handling has steps that no baseline shows, such as the write to a dead-letter topic. The steps
that can be foreseen get a second fault in every other run in which a dependency fails.
"""

import random
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import chain, count, cycle, filterfalse, islice, product
from math import ceil
from typing import NamedTuple

from tidings.trouble.cluster.moments import LAYOUT_MOMENTS, At
from tidings.trouble.kinds import Kind
from tidings.trouble.kinds.dependencies import FailedRequest, HungDependency
from tidings.trouble.kinds.fetch import SmallBatches, SplitRedelivery
from tidings.trouble.kinds.inputs import (
    CompactedInput,
    EmptyBatches,
    LateBacklog,
    LateInput,
    MorePartitions,
    ReturningPartition,
    SingleRecords,
)
from tidings.trouble.kinds.kind import KindRole
from tidings.trouble.kinds.produce import FailedDelivery
from tidings.trouble.kinds.rebalances import (
    EmptyRebalance,
    SecondMemberJoins,
    SecondMemberJoinsIdleGroup,
)
from tidings.trouble.kinds.restarts import PausedInstance
from tidings.trouble.planning.directed_runs import (
    backlog_target,
    directed_runs,
    first_target,
    of_type,
)
from tidings.trouble.planning.moment_classes import (
    POSITION_MAX,
    MomentClass,
    ObservedClass,
    Occurrence,
    target_name,
)
from tidings.trouble.planning.pairs import Pair, pairs_of, spread_over_steps
from tidings.trouble.planning.plan import Plan
from tidings.trouble.planning.seeds import Opportunity, choose_seeds

MAJOR_EVENTS_MAX = 3
"""The most events in a run that the application has to handle itself."""

MINOR_EVENTS_MAX = 3
"""The most events in a run that its client library usually handles, not counting layouts."""

LAYOUT_CHANCE = 0.25
"""The probability with which a run gets a layout of its input besides its own pairs."""

RUNS_PER_EARLY_FAILURE = 6
"""One in this many runs has an early failed request, and nothing that would repeat its records."""

RUNS_PER_SEQUENCE = 6
"""One in this many runs is kept for a sequence, if the others are enough for a round."""

RUNS_PER_BASELINE_LAYOUT = 4
"""One in this many runs of a round may keep the input's original partition count."""

DIRECTED_RUNS_FROM = 10
"""The fewest runs, besides the baseline, with which a search includes `directed_runs`."""

REACHED_SHARE = 0.9
"""The share of a step's moments that a run still has after a fault has failed a few requests."""

_FAULT_ROLES = (KindRole.REPEATS, KindRole.MAY_LOSE)

_SHAPE_POLLS = (At.ARRIVAL, At.BACKLOG, At.FIRST_FETCH, At.FETCH)
_REBALANCE_LATER = (At.IDLE, At.RECOVERED)

_FIRST, _MIDDLE, _LAST = range(3)
"""The thirds of a class's moments."""

Targets = frozenset[str]


class _EarlyFailure(NamedTuple):
    third: int
    has_small_fetches: bool = False
    """Small fetches interleave the partitions, so even small polls span several partitions."""


_EARLY_FAILURES = (
    _EarlyFailure(_FIRST),
    _EarlyFailure(_MIDDLE),
    _EarlyFailure(_FIRST, has_small_fetches=True),
)


@dataclass(slots=True)
class _Draft:
    """A run whose variants and positions have yet to be chosen."""

    pairs: list[Pair] = field(default_factory=list)
    early_failure: _EarlyFailure | None = None
    """Set if the run's first pair is a failed request that has to come early."""
    may_end_early: bool = False
    """Whether one fault may shorten the run, so that a later fault would never happen."""

    def has(self, kind: type) -> bool:
        return any(isinstance(pair.kind, kind) for pair in self.pairs)

    def add(self, pairs: Iterable[Pair]) -> None:
        """Add input layouts to the run, except a layout whose moment is already in use."""
        for pair in pairs:
            if all(other.observed.identity != pair.observed.identity for other in self.pairs):
                self.pairs.append(pair)


def plan_runs(
    classes: Sequence[ObservedClass],
    opportunities: Sequence[Opportunity],
    run_count: int,
    *,
    has_request_file: bool = False,
) -> list[Plan]:
    """Return the plans for `run_count` runs after a baseline; none if no trouble can happen.

    With `has_request_file`, the plans allow for HTTP requests that fail and are not sent again.
    """
    pairs = pairs_of(classes, opportunities)
    if not pairs or not run_count:
        return [Plan(seed) for seed in choose_seeds(opportunities, run_count)]
    sequences = list(islice(_sequences(pairs, random.Random(0)), run_count))
    directed = list(directed_runs(pairs)) if run_count >= DIRECTED_RUNS_FROM else []
    pairs = [pair for pair in pairs if not any(pair in run.pairs for run in directed)] or pairs
    run_count -= len(directed)
    round_size = run_count - min(len(sequences), run_count // RUNS_PER_SEQUENCE)
    if not _all_fit(pairs, round_size):
        round_size = run_count
    if not _all_fit(pairs, round_size):
        pairs = list(spread_over_steps(pairs))
    second_faults = _second_faults(classes)
    rounds = (
        _round(
            pairs, round_size, random.Random(n), second_faults, has_request_file=has_request_file
        )
        for n in count()
    )
    planned: list[Targets | int] = [*next(rounds), *sequences[: run_count - round_size]]
    left = run_count - len(planned)
    seeds = choose_seeds(opportunities, ceil(left / 2))
    sources: list[Iterator[Targets | int]] = [
        iter(seeds),
        chain.from_iterable(rounds),
        iter(sequences[run_count - round_size :]),
    ]
    planned += islice(filter(None, (next(source, None) for source in cycle(sources))), left)
    planned[round_size // 4 : round_size // 4] = [run.targets for run in directed]
    # A run with a hung connection mostly waits, so start it while other runs can overlap it.
    hangs, middle = _all_targets(of_type(pairs, HungDependency)), len(planned) // 2
    planned[middle:] = sorted(
        planned[middle:], key=lambda entry: isinstance(entry, int) or entry.isdisjoint(hangs)
    )
    # A targeted plan draws nothing from its seed, which only has to be unique.
    numbers = filterfalse(frozenset(seeds).__contains__, count(1))
    return [
        Plan(entry) if isinstance(entry, int) else Plan(next(numbers), entry) for entry in planned
    ]


def _all_targets(pairs: Sequence[Pair]) -> Targets:
    return frozenset(
        target_name(pair.observed.identity, pair.kind, position)
        for pair in pairs
        for position in range(1, POSITION_MAX + 1)
    )


def _all_fit(pairs: Sequence[Pair], run_count: int) -> bool:
    return sum(len(draft.pairs) for draft in _distribute(pairs, run_count)) == len(pairs)


# Rounds -----------------------------------------------------------------------------------------


def _round(
    pairs: Sequence[Pair],
    runs_max: int,
    rng: random.Random,
    second_faults: Iterator[list[str]],
    *,
    has_request_file: bool,
) -> list[Targets]:
    """Return the targets of each run of a round."""
    drafts = _distribute(pairs, runs_max)
    layouts = [pair for pair in pairs if pair.kind.at in LAYOUT_MOMENTS and pair.kind.combines]
    for number, draft in enumerate(drafts, 1):
        if draft.has(EmptyRebalance):
            draft.add(of_type(pairs, MorePartitions, LateInput))
        if draft.early_failure is not None and draft.early_failure.has_small_fetches:
            draft.add(of_type(pairs, SingleRecords, SmallBatches))
        if draft.pairs[0].kind.role is KindRole.ALONE:
            # A consumer gets stuck at a gap only if a fetch ends there.
            draft.add(of_type(pairs, SmallBatches, CompactedInput, EmptyBatches))
        fault_count = sum(pair.kind.role in _FAULT_ROLES for pair in draft.pairs)
        draft.may_end_early = has_request_file and fault_count > 1
        if fault_count:
            if number % RUNS_PER_BASELINE_LAYOUT or draft.early_failure is not None:
                draft.add(of_type(pairs, MorePartitions))
            if number % 2 == 0 or any(map(_prevents_commit, draft.pairs)):
                draft.add(of_type(pairs, SingleRecords, SplitRedelivery))
        if draft.early_failure is None:  # Otherwise paced input could leave nothing to lose.
            draft.add([pair for pair in layouts if rng.random() < LAYOUT_CHANCE])
    plain = [draft for draft in drafts if not draft.has(MorePartitions)]
    for draft in (plain or list(filter(_suits_one_partition, drafts)))[-1:]:
        # If there is only one partition, this leaves the application without any for a while.
        draft.pairs = [pair for pair in draft.pairs if not isinstance(pair.kind, MorePartitions)]
        draft.add(of_type(pairs, SecondMemberJoinsIdleGroup, LateInput))
    return [
        frozenset(
            (*_targets(draft, rng), *(next(second_faults) if draft.has(FailedRequest) else ()))
        )
        for draft in drafts
    ]


def _distribute(pairs: Sequence[Pair], runs_max: int) -> list[_Draft]:
    """Distribute the pairs over at most `runs_max` runs. Pairs that do not fit are left out."""
    major = [pair for pair in pairs if pair.kind.role is not KindRole.MINOR]
    minor = [pair for pair in pairs if pair.kind.role is KindRole.MINOR]
    lone = [pair for pair in major if pair.kind.role is KindRole.ALONE]
    rivals = Counter(pair.observed.identity for pair in pairs)
    needed_counts = (
        len(major),
        (1 if lone else 0) + ceil(len(minor) / MINOR_EVENTS_MAX),
        *(ceil(rivals[pair.observed.identity] / len(pair.observed.occurrences)) for pair in pairs),
    )
    run_count = min(runs_max, max(needed_counts))
    drafts = [_Draft() for _ in range(run_count)]
    if lone and run_count > len(lone) + 1:  # Otherwise other faults could take all runs first.
        major = [pair for pair in major if pair.kind.role is not KindRole.ALONE]
        drafts[-1].pairs += lone
    early_failures = islice(cycle(_EARLY_FAILURES), runs_max // RUNS_PER_EARLY_FAILURE)
    for pair in (*major, *minor):
        costs = [
            (cost, i) for i, run in enumerate(drafts) if (cost := _cost(run, pair)) is not None
        ]
        if costs:
            draft = drafts[min(costs)[1]]
            if not draft.pairs and _fails_at_once(pair):
                draft.early_failure = next(early_failures, None)
            draft.pairs.append(pair)
    return [draft for draft in drafts if draft.pairs]


def _suits_one_partition(draft: _Draft) -> bool:
    needs_more = draft.early_failure or draft.has(EmptyRebalance) or draft.has(ReturningPartition)
    return not needs_more and draft.pairs[0].kind.role is not KindRole.ALONE


def _prevents_commit(pair: Pair) -> bool:
    return pair.kind.role is KindRole.REPEATS and pair.kind.at is At.COMMIT


def _fails_at_once(pair: Pair) -> bool:
    is_failure = isinstance(pair.kind, FailedRequest | FailedDelivery)
    return is_failure and not isinstance(pair.kind, HungDependency)


def _second_faults(classes: Sequence[ObservedClass]) -> Iterator[list[str]]:
    """Yield, for one run after another, the faults at writes that only a first fault causes.

    Each kind of fault gets a turn, and every other run gets no such fault.
    """
    foreseen = [observed for observed in classes if observed.is_foreseen]
    turns: list[list[str]] = []
    for kind in foreseen[0].occurrences[0].kinds if foreseen else ():
        turns += [[target_name(observed.identity, kind, 1) for observed in foreseen], []]
    return cycle(turns or [[]])


def _cost(draft: _Draft, pair: Pair) -> int | None:
    """Return the cost of adding a pair to a run; None if the pair must not join that run.

    The cost grows with the number of events that the run already has.
    """
    run = draft.pairs
    role, roles = pair.kind.role, Counter(other.kind.role for other in run)
    rivals = sum(other.observed.identity == pair.observed.identity for other in run)
    if rivals >= len(pair.observed.occurrences):
        return None  # A moment has at most one event.
    if role is KindRole.MINOR:
        if draft.early_failure is not None and pair.kind.at in (*_SHAPE_POLLS, *_REBALANCE_LATER):
            return None  # It would change what a poll holds, or deliver dropped records again.
        if pair.kind.at is At.FIRST_FETCH and any(map(_prevents_commit, run)):
            return 0 if isinstance(pair.kind, SplitRedelivery) else len(run) + MAJOR_EVENTS_MAX
        if pair.kind.at in LAYOUT_MOMENTS:
            return len(run)
        if isinstance(pair.kind, EmptyRebalance) and draft.has(SecondMemberJoins):
            return 0  # It matters most after a rebalance that has revoked something.
        has_room = roles[role] < MINOR_EVENTS_MAX and KindRole.ALONE not in roles
        return len(run) + rivals if has_room else None
    if KindRole.ALONE in (role, *roles):
        # Layouts that cannot hide a loss from each other may share one run.
        return 0 if roles.keys() <= {role} else None
    joined = _Draft([*run, pair])
    if joined.has(FailedDelivery) and joined.has(FailedRequest):
        return None  # An exit after one of them would repeat the records that the other has lost.
    pause_count = sum(other.kind.name == PausedInstance.name for other in joined.pairs)
    if pause_count > 1:
        return None  # No instance is paused while another one is.
    if pause_count and (joined.has(FailedRequest) or joined.has(FailedDelivery)):
        return None  # The failure could reject the write of the zombie.
    if len(run) >= MAJOR_EVENTS_MAX or (
        role is KindRole.REPEATS and draft.early_failure is not None
    ):
        return None
    return len(run) + roles[role] + rivals


def _targets(draft: _Draft, rng: random.Random) -> Iterator[str]:
    """Choose a variant and a position for each pair of a run."""
    is_mixed = set(_FAULT_ROLES) <= {pair.kind.role for pair in draft.pairs}
    used: set[tuple[MomentClass, int]] = set()
    for pair in draft.pairs:
        kind, identity = rng.choice(pair.variants), pair.observed.identity
        third = None
        if pair is draft.pairs[0] and draft.early_failure is not None:
            third = draft.early_failure.third
        elif kind.needs_backlog:
            third = _FIRST
        elif kind.role in _FAULT_ROLES and (is_mixed or draft.early_failure is not None):
            # Repeated records shift later positions by a third.
            third = _FIRST if kind.role is KindRole.REPEATS else _LAST
        fitting = _fitting(pair, kind)
        if draft.may_end_early:
            fitting = fitting[: ceil(len(fitting) * REACHED_SHARE)]
        fitting = _third(fitting, third)
        unused = [entry for entry in fitting if (identity, entry.first) not in used]
        occurrence = rng.choice(unused or fitting)
        used.add((identity, occurrence.first))
        yield target_name(identity, kind, rng.randint(occurrence.first, occurrence.last))


def _fitting(pair: Pair, kind: Kind) -> list[Occurrence]:
    return [entry for entry in pair.observed.occurrences if kind in entry.kinds]


def _third(occurrences: list[Occurrence], third: int | None) -> list[Occurrence]:
    if third is None:
        return occurrences
    size = max(1, len(occurrences) // 3)
    return occurrences[third * (len(occurrences) - size) // 2 :][:size]


# Sequences --------------------------------------------------------------------------------------


def _sequences(pairs: Sequence[Pair], rng: random.Random) -> Iterator[Targets]:
    """Yield runs with an early fault, and a second fault after the application has recovered.

    If both faults hit requests, the first one hits the first record, and the second one hits the
    `LateBacklog` that follows the recovery. Otherwise the second fault hits the last records, which
    `LateInput` holds back until then, or the pause before those records. Runs in which partitions
    leave and return come first, because they leave the most state behind.
    """
    faults = [pair for pair in pairs if pair.kind.role in _FAULT_ROLES]
    faults = [pair for pair in faults if not pair.observed.identity.is_startup]
    rebalances = of_type(pairs, EmptyRebalance)
    moves = [*of_type(pairs, ReturningPartition), *of_type(pairs, SecondMemberJoins)[:1]]
    seconds = [pair for pair in faults if pair.kind.at not in LAYOUT_MOMENTS] + rebalances
    others = list(product(_one_of_each_kind(faults, rng), _one_of_each_kind(seconds, rng)))
    rng.shuffle(others)
    layouts = of_type(pairs, MorePartitions, LateInput)
    backlog = of_type(pairs, LateBacklog)
    for first, second in (*product(moves, rebalances), *others):
        early, late = rng.choice(first.variants), rng.choice(second.variants)
        start = rng.choice(_third(_fitting(first, early), _FIRST)).first
        end = _fitting(second, late)[-1].last
        if first.observed.identity == second.observed.identity and start >= end:
            continue
        if backlog and first.kind.at not in LAYOUT_MOMENTS and second.kind.at is not At.RECOVERED:
            targets = first_target(first, early), backlog_target(second, late)
            yield frozenset(
                (*targets, *map(first_target, (*backlog, *of_type(pairs, MorePartitions))))
            )
        else:
            yield frozenset(
                (
                    target_name(first.observed.identity, early, start),
                    target_name(second.observed.identity, late, end),
                    *_targets(_Draft(layouts), rng),
                )
            )


def _one_of_each_kind(pairs: Sequence[Pair], rng: random.Random) -> list[Pair]:
    by_kind: dict[type[Kind], list[Pair]] = {}
    for pair in pairs:
        by_kind.setdefault(type(pair.kind), []).append(pair)
    return [rng.choice(choices) for choices in by_kind.values()]
