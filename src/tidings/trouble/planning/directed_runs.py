"""Plans the runs whose faults need a particular state of the application.

A round of `targeting` combines faults freely, so it would reach these states only by luck:

- **A zombie.** An instance stands still after a request for its first record, while another
  instance does that record's work. Nothing else happens: after a redelivery the request would be
  for a finished record, and a restart would end the pause early.
- **A rebalance amid records.** The application loses partitions and gets them back. Then it gets a
  backlog, and a rebalance that moves nothing happens while it holds those records. One run has
  that rebalance at a write or a commit, and another run at a fetch. They cannot share a run,
  because a client discards the records of the delayed fetch unless the application polls at once.
- **A failed commit.** The application keeps its partitions, but sees a commit fail while it holds
  further records. Nothing else happens, because a redelivery would hide a loss.
- **A mixed batch.** The application is killed before it commits its first record. After its
  restart, it gets that record again, in one poll with new records.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from tidings.trouble.cluster.moments import At
from tidings.trouble.kinds import Kind
from tidings.trouble.kinds.dependencies import PausedAtRequest
from tidings.trouble.kinds.inputs import LateBacklog, MorePartitions
from tidings.trouble.kinds.rebalances import (
    EmptyRebalanceAmidRecords,
    EmptyRebalanceAtCommit,
    SecondMemberJoinsIdleGroup,
)
from tidings.trouble.kinds.restarts import KilledApplication
from tidings.trouble.planning.moment_classes import target_name
from tidings.trouble.planning.pairs import Pair

BACKLOG_POSITION_MIN = MorePartitions.extra_count + 3
"""The second position after the records that precede a `LateBacklog`."""

ZOMBIE_RUNS_MAX = 3
"""How many of the most frequent steps get a run with a zombie. Other steps share their runs."""


class DirectedRun(NamedTuple):
    """A run whose targets are fixed."""

    targets: frozenset[str]
    pairs: Sequence[Pair]
    """The pairs that no other run has to cover."""


def directed_runs(pairs: Sequence[Pair]) -> Iterator[DirectedRun]:
    """Yield the runs that are possible with the pairs of a baseline."""
    pauses = [p for p in of_type(pairs, PausedAtRequest) if not p.observed.identity.is_startup]
    pauses.sort(key=lambda pair: -pair.observed.occurrences[-1].last)
    for pause in pauses[:ZOMBIE_RUNS_MAX]:
        yield DirectedRun(frozenset([first_target(pause)]), [pause])
    backlog = of_type(pairs, LateBacklog)
    rebalances = of_type(pairs, EmptyRebalanceAmidRecords)
    commits = of_type(pairs, EmptyRebalanceAtCommit)
    writes = [pair for pair in rebalances if pair.kind.at is At.PRODUCE]
    fetches = [pair for pair in rebalances if pair.kind.at is At.FETCH]
    revocation = of_type(pairs, MorePartitions, SecondMemberJoinsIdleGroup) if backlog else []
    for steps in filter(None, (writes or commits, fetches)):
        targets = (*map(first_target, (*backlog, *revocation)), *map(backlog_target, steps))
        yield DirectedRun(frozenset(targets), [*backlog, *steps])
    if commits:
        yield DirectedRun(frozenset(map(first_target, commits)), commits)
    kills = [
        pair
        for pair in pairs
        if (pair.kind.name, pair.kind.at, pair.kind.aspect)
        == (KilledApplication.name, At.COMMIT, "before")
    ]
    if backlog and kills:
        # In a chain of consumers, the first one that commits is the one that reads the input.
        yield DirectedRun(frozenset(map(first_target, (*backlog, kills[0]))), backlog)


def of_type(pairs: Sequence[Pair], *kinds: type[Kind]) -> list[Pair]:
    """Return the pairs whose kind is exactly one of `kinds`."""
    return [pair for pair in pairs if type(pair.kind) in kinds]


def first_target(pair: Pair, variant: Kind | None = None) -> str:
    """Return the target at the first moment of a pair's step."""
    return target_name(pair.observed.identity, variant or pair.kind, 1)


def backlog_target(pair: Pair, variant: Kind | None = None) -> str:
    """Return a target early in a `LateBacklog`, when most of its records are still unprocessed."""
    last = pair.observed.occurrences[-1].last
    position = min(last, max(BACKLOG_POSITION_MIN, last // 4))
    return target_name(pair.observed.identity, variant or pair.kind, position)
