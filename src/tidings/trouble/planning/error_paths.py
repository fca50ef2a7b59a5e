"""Plans a failed write to each topic that only a run with trouble has revealed.

A service that neither reads nor names its dead-letter topic gives a baseline no sign of that topic.
Once a fault has led to a write there, the same faults are repeated with a failure of that write.
"""

from collections.abc import Iterable

from tidings.trouble.cluster.moments import At
from tidings.trouble.kinds import KINDS
from tidings.trouble.kinds.produce import FailedDelivery
from tidings.trouble.planning.moment_classes import MomentClass, target_name
from tidings.trouble.planning.plan import Plan
from tidings.trouble.planning.schedule import without_random_parts

_FAILURE = next(kind for kind in KINDS if isinstance(kind, FailedDelivery))


class ErrorPaths:
    """Derives at most one further plan for each topic."""

    def __init__(self, known_topics: Iterable[str]) -> None:
        """`known_topics` get their faults from the plans that follow from the baseline."""
        self._known = set(map(without_random_parts, known_topics))
        self._plans: dict[str, Plan] = {}

    def note(self, plan: Plan, fired: Iterable[str], written_topics: Iterable[str]) -> None:
        """Note a run. The fewer events a run has, the less likely a redelivery hides a loss."""
        events = list(fired)
        for topic in sorted(set(map(without_random_parts, written_topics)) - self._known):
            target = target_name(MomentClass(At.PRODUCE, topic), _FAILURE, 1)
            plans = self._plans.get(topic), plan.with_only((*events, target))
            self._plans[topic] = min(filter(None, plans), key=lambda plan: len(plan.only or ()))

    def take_plans(self) -> list[Plan]:
        """Return the plans for the topics that were noted since the last call."""
        plans, self._plans = self._plans, {}
        self._known.update(plans)
        return list(plans.values())
