"""Moved to `tidings.system.process`."""

from tidings.system.process import STOP_TIMEOUT_S, Process

__all__ = ["STOP_TIMEOUT_S", "Process"]
