"""Shorthands for building and checking histories."""

from collections.abc import Mapping, Sequence

from tidings.challenge.checker.history import Event, EventType
from tidings.challenge.checker.kafka import check
from tidings.challenge.checker.verdict import Anomaly, Verdict
from tidings.types import Json

EVENT_GAP_NS = 1_000_000_000

Polled = Mapping[str, Sequence[tuple[int, Json]]]


class HistoryBuilder:
    """A history under construction. Each operation returns the index of its completion."""

    def __init__(self) -> None:
        self.events: list[Event] = []
        self._invoked: dict[int, Event] = {}

    def invoke(self, process: int, f: str, value: Json) -> int:
        event = self._record("invoke", process, f, value)
        self._invoked[process] = event
        return event.index

    def complete(self, process: int, value: Json = None, *, outcome: EventType = "ok") -> int:
        invocation = self._invoked.pop(process)
        value = invocation.value if value is None else value
        return self._record(outcome, process, invocation.f, value).index

    def send(
        self,
        process: int,
        key: str,
        message: Json,
        *,
        at: int | None = None,
        outcome: EventType = "ok",
    ) -> int:
        self.invoke(process, "send", [["send", key, message]])
        return self.complete(process, [sent(key, message, at)], outcome=outcome)

    def poll(self, process: int, polled: Polled, *, outcome: EventType = "ok") -> int:
        self.invoke(process, "poll", [["poll"]])
        return self.complete(process, [["poll", polled]], outcome=outcome)

    def txn(self, process: int, *micro_operations: Json, outcome: EventType = "ok") -> int:
        self.invoke(process, "txn", [_as_invoked(operation) for operation in micro_operations])
        return self.complete(process, list(micro_operations), outcome=outcome)

    def assign(self, process: int, *keys: str, outcome: EventType = "ok") -> int:
        self.invoke(process, "assign", list(keys))
        return self.complete(process, outcome=outcome)

    def _record(self, kind: EventType, process: int, f: str, value: Json) -> Event:
        index = len(self.events)
        event = Event(
            index=index, time=EVENT_GAP_NS * index, type=kind, process=process, f=f, value=value
        )
        self.events.append(event)
        return event


def sent(key: str, message: Json, at: int | None = None) -> list[Json]:
    """Return a send micro-operation, with its offset if `at` is given."""
    return ["send", key, message if at is None else [at, message]]


def _as_invoked(micro_operation: Json) -> Json:
    """Return a completed micro-operation as it appears in the invocation."""
    if micro_operation[0] == "poll":
        return ["poll"]
    kind, key, payload = micro_operation
    return [kind, key, payload[1] if isinstance(payload, list) else payload]


def anomaly_names(history: HistoryBuilder) -> list[str]:
    """Return the names of all anomalies in a history."""
    return list(check(history.events).anomalies)


def only_anomaly(history: HistoryBuilder, name: str) -> Anomaly:
    """Assert that `name` is the history's only anomaly and makes it invalid; return it."""
    verdict = check(history.events)
    assert verdict.anomaly_counts == {name: 1}
    assert verdict.bad == [name]
    assert not verdict.valid
    return verdict.anomalies[name][0]


def anomaly_events(verdict: Verdict, name: str) -> list[int]:
    """Return the event indexes of an anomaly that occurs exactly once."""
    (anomaly,) = verdict.anomalies[name]
    return anomaly.event_indexes
