"""Draws random delays and faults for each message and each store call."""

from collections.abc import Callable
from random import Random
from typing import Final

import msgspec

from tidings.simulator.plan import HEALED_LATENCY_S, Plan
from tidings.simulator.trace import Trace

LATE_S_MAX: Final = 5.0
"""How long after the caller's timeout a call may still take effect."""

FAILING_CALL: Final = "failing call"
"""The trace event for the call that a sweep fails."""

SLOW_READ_S_MAX: Final = 3.0

SLOW_FACTOR: Final = 10.0


class Fate(msgspec.Struct, frozen=True, gc=False):
    """The delay and faults that were drawn for one store call."""

    delay_s: float | None
    """The delay until the call takes effect; None if it never does."""
    is_answered: bool
    crash: str | None
    """The name of the fault that kills the calling node at that moment, if any."""
    is_rejected: bool = False
    """Whether the store responds with a definite error instead of executing the call."""


class FaultModel:
    """Draws random delays and faults until `heal` is called, and counts the faults."""

    def __init__(self, plan: Plan, trace: Trace) -> None:
        self._trace = trace
        self._chances = dict(plan.chances)
        self._kind = plan.latency
        self._mean_s = plan.latency_s
        self.call_timeout_s = plan.call_timeout_s
        self._calls = Random(f"{plan.seed}/calls")
        self._messages = Random(f"{plan.seed}/messages")
        self._reads = Random(f"{plan.seed}/reads")
        self._slow_reads = plan.slow_reads
        self.is_slow = False
        # The time that is added to each round trip to the "order" or "blob" store.
        self.round_trips_s: dict[str, float] = {}
        self._failing = plan.failing_call
        self._takes_effect = plan.failing_call is not None and plan.failing_call.takes_effect
        self._call_count = 0
        # The time at which the last message or call in flight arrives.
        self.calm_s = 0.0
        self.last_call_s = 0.0
        """The loop time by which all calls in flight have arrived, except appends."""

    def heal(self) -> None:
        """End all faults; only short delays remain."""
        self._chances.clear()
        self._slow_reads = 0.0
        self._failing = None
        self._mean_s = min(self._mean_s, HEALED_LATENCY_S)
        self.is_slow = False

    def note_arrival(self, at_s: float) -> None:
        """Record the arrival time of a message or call in flight."""
        self.calm_s = max(self.calm_s, at_s)

    def _strikes(self, rng: Random, what: str) -> bool:
        chance = self._chances.get(what)
        if chance is None or rng.random() >= chance:
            return False
        self._trace.counts[what] += 1
        return True

    def _fails(self) -> bool:
        """Count a call; return whether the plan makes it fail."""
        self._call_count += 1
        failing = self._failing
        if failing is None or self._call_count < failing.number:
            return False
        if self._call_count > failing.number and not failing.is_for_good:
            return False
        self._trace.count(FAILING_CALL)
        return True

    def _delay_s(self, rng: Random) -> float:
        match self._kind:
            case "constant":
                return self._mean_s
            case "uniform":
                return rng.uniform(0, 2 * self._mean_s)
            case "exponential":
                return rng.expovariate(1 / self._mean_s)
            case _:
                return 0.0

    def message_delays_s(self) -> list[float]:
        """Return the delays of a message between nodes: none if it is lost, two if duplicated."""
        rng = self._messages
        if self._failing is not None and self._fails() and not self._takes_effect:
            return []
        if not self._chances:
            return [self._delay_s(rng)]
        delays_s: list[float] = []
        for _ in range(2 if self._strikes(rng, "message-doubled") else 1):
            if not self._strikes(rng, "message-lost"):
                slow_s = rng.uniform(0, 1) if self._strikes(rng, "message-slow") else 0.0
                delays_s.append(self._delay_s(rng) + slow_s)
        return delays_s

    def read_pause_s(self) -> float:
        """Return how long a reader pauses between opening a blob and reading it."""
        if not self._slow_reads or self._reads.random() >= self._slow_reads:
            return 0.0
        self._trace.count("read-slow")
        return self._reads.uniform(0, SLOW_READ_S_MAX)

    def response_delay_s(self) -> float:
        """Return the delay of a store's response."""
        return self._delay_s(self._calls)

    def fate(self, kind: str) -> Fate:
        """Draw the delay and faults of a store call; `kind` is "append" or "call"."""
        rng = self._calls
        delay_s = self._delay_s(rng)
        if self._failing is not None and self._fails():
            return Fate(delay_s if self._takes_effect else None, is_answered=False, crash=None)
        if self.is_slow:
            delay_s = SLOW_FACTOR * (delay_s + 0.01)
        if not self._chances:
            return Fate(delay_s, is_answered=True, crash=None)
        if self._strikes(rng, "crash-before-call"):
            return Fate(None, is_answered=False, crash="crash-before-call")
        if self._strikes(rng, "crash-after-call"):
            return Fate(delay_s, is_answered=False, crash="crash-after-call")
        if self._strikes(rng, f"{kind}-rejected"):
            return Fate(delay_s, is_answered=True, crash=None, is_rejected=True)
        if self._strikes(rng, "call-slow"):
            delay_s += rng.uniform(0, 1)
        if self._strikes(rng, f"{kind}-dropped"):
            return Fate(None, is_answered=False, crash=None)
        if self._strikes(rng, f"{kind}-late"):
            late_s = self.call_timeout_s + rng.uniform(0, LATE_S_MAX)
            return Fate(late_s, is_answered=False, crash=None)
        is_answered = not self._strikes(rng, f"{kind}-unanswered")
        return Fate(delay_s, is_answered, crash=None)


class Gate:
    """Queues the messages to and from a paused node, in order."""

    def __init__(self) -> None:
        self.is_shut = False
        self._held: list[Callable[[], None]] = []

    def pass_through(self, action: Callable[[], None]) -> None:
        """Run `action` now, or when the gate opens."""
        if self.is_shut:
            self._held.append(action)
        else:
            action()

    def open(self) -> None:
        """Run all held-back actions."""
        self.is_shut = False
        held, self._held = self._held, []
        for action in held:
            action()
