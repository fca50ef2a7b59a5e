"""Extracts the fault periods from a history."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from tidings.challenge.checker.history import Event
from tidings.challenge.workbench.progress import describe_target

_ENDS: Final = {"start": "kill", "resume": "pause"}
_BEGINNINGS: Final = ("kill", "pause")


@dataclass(frozen=True, slots=True)
class FaultPeriod:
    """A period in which one fault was active."""

    fault: str
    begin_s: float
    end_s: float
    detail: str


def find_fault_periods(history: Iterable[Event], duration_s: float) -> list[FaultPeriod]:
    """Return the fault periods, sorted by end time.

    A fault that is still active lasts until the end of the run.
    """
    active: dict[str, tuple[float, str]] = {}
    periods: list[FaultPeriod] = []
    for event in history:
        if event.process != "nemesis":
            continue
        time_s = event.time / 1e9
        fault, begins = _parse_action(event.f)
        if begins:
            active.setdefault(fault, (time_s, describe_target(event.value)))
        elif fault in active:
            begin_s, detail = active.pop(fault)
            periods.append(FaultPeriod(fault, begin_s, time_s, detail))
    periods += [
        FaultPeriod(fault, start, duration_s, detail) for fault, (start, detail) in active.items()
    ]
    return periods


def _parse_action(f: str) -> tuple[str, bool]:
    """Parse a nemesis action into the fault name and whether the action starts the fault."""
    if f in _ENDS:
        return _ENDS[f], False
    if f in _BEGINNINGS:
        return f, True
    return f.removeprefix("start-").removeprefix("stop-"), f.startswith("start-")
