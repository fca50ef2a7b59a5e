"""Checks a chaos history with the project's checker, and with additional rules.

- A non-idempotent producer that retries may store a record more than once. Each duplicate is added
  to the history as a send with an unknown outcome. A send may have one duplicate for each kill
  while it was in flight. In a cluster, duplicates are also allowed during and shortly after a
  fault. A request timeout, as on a busy machine, counts as a fault.
- A producer without retries may store a duplicate only if its library reports a resend.
- Committed offsets never decrease, neither in OffsetFetch responses nor in the positions at which
  group members resume.
- Every send of a producer with unlimited retries is eventually acknowledged, unless the Java client
  keeps it behind a batch that later ones have overtaken (`java_clients`).
- Each record is at the offset in its delivery report. A report has no offset if the delivery is
  inferred from the success of a later batch; such a record must still be stored.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from math import inf

from msgspec.structs import replace

from tests.programs.chaos.cluster_figures import Period, faults
from tests.programs.chaos.history import NEMESIS, RESEND
from tidings.challenge.checker.history import Event
from tidings.challenge.checker.kafka import check
from tidings.challenge.checker.operations import MessageValue, Operation, read_operations
from tidings.challenge.checker.verdict import Verdict
from tidings.types import Json

IDEMPOTENT = "idempotent"
"""The topic of idempotent producers with unlimited retries."""

RETRYING = "retrying"
"""The topic of non-idempotent producers with unlimited retries."""

ONCE = "once"
"""The topic of producers without retries."""

BLOCKED = "the Java client is resending a batch that later ones have overtaken"
"""The only error with which a producer with unlimited retries may give up a send."""

RECOVERY_S = 30.0
"""The time after a cluster fault during which requests may time out and be retried."""


@dataclass(frozen=True, slots=True)
class Judgement:
    """The verdict on a history."""

    history: list[Event]
    """The checked history, including the inferred duplicate sends."""
    verdict: Verdict
    violations: list[str]
    """Violations of the additional rules."""
    duplicate_count: int
    """The number of inferred duplicate sends."""
    inferred_count: int = 0
    """Delivery reports without an offset."""

    @property
    def is_valid(self) -> bool:
        """Whether there are no violations."""
        return self.verdict.valid and not self.violations

    def lines(self) -> Iterator[str]:
        """Describe the violations."""
        for name in self.verdict.bad:
            yield f"{name}: {self.verdict.anomaly_counts[name]}"
            for anomaly in self.verdict.anomalies[name][:5]:
                yield f"  {anomaly.sentence}; events {anomaly.event_indexes[:8]}"
        yield from self.violations


def judge(history: Sequence[Event], request_timeout_s: float = inf) -> Judgement:
    """Check a history. `request_timeout_s` is the clients' request timeout."""
    violations = [
        f"{event.f}: {event.value}"
        for event in history
        if event.process == NEMESIS and event.f == "complaint"
    ]
    inferred_count = sum(offset is None for *_, offset in _delivery_reports(history))
    history, misreported = _check_reports(history)
    operations = read_operations(history)
    violations += misreported
    violations += _unacknowledged(operations)
    violations += _check_commits(operations)
    duplicates = _find_duplicates(operations, _resent_messages(history, operations))
    fault_periods = [*faults(history), *_timed_out_sends(operations, request_timeout_s)]
    attempts, unexplained = _explain_duplicates(history, operations, duplicates, fault_periods)
    explained = list(_with_attempts(history, attempts, duplicates))
    duplicate_count = sum(map(len, attempts.values()))
    return Judgement(
        explained, check(explained), violations + unexplained, duplicate_count, inferred_count
    )


def _delivery_reports(
    history: Sequence[Event],
) -> Iterator[tuple[int, str, MessageValue, int | None]]:
    """Yield the position, key, message and offset of each successful delivery report."""
    for position, event in enumerate(history):
        if event.f == "send" and event.type == "ok":
            ((_, key, (offset, message)),) = event.value
            yield position, key, message, offset


def _check_reports(history: Sequence[Event]) -> tuple[list[Event], list[str]]:
    """Return the history with the missing offsets filled in, and the reports that are wrong."""
    read_at: dict[MessageId, set[int]] = defaultdict(set)
    message_at: dict[tuple[str, int], MessageValue] = {}
    for event in history:
        if event.f == "poll" and event.type == "ok":
            for key, records in event.value[0][1].items():
                for offset, message in records:
                    read_at[key, message].add(offset)
                    message_at[key, offset] = message
    completed = list(history)
    violations = []
    for position, key, message, offset in _delivery_reports(history):
        event, offsets = history[position], sorted(read_at[key, message])
        if offset is None and offsets:
            value = [["send", key, [offsets[0], message]]]
            completed[position] = replace(event, value=value)
        elif offset is None:
            violations.append(f"lost: message {message} of {key} was reported as delivered")
            completed[position] = replace(event, type="info", value=[["send", key, message]])
        elif offsets and offset not in offsets and (key, offset) in message_at:
            violations.append(
                f"reported offset: message {message} of {key} is at {offsets}, not at {offset}"
            )
    return completed, violations


def _unacknowledged(operations: Sequence[Operation]) -> list[str]:
    return [
        f"unacknowledged: {operation.completion.value} of process {operation.process}: "
        f"{operation.completion.error or 'no result'}"
        for operation in operations
        if operation.type != "ok"
        and operation.completion.error != BLOCKED
        and any(key.startswith((IDEMPOTENT, RETRYING)) for key in operation.sends)
    ]


MessageId = tuple[str, MessageValue]
"""Identifies a message across all partitions."""


def _timed_out_sends(operations: Sequence[Operation], request_timeout_s: float) -> Iterator[Period]:
    """Yield the periods of timed-out sends, after which a client resends all its requests."""
    for operation in operations:
        begin_s, end_s = operation.invocation.time / 1e9, operation.completion.time / 1e9
        if operation.sends and end_s - begin_s >= request_timeout_s:
            yield Period(begin_s, end_s, "request timeout")


def _explain_duplicates(
    history: Sequence[Event],
    operations: Sequence[Operation],
    duplicates: dict[MessageId, dict[int, str]],
    fault_periods: Sequence[Period],
) -> tuple[dict[int, list[str]], list[str]]:
    """Return the inferred duplicates by the position of their send, and any violations."""
    kills = [position for position, event in enumerate(history) if event.f == "kill"]
    violations = []
    attempts: dict[int, list[str]] = {}
    for operation in operations:
        for key, batch in operation.sends.items():
            labels = duplicates.get((key, batch.messages[0]))
            if labels is None:
                continue
            attempts[operation.invoked_at] = [name for name in labels.values() if name]
            kill_count = sum(operation.invoked_at < kill < operation.completed_at for kill in kills)
            in_flight = history[operation.invoked_at : operation.completed_at]
            resend_count = sum(event.f == RESEND and event.value == key for event in in_flight)
            is_explained = len(labels) <= 1 + kill_count + resend_count
            if not is_explained and not _overlaps_fault(operation, fault_periods):
                violations.append(
                    f"duplicates: message {batch.messages[0]} of {key} is at offsets "
                    f"{', '.join(map(str, labels))}, with {kill_count} kills while in flight"
                )
    return attempts, violations


def _overlaps_fault(operation: Operation, fault_periods: Sequence[Period]) -> bool:
    """Whether a cluster fault was active during a send or shortly before it."""
    begin_s = operation.invocation.time / 1e9 - RECOVERY_S
    return any(
        period.overlaps(begin_s, operation.completion.time / 1e9) for period in fault_periods
    )


def _resent_messages(history: Sequence[Event], operations: Sequence[Operation]) -> set[MessageId]:
    """Return the messages that were in flight when a resend to their partition was reported."""
    resends = [(index, event.value) for index, event in enumerate(history) if event.f == RESEND]
    return {
        (key, operation.sends[key].messages[0])
        for operation in operations
        for position, key in resends
        if key in operation.sends and operation.invoked_at < position < operation.completed_at
    }


def _find_duplicates(
    operations: Sequence[Operation], resent: set[MessageId]
) -> dict[MessageId, dict[int, str]]:
    """Return a label for each offset of a duplicated message, by key and message.

    The acknowledged offset, or else the first one, has the empty label.
    """
    offsets_of: dict[MessageId, dict[int, None]] = defaultdict(dict)
    for operation in operations:
        if operation.type != "ok":
            continue
        for key, batch in (*operation.sends.items(), *operation.polls.items()):
            for offset, message in zip(batch.offsets, batch.messages, strict=True):
                if key.startswith(RETRYING) or (key, message) in resent:
                    offsets_of[key, message].setdefault(offset)
    acknowledged = {
        (key, batch.messages[0]): batch.offsets[0]
        for operation in operations
        if operation.type == "ok"
        for key, batch in operation.sends.items()
    }
    return {
        (key, message): {
            offset: "" if offset == first else f"{message} at {offset}" for offset in offsets
        }
        for (key, message), offsets in offsets_of.items()
        if len(offsets) > 1
        for first in [acknowledged.get((key, message), min(offsets))]
    }


def _with_attempts(
    history: Sequence[Event],
    attempts: dict[int, list[str]],
    duplicates: dict[MessageId, dict[int, str]],
) -> Iterator[Event]:
    """Yield the history with the inferred sends added, and polls relabeled to match."""
    process = 1 + max(
        (event.process for event in history if isinstance(event.process, int)), default=0
    )
    index = 0
    for position, event in enumerate(history):
        value = (
            _relabel_poll(event, duplicates)
            if event.f == "poll" and event.type == "ok"
            else event.value
        )
        yield _copy_event(event, index, event.process, value)
        index += 1
        for name in attempts.get(position, ()):
            ((_, key, _),) = event.value
            yield _copy_event(event, index, process, [["send", key, name]])
            process += 1
            index += 1


def _relabel_poll(event: Event, duplicates: dict[MessageId, dict[int, str]]) -> Json:
    ((_, polled),) = event.value
    return [
        [
            "poll",
            {
                key: [
                    [offset, duplicates.get((key, message), {}).get(offset, "") or message]
                    for offset, message in records
                ]
                for key, records in polled.items()
            },
        ]
    ]


def _copy_event(event: Event, index: int, process: int | str, value: Json) -> Event:
    return Event(
        index=index,
        time=event.time,
        type=event.type,
        process=process,
        f=event.f,
        value=value,
        error=event.error,
    )


@dataclass(slots=True)
class _CommitBounds:
    """The bounds on the committed offset of one key at a point in the history."""

    acknowledged: int = 0
    """The lowest offset that may still be returned or resumed from."""
    attempted: int = 0
    """The highest offset that any client tried to commit."""
    floors: dict[int, int] = field(default_factory=dict)
    """By process: the value of `acknowledged` at the start of its request or assignment."""


def _check_commits(operations: Sequence[Operation]) -> list[str]:
    """Check commits and fetched offsets in history order."""
    violations: list[str] = []
    commits: dict[str, _CommitBounds] = defaultdict(_CommitBounds)
    for event, operation in _in_order(operations):
        is_completion = event is not operation.invocation
        match operation.f:
            case "commit":
                for key, offset in operation.invocation.value.items():
                    commits[key].attempted = max(commits[key].attempted, offset)
                    if is_completion and event.type == "ok":
                        commits[key].acknowledged = max(commits[key].acknowledged, offset)
            case "committed" if is_completion and event.type == "ok":
                for key, offset in event.value.items():
                    violations += _check_bounds("fetched", operation, key, offset, commits[key])
                    commits[key].acknowledged = max(commits[key].acknowledged, offset)
            case "committed" | "subscribe" if not is_completion:
                for key in operation.invocation.value:
                    commits[key].floors[operation.process] = commits[key].acknowledged
            case "poll" if is_completion:
                for key, batch in operation.polls.items():
                    if operation.process in commits[key].floors:
                        first = batch.offsets[0]
                        violations += _check_bounds(
                            "resumed at", operation, key, first, commits[key]
                        )
                        del commits[key].floors[operation.process]
    return violations


def _in_order(operations: Sequence[Operation]) -> list[tuple[Event, Operation]]:
    """Return the invocations and completions in history order."""
    events = [(operation.invoked_at, operation.invocation, operation) for operation in operations]
    events += [
        (operation.completed_at, operation.completion, operation)
        for operation in operations
        if operation.completion is not operation.invocation
    ]
    return [(event, operation) for _, event, operation in sorted(events, key=lambda item: item[0])]


def _check_bounds(
    action: str, operation: Operation, key: str, offset: int, commits: _CommitBounds
) -> Iterator[str]:
    floor = commits.floors[operation.process]
    if not floor <= offset <= commits.attempted:
        yield (
            f"committed offset: process {operation.process} {action} {offset} of {key}, "
            f"outside the range from {floor} (acknowledged) to {commits.attempted} (attempted); "
            f"event {operation.completion.index}"
        )


def tally(history: Sequence[Event]) -> Counter[tuple[str, str]]:
    """Count operations by kind and outcome. The kind of a send is its topic."""
    return Counter(
        (next(iter(operation.sends)).partition("/")[0] if operation.sends else operation.f, kind)
        for operation in read_operations(history)
        for kind in [operation.type]
    )
