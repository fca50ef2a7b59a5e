"""One life of one node, from its start to its crash, and its way to the stores.

A store works in the loop, not in the caller's task: after the caller gave up, or its node died, a
call may still take effect.
"""

import asyncio
import math
from collections.abc import Callable

from tidings.challenge.node.node import Node
from tidings.simulator.faults.weather import Gate, Weather
from tidings.simulator.trace import Trace

Crash = Callable[["Life", str], None]
"""Ends a life early; takes the name of the fault."""

Answer = Callable[[], None]
"""Passes a store's answer to the caller."""

CarryOut = Callable[[], Answer]
"""Carries out a call at once."""


class Life:
    """A node's process."""

    def __init__(
        self, node_id: str, number: int, *, weather: Weather, trace: Trace, crash: Crash
    ) -> None:
        self.node_id = node_id
        self.number = number
        self.is_over = False
        self.gate = Gate()
        # Which stores refuse all its calls; see `tidings.simulator.faults.hardship`.
        self.lacks: dict[str, None] = {}
        # Whether its calls reach the stores.
        self.is_cut_off = False
        # Whether answers to it are lost, whether its calls are lost, and from which loop time on
        # the stores refuse new and lost calls.
        self.hears_nothing = False
        self.is_connecting = False
        self.refused_from_s = math.inf
        # Whether its stores are in its own process, so that their calls end with it.
        self.has_local_stores = False
        # Set when the node is built.
        self.node: Node
        self.task: asyncio.Task[None]
        self.call_timeout_s = weather.call_timeout_s
        self._weather = weather
        self._trace = trace
        self._crash = crash

    def read_pause_s(self) -> float:
        """See `Weather`."""
        return self._weather.read_pause_s()

    def pause(self) -> None:
        """Let the process stand still."""
        self.gate.is_shut = True

    def resume(self) -> None:
        """Let a paused process go on, unless it was ended."""
        if not self.is_over:
            self.gate.open()

    def reach_stores(self) -> None:
        """Restore the connection to the stores."""
        self.is_cut_off = self.hears_nothing = self.is_connecting = False
        self.refused_from_s = math.inf

    def call_store(self, kind: str, carry_out: CarryOut, refuse: Answer | None = None) -> None:
        """Carry out a call after a delay, or never.

        Args:
            kind: "append" for a conditional append, else "call".
            carry_out: Carries out the call at once; returns a function that passes on the answer.
            refuse: Reports at once that nothing was done, if the store can.
        """
        self.gate.pass_through(lambda: self._begin(kind, carry_out, refuse))

    def _begin(self, kind: str, carry_out: CarryOut, refuse: Answer | None) -> None:
        if self.is_over:
            return
        fate = self._weather.fate(kind)
        if self.is_cut_off:
            self._trace.count("call-cut-off")
            return
        loop = asyncio.get_running_loop()
        if self.is_connecting or loop.time() >= self.refused_from_s:
            if refuse is not None:
                self._trace.count("call-refused")
                loop.call_at(max(loop.time(), self.refused_from_s), self._hear, refuse)
            return
        if fate.delay_s is None:
            if fate.crash is not None:
                self._crash(self, fate.crash)
            return
        self._weather.note_arrival(loop.time() + fate.delay_s)

        def arrive() -> None:
            if self.is_over and self.has_local_stores:
                return
            answer = refuse if fate.is_rejected and refuse else carry_out()
            if fate.is_answered and not self.hears_nothing:
                loop.call_later(self._weather.answer_delay_s(), self._hear, answer)
            elif fate.crash is not None:
                self._crash(self, fate.crash)

        loop.call_later(fate.delay_s, arrive)

    def _hear(self, answer: Answer) -> None:
        if not self.is_over:
            self.gate.pass_through(answer)
