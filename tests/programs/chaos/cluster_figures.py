"""Computes outage and recovery times from the history of a cluster under faults.

The nemesis records `start-fault` and `stop-fault` events, with values such as {"number": 3, "kind":
"kill brokers", "on": "b1 b2"}.
"""

from bisect import bisect_right
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import accumulate, pairwise
from math import inf
from statistics import median

from tests.programs.chaos.history import NEMESIS
from tidings.challenge.checker.history import Event
from tidings.challenge.checker.operations import read_operations

START, STOP = "start-fault", "stop-fault"

OUTAGE_S_MIN = 1.0
"""The shortest gap between acknowledgements that counts as an outage."""

LONGEST_COUNT = 5
"""The number of longest periods to print."""

_NS_PER_S = 1e9


@dataclass(frozen=True, slots=True)
class Period:
    """A time interval, in seconds since the start of the run."""

    begin_s: float
    end_s: float
    label: str

    @property
    def length_s(self) -> float:
        """The duration."""
        return self.end_s - self.begin_s

    def overlaps(self, begin_s: float, end_s: float) -> bool:
        """Whether this interval overlaps another."""
        return self.begin_s <= end_s and begin_s <= self.end_s


def faults(history: Sequence[Event]) -> list[Period]:
    """Return the fault periods and their kinds. Open faults end with the history."""
    starts: dict[int, Event] = {}
    periods = []
    for event in history:
        if event.process == NEMESIS and event.f == START:
            starts[event.value["number"]] = event
        elif event.process == NEMESIS and event.f == STOP:
            start = starts.pop(event.value["number"])
            periods.append(
                Period(start.time / _NS_PER_S, event.time / _NS_PER_S, start.value["kind"])
            )
    periods += [
        Period(start.time / _NS_PER_S, history[-1].time / _NS_PER_S, start.value["kind"])
        for start in starts.values()
    ]
    return sorted(periods, key=lambda period: period.begin_s)


def outages(history: Sequence[Event]) -> list[Period]:
    """Return the periods without any acknowledgement, with the faults active during each."""
    fault_periods = faults(history)
    times_s = [
        event.time / _NS_PER_S for event in history if event.f == "send" and event.type == "ok"
    ]
    return [
        Period(begin_s, end_s, _active_fault_names(fault_periods, begin_s, end_s))
        for begin_s, end_s in pairwise(times_s)
        if end_s - begin_s > OUTAGE_S_MIN
    ]


def recoveries(history: Sequence[Event]) -> list[Period]:
    """Return the recovery period after each point at which all faults had ended.

    Recovery is complete when every key has acknowledged a send that started after that point.
    Recoveries that a new fault interrupts are omitted.
    """
    fault_periods = faults(history)
    sends = _sends(history)
    periods = []
    for begin_s in _healing_times(fault_periods):
        next_fault_s = min(
            (fault.begin_s for fault in fault_periods if fault.begin_s > begin_s), default=inf
        )
        end_s = max((_first_end(key_sends, begin_s) for key_sends in sends.values()), default=inf)
        if end_s < next_fault_s:
            periods.append(
                Period(begin_s, end_s, _active_fault_names(fault_periods, begin_s, begin_s))
            )
    return periods


_Sends = tuple[list[float], list[float]]
"""The sorted start times of sends, and the earliest completion from each position onward."""


def _sends(history: Sequence[Event]) -> dict[str, _Sends]:
    """Return the acknowledged sends to each key."""
    times: dict[str, list[tuple[float, float]]] = {}
    for operation in read_operations(history):
        if operation.type == "ok":
            time_s = operation.invocation.time / _NS_PER_S, operation.completion.time / _NS_PER_S
            for key in operation.sends:
                times.setdefault(key, []).append(time_s)
    return {key: _index_sends(key_sends) for key, key_sends in times.items()}


def _index_sends(times: list[tuple[float, float]]) -> _Sends:
    ascending = sorted(times)
    ends_s = [end_s for _, end_s in ascending]
    return [begin_s for begin_s, _ in ascending], list(accumulate(reversed(ends_s), min))[::-1]


def _first_end(sends: _Sends, after_s: float) -> float:
    begins_s, first_ends_s = sends
    index = bisect_right(begins_s, after_s)
    return first_ends_s[index] if index < len(begins_s) else inf


def _healing_times(fault_periods: Sequence[Period]) -> Iterator[float]:
    """Yield the times at which the last active fault ended."""
    for fault in fault_periods:
        if not any(other.begin_s <= fault.end_s < other.end_s for other in fault_periods):
            yield fault.end_s


def _active_fault_names(fault_periods: Sequence[Period], begin_s: float, end_s: float) -> str:
    names = dict.fromkeys(fault.label for fault in fault_periods if fault.overlaps(begin_s, end_s))
    return ", ".join(names) or "no fault"


def lines(history: Sequence[Event]) -> Iterator[str]:
    """Summarize the faults, outages and recovery times."""
    fault_periods = faults(history)
    counts = Counter(fault.label for fault in fault_periods)
    yield f"faults      {len(fault_periods):9,}"
    for kind, count in sorted(counts.items()):
        yield f"            {count:9,}  {kind}"
    outage_periods = outages(history)
    total_s = sum(period.length_s for period in outage_periods)
    count = len(outage_periods)
    yield f"outages     {count:9,}  gaps of over {OUTAGE_S_MIN:g} s, {total_s:.1f} s in total"
    yield from _longest(outage_periods)
    periods = recoveries(history)
    if periods:
        median_s = median(period.length_s for period in periods)
        yield f"recoveries  {len(periods):9,}  until writes succeed, median {median_s:.1f} s"
        yield from _longest(periods)


def _longest(periods: Sequence[Period]) -> Iterator[str]:
    for period in sorted(periods, key=lambda period: -period.length_s)[:LONGEST_COUNT]:
        yield f"            {period.length_s:7.1f} s  at {period.begin_s:.0f} s: {period.label}"
