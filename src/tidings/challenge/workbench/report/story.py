"""Explains an anomaly through its events: the sends, the polls, and the missing records.

The checker names the events that prove an anomaly. A story adds related events: the sends of the
affected records, and later polls of the same key.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final

import msgspec

from tidings.challenge.checker.history import Event
from tidings.challenge.checker.operations import Operation, describe, hashable_message, plain
from tidings.challenge.checker.verdict import Anomaly
from tidings.challenge.workbench.report.record import RunRecord
from tidings.types import Json

STORIES_MAX: Final = 5
"""Maximum number of explained instances per anomaly. All instances are counted."""

SENDERS_MAX: Final = 6
LATER_POLLS_MAX: Final = 3
STEPS_MAX: Final = 16
WINDOW_MARGIN_S: Final = 0.05
"""The extra time that a message diagram shows before and after a story."""

WINDOW_S_MAX: Final = 2.0

MEANINGS: Final = {
    "lost-write": "A record took effect, and no successful poll returned it, although polls got at "
    "least as far as its offset.",
    "unseen": "The final polls and the acknowledged sends do not match. Usually an acknowledged "
    "record is lost, or some node never learned of it.",
    "duplicate": "One message was seen at several offsets of its key. Either a send was applied "
    "twice, or the replies disagree about its offset.",
    "inconsistent-offsets": "Clients saw different messages at the same offset of the same key.",
    "phantom": "A poll returned a message that nobody sent to its key.",
    "G1a": "A poll returned a message whose send had definitely failed.",
    "precommitted-read": "A transaction polled what it had itself sent and not yet committed.",
    "int-poll-skip": "One poll returned two records in a row, although the log has another record "
    "between them.",
    "int-nonmonotonic-poll": "One poll returned a record twice, or in another order than the log "
    "has them.",
    "poll-skip": "The log has a record between the end of one poll and the start of the client's "
    "next poll of that key.",
    "nonmonotonic-poll": "A client's poll began with a record that is not after the end of its "
    "previous poll in the log.",
    "int-send-skip": "Other records lie between two sends of one transaction.",
    "int-nonmonotonic-send": "The log has two sends of one transaction in reverse order.",
    "nonmonotonic-send": "The log has two sends of one client in reverse order.",
}
"""The explanation of each anomaly. All cycle anomalies share `CYCLE_MEANING`."""

CYCLE_MEANING: Final = (
    "Operations depend on each other in a cycle: each one observed or followed the previous "
    "one, so no serial order explains the responses."
)


@dataclass(frozen=True, slots=True)
class StoryStep:
    """One event of a story."""

    event: Event
    who: str
    text: str
    pairs: list[tuple[int, Json]]
    """The (offset, message) pairs of the affected key in this event."""

    @property
    def is_poll(self) -> bool:
        """Whether the event is a poll."""
        return self.event.f == "poll"


@dataclass(frozen=True, slots=True)
class Story:
    """The explanation of one anomaly."""

    anomaly: Anomaly
    steps: list[StoryStep]
    """The steps, in chronological order."""
    left_out: int
    """The number of further events that are not shown."""
    missing: str
    """Describes the missing records. May be empty."""
    source: str
    """Says which nodes gave the replies that contradict each other. May be empty."""

    @property
    def window_s(self) -> tuple[float, float]:
        """The time range that the story's message diagram shows initially."""
        last_s = self.steps[-1].event.time / 1e9 if self.steps else 0.0
        first_s = min((step.event.time for step in self.steps), default=0) / 1e9
        first_s = max(first_s, last_s - WINDOW_S_MAX)
        return max(0.0, first_s - WINDOW_MARGIN_S), last_s + WINDOW_MARGIN_S


class StoryBuilder:
    """Builds the stories of one run."""

    def __init__(self, run: RunRecord) -> None:
        self._run = run
        self._operation_of = {op.completion.index: op for op in run.operations}
        self._sends: dict[tuple[str, str], Operation] = {}
        self._polls: dict[str, list[Operation]] = {}
        affected_keys = {
            a.key for instances in run.verdict.anomalies.values() for a in instances if a.key
        }
        for operation in run.operations:
            for key, batch in operation.sends.items():
                if key in affected_keys:
                    for message in batch.messages:
                        self._sends[key, describe(message)] = operation
            for key in operation.polls:
                if key in affected_keys and operation.type == "ok":
                    self._polls.setdefault(key, []).append(operation)

    def stories(self, anomalies: Iterable[Anomaly]) -> Iterator[Story]:
        """Yield the stories of the first `STORIES_MAX` anomalies."""
        for anomaly, _ in zip(anomalies, range(STORIES_MAX), strict=False):
            yield self.build(anomaly)

    def build(self, anomaly: Anomaly) -> Story:
        """Return the story of one anomaly."""
        operations = dict.fromkeys(self._proof(anomaly))
        operations.update(dict.fromkeys(self._senders(anomaly)))
        if anomaly.name in {"unseen", "lost-write"}:
            operations.update(dict.fromkeys(self._later_polls(anomaly)))
        ordered = sorted(operations, key=lambda op: op.completion.time)
        steps = [self._step(operation, anomaly.key) for operation in ordered[:STEPS_MAX]]
        left_out = len(ordered) - len(steps)
        return Story(anomaly, steps, left_out, self._missing(anomaly), self._source(anomaly))

    def _missing(self, anomaly: Anomaly) -> str:
        key = anomaly.key or ""
        match anomaly.name:
            case "lost-write" | "unseen":
                lost = hashable_message(anomaly.messages[0])
                if any(lost in poll.polls[key].messages for poll in self._polls.get(key, [])):
                    return ""
                return f"Message {describe(lost)} is missing from every successful poll."
            case "poll-skip" | "int-poll-skip":
                polls = list(self._proof(anomaly))[: 2 if anomaly.name == "poll-skip" else 1]
                polled = {offset for poll in polls for offset in poll.polls[key].offsets}
                offsets = [offset for offset in anomaly.offsets if offset not in polled]
                subject = "Offset {} is" if len(offsets) == 1 else "Offsets {} are"
                place = "the poll" if len(polls) == 1 else "both polls"
                return f"{subject.format(ranges(offsets))} missing from {place}." if offsets else ""
            case _:
                return ""

    def _source(self, anomaly: Anomaly) -> str:
        nodes = {self._run.node_of(operation.process) for operation in self._proof(anomaly)}
        if anomaly.name not in {"inconsistent-offsets", "duplicate"} or None in nodes:
            return ""
        names = " and ".join(sorted(map(str, nodes)))
        if len(nodes) == 1:
            return f"All of these replies about the offset came from one node, {names}."
        return f"These replies about the offset came from different nodes, {names}."

    def _proof(self, anomaly: Anomaly) -> Iterator[Operation]:
        for index in anomaly.event_indexes:
            if index in self._operation_of:
                yield self._operation_of[index]

    def _senders(self, anomaly: Anomaly) -> Iterator[Operation]:
        for message in anomaly.messages[:SENDERS_MAX]:
            text = msgspec.json.encode(message).decode()
            sender = self._sends.get((anomaly.key or "", text))
            if sender is not None:
                yield sender

    def _later_polls(self, anomaly: Anomaly) -> Iterator[Operation]:
        """Yield later polls that returned records beyond the lost record."""
        sent_ns = max((op.completion.time for op in self._senders(anomaly)), default=0)
        lowest = min(anomaly.offsets, default=0)
        count = 0
        for operation in self._polls.get(anomaly.key or "", []):
            batch = operation.polls[anomaly.key or ""]
            if operation.invocation.time > sent_ns and batch.highest_offset() > lowest:
                yield operation
                count += 1
            if count == LATER_POLLS_MAX:
                return

    def _step(self, operation: Operation, key: str | None) -> StoryStep:
        pairs = [
            (offset, plain(message))
            for batches in (operation.sends, operation.polls)
            for name, batch in batches.items()
            if name == key
            for offset, message in zip(batch.offsets, batch.messages, strict=True)
        ]
        event = operation.completion
        return StoryStep(event, self._run.who(event.process), narrate(operation, key), pairs)


def narrate(operation: Operation, key: str | None) -> str:
    """Describe what an operation did with `key`, or with all keys if it is None."""
    parts = [
        f"sent message {describe(message)} to key {name}"
        for name, batch in operation.sends.items()
        if key in {None, name}
        for message in batch.messages
    ]
    offsets = [
        offset
        for name, batch in operation.sends.items()
        if key in {None, name}
        for offset in batch.offsets
    ]
    for name, batch in operation.polls.items():
        if key in {None, name}:
            result = f"got offsets {ranges(batch.offsets)}" if batch.offsets else "got nothing"
            start = operation.completion.requested_offsets.get(name)
            request = "" if start is None else f" from offset {start}"
            parts.append(f"polled key {name}{request} and {result}")
    actions = ", ".join(parts) or operation.f
    match operation.type:
        case "ok" if parts and offsets:
            return f"{actions}, and got offset {ranges(offsets)}"
        case "fail":
            return f"{actions}, and got a definite error: {operation.completion.error}"
        case "info":
            return f"{actions}, with an unknown outcome"
        case _:
            return actions


def ranges(offsets: Sequence[int], shown_max: int = 8) -> str:
    """Format offsets in the given order, collapsing consecutive ones into ranges."""
    runs: list[list[int]] = []
    for offset in offsets:
        if runs and offset == runs[-1][1] + 1:
            runs[-1][1] = offset
        else:
            runs.append([offset, offset])
    parts = [str(a) if a == b else f"{a}\u2013{b}" for a, b in runs[:shown_max]]
    return ", ".join(parts) + (
        f" and {len(runs) - shown_max} more" if len(runs) > shown_max else ""
    )


def meaning(name: str) -> str:
    """Return the explanation of the named anomaly."""
    return MEANINGS.get(name, CYCLE_MEANING)
