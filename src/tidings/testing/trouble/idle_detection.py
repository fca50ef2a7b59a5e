"""Decides when to stop waiting for an application that made promises."""

from collections.abc import Callable, Sequence

from tidings.testing.trouble.history import Recorder
from tidings.testing.trouble.promises import Promise
from tidings.testing.trouble.promises.progress import Progress, progress_of

WORK_TIMEOUT_S = 60.0
"""The default idle timeout while records are unprocessed."""

COMMIT_TIMEOUT_S = 10.0
"""The default idle timeout once only commits are missing, or records that the group has passed."""

_CHECK_COST_S = 20e-6
"""Roughly what a check costs per event. Checks are spaced so that the application gets as much."""


class Waiter:
    """Watches a history until the application is done, or has been idle for too long."""

    def __init__(
        self,
        promises: Sequence[Promise],
        recorder: Recorder,
        is_rebalancing: Callable[[], bool],
        *,
        idle_timeout_s: float | None = None,
        quiet_s: float = 0.0,
        is_running: bool = False,
    ) -> None:
        """Start the idle timer.

        Args:
            promises: What the application has to do.
            recorder: Its history.
            is_rebalancing: Whether the application has yet to react to a rebalance.
            idle_timeout_s: Replaces both default timeouts.
            quiet_s: How long the application must be idle before it counts as done.
            is_running: Whether it is known to run, even while its group has no members.
        """
        self._promises = promises
        self._recorder = recorder
        self._is_rebalancing = is_rebalancing
        self._idle_timeout_s = idle_timeout_s
        self._quiet_s = quiet_s
        self._is_running = is_running
        self._steps = recorder.steps
        self._idle_since_s = recorder.now()
        self._progress: Progress | None = None
        self._next_check_s = 0.0
        self.timed_out_after_s: float | None = None
        """The timeout that expired while the application had work left, if any."""

    def is_over(self) -> bool:
        """Whether the application is done or has timed out. Poll this periodically."""
        steps, now_s = self._recorder.steps, self._recorder.now()
        if steps != self._steps:
            self._steps, self._idle_since_s, self._progress = steps, now_s, None
        idle_s = now_s - self._idle_since_s
        if idle_s < self._quiet_s or now_s < self._next_check_s or self._is_rebalancing():
            return False
        if self._progress is None:
            events = self._recorder.events
            self._next_check_s = now_s + _CHECK_COST_S * len(events)
            self._progress = min(
                progress_of(promise, events, is_running=self._is_running)
                for promise in self._promises
            )
        if self._progress is Progress.DONE:
            return True
        timeout_s = self._idle_timeout_s
        if timeout_s is None:
            timeout_s = WORK_TIMEOUT_S if self._progress is Progress.WORKING else COMMIT_TIMEOUT_S
        if idle_s >= timeout_s:
            self.timed_out_after_s = timeout_s
        return idle_s >= timeout_s
