"""Plans another run for the faults that were planned for a run, but did not fire.

A target does not fire if an earlier fault has cut the run's work short, or if the run has fewer
moments of its class than the baseline. A fault that hits a request of the set-up, such as the
creation of an account, does fire, but leaves nothing for the run to test. A fault that
other trouble has masked counts as one that did not fire.
"""

from collections.abc import Collection, Iterable, Sequence

from tidings.trouble.cluster.moments import LAYOUT_MOMENTS
from tidings.trouble.kinds.inputs import LateBacklog
from tidings.trouble.kinds.kind import KindRole
from tidings.trouble.planning.moment_classes import (
    moved_target,
    target_name,
    target_position,
    target_prefix,
)
from tidings.trouble.planning.pairs import Pair
from tidings.trouble.planning.plan import Plan

RETRIES_MAX = 2
"""How often one seed is planned again."""

RUNS_PER_RETRY = 4
RETRY_RUNS_MIN = 3


def retry_budget(run_count: int) -> int:
    """Return how many runs a search of `run_count` runs may add for faults that did not fire."""
    return max(RETRY_RUNS_MIN, run_count // RUNS_PER_RETRY)


class Retries:
    """Derives an additional plan from a run whose faults have not all fired."""

    def __init__(self, pairs: Sequence[Pair]) -> None:
        self._pairs = {
            target_prefix(target_name(pair.observed.identity, kind, 1)): pair
            for pair in pairs
            for kind in pair.variants
        }

    def after_missed(
        self, plan: Plan, fired: Sequence[str], covered: Collection[object]
    ) -> Plan | None:
        """Return a plan with the faults of a run that did not fire, except the `covered` pairs.

        The faults come earlier, because the budget may not allow another attempt after this one.
        """
        faults, layouts = self._split(plan)
        missed = [n for n in faults if n not in fired and self._pair(n).key not in covered]
        has_backlog = any(isinstance(self._pair(name).kind, LateBacklog) for name in layouts)
        if self.has_missed_all(plan, fired):
            missed = list(map(_earlier, faults))
        elif not has_backlog:  # Otherwise an earlier fault would precede the backlog.
            missed = list(map(_earlier, missed))
        return plan.with_only((*missed, *layouts)) if missed else None

    def most_valuable(
        self, plans: Iterable[Plan], count: int, tried_kinds: Collection[str]
    ) -> list[Plan]:
        """Return the `count` plans with the most faults that client libraries do not handle.

        Faults of kinds that no run has tried come first.
        """

        def value(plan: Plan) -> tuple[int, int]:
            kinds = [self._pair(name).kind for name in self._split(plan)[0]]
            names = [kind.name for kind in kinds if kind.role is not KindRole.MINOR]
            return sum(name not in tried_kinds for name in names), len(names)

        return sorted(sorted(plans, key=value, reverse=True)[:count], key=lambda plan: plan.seed)

    def has_faults(self, plan: Plan) -> bool:
        """Whether a plan targets a step of the baseline."""
        return bool(self._split(plan)[0])

    def has_missed_all(self, plan: Plan, fired: Sequence[str]) -> bool:
        """Whether a plan has faults, and none of them has fired."""
        faults, _ = self._split(plan)
        return bool(faults) and set(faults).isdisjoint(fired)

    def after_starved(self, plan: Plan, fired: Sequence[str]) -> Plan | None:
        """Return a plan that moves the fault which blocked the run's input to near the end."""
        faults, layouts = self._split(plan)
        culprit = next((name for name in fired if name in faults), None)
        if culprit is None:
            return None
        faults.remove(culprit)
        last = self._pair(culprit).observed.occurrences[-1].first
        # The final moment may follow the last request, so one shortly before it is safer.
        if (later := last - last // 4) > target_position(culprit):
            faults.append(moved_target(culprit, later))
        return plan.with_only((*faults, *layouts)) if faults else None

    def _split(self, plan: Plan) -> tuple[list[str], list[str]]:
        """Return a plan's faults and its layouts.

        Faults at steps that did not occur in the baseline are left out.
        """
        known = [name for name in sorted(plan.only or ()) if target_prefix(name) in self._pairs]
        layouts = [name for name in known if self._pair(name).kind.at in LAYOUT_MOMENTS]
        return [name for name in known if name not in layouts], layouts

    def _pair(self, name: str) -> Pair:
        return self._pairs[target_prefix(name)]


def _earlier(name: str) -> str:
    return moved_target(name, 1 + target_position(name) // 3)
