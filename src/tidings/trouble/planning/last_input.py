"""Plans the runs whose only fault hits the work for the last input.

A service may finish interrupted work only when its next input arrives, as when each request sends
the whole outbox. Every fault is then repaired, except a fault at the last input.

These runs target the last occurrence of a step, so inputs without effects may follow it. They have
no other trouble, because a repeated record or a failed request would move that occurrence. They are
additional runs, since a search has none to spare.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import islice

from tidings.trouble.cluster.moments import At
from tidings.trouble.kinds.dependencies import (
    FailedRequest,
    KilledAtRequest,
    KilledBeforeTransaction,
)
from tidings.trouble.kinds.produce import FailedDelivery, Outage
from tidings.trouble.kinds.restarts import KilledApplication
from tidings.trouble.planning.moment_classes import target_name
from tidings.trouble.planning.pairs import Pair, has_effect
from tidings.trouble.planning.plan import Plan

RUNS_PER_LAST_INPUT = 4
LAST_INPUT_RUNS_MAX = 3
"""A search gets one such run for every few runs, including its baseline, up to a limit."""


def last_input_plans(pairs: Sequence[Pair], planned: Sequence[Plan]) -> list[Plan]:
    """Return the plans to run besides the `planned` ones, with seeds that those do not have."""
    count = min(LAST_INPUT_RUNS_MAX, (len(planned) + 1) // RUNS_PER_LAST_INPUT)
    first_seed = max((plan.seed for plan in planned), default=0) + 1
    return [Plan(*entry) for entry in enumerate(islice(_targets(pairs), count), first_seed)]


def _targets(pairs: Sequence[Pair]) -> Iterator[frozenset[str]]:
    """Yield the target of each run, the most promising first. Steps and kinds take turns."""
    kinds = FailedRequest | KilledAtRequest | KilledBeforeTransaction | Outage
    left = [pair for pair in pairs if _prevents_write(pair) or isinstance(pair.kind, kinds)]
    left = [p for p in left if not (p.observed.identity.is_startup or p.kind.is_tried_once)]
    uses: Counter[object] = Counter()

    def rank(pair: Pair) -> tuple[int, ...]:
        step = pair.observed
        # A query may be a poll, whose number of occurrences differs from run to run.
        tier = 0 if _prevents_write(pair) else 1 if has_effect(step) else 2
        is_single = step.final_position == 1
        return is_single, tier, uses[step.identity], uses[pair.kind.name], -step.recency

    while left:
        left.remove(pair := min(left, key=rank))
        step = pair.observed
        uses.update((step.identity, pair.kind.name))
        yield frozenset({target_name(step.identity, pair.kind, step.final_position)})


def _prevents_write(pair: Pair) -> bool:
    kind = pair.kind
    is_kill = isinstance(kind, KilledApplication) and kind.aspect == "before"
    return kind.at is At.PRODUCE and (is_kill or isinstance(kind, FailedDelivery))
