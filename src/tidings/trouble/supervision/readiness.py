"""Tells from its requests whether an application has finished its start or restart.

A consumer is ready when it fetches its sources, and after a restart when every partition has a
reader again. Until then it has had no chance to process or repeat a record, however long that
takes, and whatever its other listeners do meanwhile.

An application whose source is outside Kafka, such as an outbox relay, shows nothing until it
writes. If it has no work left, it gets a multiple of the time that its first start took.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import lru_cache

from tidings.errors import InvalidRequest
from tidings.trouble.cluster.instances import Instances
from tidings.trouble.history import Event, Recorder, What
from tidings.trouble.runs.idle_detection import COMMIT_TIMEOUT_S, WORK_TIMEOUT_S

STARTS_PER_TIMEOUT = 3
"""A start may be idle for this many times the duration of the longest start so far."""


STARTS_PER_SILENT_RESTART = 1.5
"""The factor for a restart without remaining work, which may never show that it is complete."""


class Readiness:
    """The state of the application's latest start. Call `update` periodically."""

    def __init__(
        self,
        recorder: Recorder,
        instances: Instances,
        topics: Sequence[str],
        *,
        has_work: Callable[[], bool],
        needs_all: bool,
        start_s: float,
        idle_timeout_s: float | None,
        is_serving: Callable[[], bool] | None = None,
    ) -> None:
        """Watch the first start.

        Args:
            recorder: The run's history.
            instances: What the processes have done.
            topics: The source topics, if there are any.
            has_work: Whether the history has an input that is not yet committed or removed.
            needs_all: Whether the application has to read all of them, rather than any.
            start_s: The duration of a start in an earlier run, or 0.
            idle_timeout_s: The user's idle timeout, if any.
            is_serving: Tells whether the application is ready, if its input is direct.
        """
        self._recorder = recorder
        self._instances = instances
        self._topics = topics
        self._combine = all if needs_all else any
        self._idle_timeout_s = idle_timeout_s
        self._began_s = recorder.now()
        self._is_restart = False
        self._has_work = lru_cache(1)(lambda _steps: has_work())
        self._is_serving = is_serving
        self.is_starting = True
        self.start_s = start_s
        """The duration of the longest start so far."""
        self.restarts_s = 0.0
        """The total duration of the completed restarts."""

    def note_restart(self) -> None:
        """Begin to watch a restart."""
        if not self.is_starting:
            self._began_s = self._recorder.now()
        self.is_starting = self._is_restart = True

    def update(self) -> None:
        """Add an event to the history if the start has just been completed."""
        if self._is_serving is not None:
            is_ready = self.is_starting and self._is_serving()
        elif self._topics:
            is_ready = self._combine(map(self._instances.is_reading, self._topics))
        else:
            is_ready = bool(self._instances.working)
        if self.is_silent:
            self.start_s = max(self.start_s, self._recorder.now() - self._began_s)
        if self.is_starting and is_ready:
            with suppress(InvalidRequest):  # These rows were written during the start.
                self._recorder.read_listings()
            now_s = self._recorder.now()
            self.is_starting = False
            self.start_s = max(self.start_s, now_s - self._began_s)
            if self._is_restart:
                self.restarts_s += now_s - self._began_s
            self._recorder.note(Event(at=now_s, what=What.READY))

    @property
    def is_silent(self) -> bool:
        """Whether the application has yet to connect. Until then, it does not count as idle."""
        must_connect = bool(self._topics) or not self._is_restart
        return (
            self.is_starting
            and must_connect
            and not self._is_serving
            and not self._instances.connected
        )

    def timeout_s(self) -> float:
        """Return the idle time after which a start is abandoned; 0 if no start is in progress."""
        if not self.is_starting:
            return 0.0
        if (
            self._is_restart
            and not (self._topics or self._is_serving)
            and not self._has_work(self._recorder.steps)
        ):
            return STARTS_PER_SILENT_RESTART * self.start_s
        scaled_s = round(STARTS_PER_TIMEOUT * self.start_s, 1)
        if self._idle_timeout_s is None:
            return max(scaled_s, WORK_TIMEOUT_S)
        return max(scaled_s, self._idle_timeout_s, COMMIT_TIMEOUT_S if self._is_restart else 0.0)
