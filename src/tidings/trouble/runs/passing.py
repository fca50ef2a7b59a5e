"""The one rule by which runs without a failure are a pass, for the command and for pytest.

Some planned trouble must have met work that it could harm, and every output must have been compared
or explicitly ignored. An output that was neither is one of the search's doubts.
"""

from collections.abc import Sequence
from enum import Enum, auto
from typing import NamedTuple

from tidings.trouble.injection.injector import TroubleEvent
from tidings.trouble.planning.plan import Plan


class Outcome(Enum):
    """What runs without a failure have shown."""

    PASSED = auto()
    IN_DOUBT = auto()
    """The application was tested, but only the user can judge some of its outputs."""
    UNTESTED = auto()
    """The runs say nothing about the application under trouble. No option accepts that."""


class Conclusion(NamedTuple):
    """The outcome of a search, a replay or a test."""

    outcome: Outcome
    reason: str = ""
    """For `UNTESTED`, a sentence on the trouble that is missing."""


def conclude(
    events: Sequence[TroubleEvent],
    *,
    replayed: Plan | None = None,
    has_planned_faults: bool = False,
    has_doubts: bool = False,
) -> Conclusion:
    """Decide whether some runs, of which none has failed, are a pass.

    Args:
        events: The events of all runs.
        replayed: The plan of a replay. Any event that it names may be the cause of the failure that
            is checked, so all of them must happen.
        has_planned_faults: Whether faults were planned for particular steps. The layouts of the
            input are then only the conditions for these faults.
        has_doubts: Whether an output was not compared, or differs in a way that may be intended.
    """
    named = replayed.only if replayed and replayed.only else frozenset()
    counted = [event for event in events if event.has_met_work]
    reason = ""
    if absent := named - {event.name for event in events}:
        reason = (
            f"These events of the seed did not occur: {', '.join(sorted(absent))}. A change to the "
            "application can remove the request that a seed names."
        )
    elif wasted := [e.name for e in events if e.name in named and e.step and not e.has_met_work]:
        reason = (
            f"These events of the seed may have hit a record that was processed twice, and so "
            f"could not lose it: {', '.join(sorted(wasted))}."
        )
    elif not counted:
        reason = "No trouble has met work that it could harm."
    elif has_planned_faults and not any(event.step for event in counted):
        reason = "None of the planned faults has met work that it could harm."
    if reason:
        return Conclusion(Outcome.UNTESTED, reason)
    return Conclusion(Outcome.IN_DOUBT if has_doubts else Outcome.PASSED)
