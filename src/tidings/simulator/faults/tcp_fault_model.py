"""Draws random delays and faults for simulated TCP connections."""

from random import Random
from typing import Final

from tidings.simulator.faults.fault_model import FaultModel
from tidings.simulator.plan import Plan
from tidings.simulator.trace import Trace

RETRANSMIT_S: Final = 1.0
"""A lost or held-back segment is sent again within this time."""

SPLIT_SHARE: Final = 0.1
"""The fraction of writes that arrive in two pieces."""


class TcpFaultModel(FaultModel):
    """Draws the delays, splits and resets of TCP segments."""

    def __init__(self, plan: Plan, trace: Trace) -> None:
        super().__init__(plan, trace)
        self._segments = Random(f"{plan.seed}/segments")

    def segment_delay_s(self) -> float:
        """Return the delay of a segment, with any retransmission."""
        rng = self._segments
        delay_s = self._delay_s(rng)
        if self._strikes(rng, "message-lost"):
            delay_s += rng.uniform(0.2, RETRANSMIT_S)
        if self._strikes(rng, "message-slow"):
            delay_s += rng.uniform(0, 1)
        return delay_s

    def resets(self) -> bool:
        """Whether a connection breaks now."""
        return self._strikes(self._segments, "connection-reset")

    def retransmit_s(self) -> float:
        """Return the delay until held-back bytes are retransmitted."""
        return self._segments.uniform(0, RETRANSMIT_S)

    def split(self, size: int) -> int:
        """Return the size of the first piece of a write; 0 if it is not split."""
        is_split = size > 1 and self._segments.random() < SPLIT_SHARE
        return self._segments.randrange(1, size) if is_split else 0
