"""The public import path of `tidings.simulator.faults.sweep`."""

from tidings.simulator.faults.sweep import sweep

__all__ = ["sweep"]
