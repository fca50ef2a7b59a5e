"""Plans the runs that tell a service which skips its last records from one that hangs.

A service that skips its last input after an error never commits it, just as a stuck service does.
With the same fault at the first input, later commits pass that input, which shows the loss. If the
service skips the rest of a partition, only input that arrives after the fault shows the loss.
"""

from collections.abc import Sequence

from tidings.trouble.injection.injector import TroubleEvent
from tidings.trouble.kinds.inputs import LateInput, MorePartitions
from tidings.trouble.planning.moment_classes import MomentClass, target_name
from tidings.trouble.planning.plan import Plan
from tidings.trouble.runs.masking import losing_kind


def first_input_plans(plan: Plan, events: Sequence[TroubleEvent]) -> list[Plan]:
    """Return a plan for each of a run's faults that may lose a record, the latest first.

    Each plan has only that fault, at the first occurrence of its step.
    """
    faults = [(event.pair, losing_kind(event)) for event in reversed(events)]
    names = [target_name(pair[0], kind, 1) for pair, kind in faults if pair and kind]
    plans = [plan.with_only([name]) for name in dict.fromkeys(names)]
    return [other for other in plans if other != plan]


def late_input_plans(plan: Plan, events: Sequence[TroubleEvent]) -> list[Plan]:
    """Return a plan with the events of a run, in which each partition gets one more record later.

    There is none unless the run had more partitions, and a fault that may lose a record.
    """
    kinds = {event.kind for event in events}
    if MorePartitions.name not in kinds or LateInput.name in kinds:
        return []
    late = target_name(MomentClass(LateInput.at, LateInput.name), LateInput(), 1)
    names = (late, *(event.name for event in events))
    return [plan.with_only(names)] if any(map(losing_kind, events)) else []
