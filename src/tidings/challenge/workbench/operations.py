"""Operations, their outcomes, and the history recorder."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal

from tidings.challenge.checker.history import Event, EventType
from tidings.types import Json

CompletionType = Literal["ok", "fail", "info"]


@dataclass(frozen=True, slots=True)
class WorkloadOperation:
    """One request of the workload, in the format of `tidings.challenge.checker.history`."""

    f: str
    value: Json = None
    seek_to_beginning: bool = False


@dataclass(frozen=True, slots=True)
class Completion:
    """The outcome of an operation, and its result value."""

    type: CompletionType
    value: Json
    error: str | None = None
    requested_offsets: dict[str, int] | None = None


class Recorder:
    """Records the events of a history in call order.

    Args:
        now_s: Returns the current time.
        observe: Called with every event.
    """

    def __init__(
        self, now_s: Callable[[], float], observe: Callable[[Event], None] | None = None
    ) -> None:
        self.events: list[Event] = []
        self._now_s = now_s
        self._observe = observe
        self._started_s = now_s()

    def invoke(self, process: int | str, operation: WorkloadOperation) -> Event:
        """Record that `process` begins `operation`."""
        return self._add("invoke", process, operation, operation.value, None)

    def complete(
        self, process: int | str, operation: WorkloadOperation, completion: Completion
    ) -> Event:
        """Record the outcome of `operation`."""
        return self._add(
            completion.type,
            process,
            operation,
            completion.value,
            completion.error,
            requested_offsets=completion.requested_offsets,
        )

    def note(self, f: str, value: Json, why: str | None = None) -> Event:
        """Record a fault, or another event that affects the nodes."""
        return self._add("info", "nemesis", WorkloadOperation(f), value, why)

    def _add(
        self,
        kind: EventType,
        process: int | str,
        operation: WorkloadOperation,
        value: Json,
        error: str | None,
        *,
        requested_offsets: dict[str, int] | None = None,
    ) -> Event:
        event = Event(
            index=len(self.events),
            time=round((self._now_s() - self._started_s) * 1e9),
            type=kind,
            process=process,
            f=operation.f,
            value=value,
            error=error,
            seek_to_beginning=operation.seek_to_beginning,
            requested_offsets=requested_offsets or {},
        )
        self.events.append(event)
        if self._observe is not None:
            self._observe(event)
        return event
