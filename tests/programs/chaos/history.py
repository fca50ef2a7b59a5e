"""Records the operations of clients and the injected faults in one history.

Client events have the format of `tidings.challenge.checker.history`, with one key per partition
("topic/0"). The checker ignores these additional events:

    f                        process  value
    commit                   client   {key: offset}; the event type is the outcome
    committed                client   {key: offset}, as OffsetFetch returned it
    kill                     nemesis  the phase in which the broker was killed; see `run`
    start-fault, stop-fault  nemesis  see `cluster_figures`
    resend                   nemesis  the key to which a producer without retries resent a batch
    complaint                nemesis  the description of a violation

A consumer continues as a new process after each assignment. A group member records the assignment
as `subscribe`, and a manually assigned consumer as `assign`.
"""

import itertools
import threading
import time
from collections.abc import Callable

from tidings.challenge.checker.history import Event, EventType
from tidings.types import Json

NEMESIS = "nemesis"

RESEND = "resend"


class Recorder:
    """Records events from several threads in arrival order."""

    def __init__(self, now_ns: Callable[[], int] = time.perf_counter_ns) -> None:
        self._now_ns = now_ns
        self._start_ns = now_ns()
        self._lock = threading.Lock()
        self._processes = itertools.count()
        self._messages = itertools.count()
        self._events: list[Event] = []

    def new_process(self) -> int:
        """Return a new process number."""
        return next(self._processes)

    def new_message(self) -> int:
        """Return a new message number."""
        return next(self._messages)

    def now_ns(self) -> int:
        """Return the time that an event would get."""
        return self._now_ns() - self._start_ns

    def record_event(
        self,
        type_: EventType,
        process: int | str,
        f: str,
        value: Json = None,
        error: str | None = None,
    ) -> None:
        """Append an event with the current time."""
        with self._lock:
            self._events.append(
                Event(
                    index=len(self._events),
                    time=self.now_ns(),
                    type=type_,
                    process=process,
                    f=f,
                    value=value,
                    error=error,
                )
            )

    def report_violation(self, text: str) -> None:
        """Record a violation."""
        self.record_event("info", NEMESIS, "complaint", text)

    def events(self) -> list[Event]:
        """Return the events so far."""
        with self._lock:
            return list(self._events)
