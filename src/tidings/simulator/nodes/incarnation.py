"""One life of a node, from its start to its crash, and its connection to the stores.

A store call runs in the loop and not in the caller's task, so it can take effect after the caller
has timed out or its node has crashed.
"""

import asyncio
import math
from collections.abc import Callable

from tidings.challenge.node.node import Node
from tidings.simulator.faults.fault_model import FaultModel, Gate
from tidings.simulator.trace import Trace

type Crash = Callable[[Incarnation, str], None]
"""Kills a life. The string is the name of the fault."""

Callback = Callable[[], None]
"""Passes a store's response to the caller."""

Execute = Callable[[], Callback]
"""Executes a call immediately."""


class Incarnation:
    """A node's process."""

    def __init__(
        self, node_id: str, number: int, *, fault_model: FaultModel, trace: Trace, crash: Crash
    ) -> None:
        self.node_id = node_id
        self.number = number
        self.is_over = False
        self.gate = Gate()
        # The stores that reject this process's calls; see `tidings.simulator.faults.hardship`.
        self.lacks: dict[str, None] = {}
        # Whether its calls fail to reach the stores.
        self.is_cut_off = False
        # Whether store responses are lost, whether store calls hang while connecting, and the loop
        # time from which both new and hanging calls are refused.
        self.hears_nothing = False
        self.is_connecting = False
        self.refused_from_s = math.inf
        # Whether the stores are in-process, so that a crash also drops calls in flight.
        self.has_local_stores = False
        # Set when the node is built.
        self.node: Node
        self.task: asyncio.Task[None]
        self.call_timeout_s = fault_model.call_timeout_s
        self._fault_model = fault_model
        self._trace = trace
        self._crash = crash

    def count_request(self, store: str) -> None:
        """Count a request to the "order" or "blob" store."""
        self._trace.count(f"{store} request")

    def round_trip_s(self, store: str) -> float:
        """Return the time that is added to each call to the "order" or "blob" store."""
        return self._fault_model.round_trips_s.get(store, 0.0)

    def read_pause_s(self) -> float:
        """See `FaultModel`."""
        return self._fault_model.read_pause_s()

    def pause(self) -> None:
        """Pause the process."""
        self.gate.is_shut = True

    def resume(self) -> None:
        """Resume a paused process, unless it was killed."""
        if not self.is_over:
            self.gate.open()

    def reach_stores(self) -> None:
        """Restore the connection to the stores."""
        self.is_cut_off = self.hears_nothing = self.is_connecting = False
        self.refused_from_s = math.inf

    def call_store(
        self, kind: str, execute: Execute, refuse: Callback | None = None, round_trip_s: float = 0.0
    ) -> None:
        """Execute a call after a delay, or never.

        Args:
            kind: "append" for a conditional append, otherwise "call".
            execute: Executes the call, and returns a function that delivers the response.
            refuse: Delivers a definite error, if the store has such errors.
            round_trip_s: A further delay, half of which the request takes.
        """
        self.gate.pass_through(lambda: self._begin(kind, execute, refuse, round_trip_s / 2))

    def _begin(self, kind: str, execute: Execute, refuse: Callback | None, way_s: float) -> None:
        if self.is_over:
            return
        fate = self._fault_model.fate(kind)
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
        arrival_s = loop.time() + fate.delay_s + way_s
        self._fault_model.note_arrival(arrival_s)
        if kind != "append":
            self._fault_model.last_call_s = max(self._fault_model.last_call_s, arrival_s)

        def arrive() -> None:
            if self.is_over and self.has_local_stores:
                return
            response = refuse if fate.is_rejected and refuse else execute()
            if fate.is_answered and not self.hears_nothing:
                loop.call_later(self._fault_model.response_delay_s() + way_s, self._hear, response)
            elif fate.crash is not None:
                self._crash(self, fate.crash)

        loop.call_later(fate.delay_s + way_s, arrive)

    def _hear(self, response: Callback) -> None:
        if not self.is_over:
            self.gate.pass_through(response)
