"""Groups failed runs by cause, so that one bug does not hide the other bugs.

The first failure is shrunk, and the kinds of its remaining events form a cause. A later failure has
the same cause if its run passes without these kinds. Otherwise the later failure is shrunk without
these kinds, which gives another cause.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from tidings.trouble.planning.plan import Plan
from tidings.trouble.runs.search import Finding, Run

CAUSES_MAX = 5
"""The maximum number of failures that are shrunk. Later ones are only listed."""


@dataclass(slots=True)
class Cause[T]:
    """A shrunk failure, and all seeds that failed for the same reason."""

    finding: Finding[T]
    seeds: list[int] = field(default_factory=list)

    @property
    def kinds(self) -> frozenset[str]:
        """The kinds of trouble that the failure needs; empty if it did not recur."""
        if not self.finding.has_recurred:
            return frozenset()
        return frozenset(event.kind for event in self.finding.smallest.events)


def group_by_cause[T](
    failures: Sequence[Run[T]],
    run: Callable[[Plan], Run[T]],
    shrink: Callable[[Run[T]], Finding[T]],
) -> list[Cause[T]]:
    """Return the causes of some failed runs. A seed that has two bugs is listed under both."""
    causes: list[Cause[T]] = []
    for failure in failures:
        kinds = {event.kind for event in failure.events}
        suspects = [cause for cause in causes if cause.kinds and cause.kinds <= kinds]
        remainder = failure
        if suspects:
            suspects[0].seeds.append(failure.plan.seed)
            known = frozenset().union(*(cause.kinds for cause in suspects))
            names = [event.name for event in failure.events if event.kind not in known]
            if not names or not (remainder := run(failure.plan.with_only(names))).has_failed:
                continue
        if len(causes) < CAUSES_MAX:
            causes.append(Cause(shrink(remainder), [failure.plan.seed]))
    return causes
