"""Checks that offsets were committed after processing, and that the last commit is complete.

A broker cannot see processing, only its result: a record counts as processed once its first output
is in the sink. A commit inside a transaction takes effect when the transaction commits, as do the
outputs. An output outside Kafka was written at some time between two readings, and the application
gets the benefit of the doubt.
"""

from collections import defaultdict
from collections.abc import Sequence
from typing import NamedTuple

from tidings.trouble.history.events import Event, What
from tidings.trouble.promises.flow import Flow
from tidings.trouble.promises.losses import name_of
from tidings.trouble.promises.matching import Matched
from tidings.trouble.promises.positions import Commit
from tidings.trouble.promises.promise import Promise
from tidings.trouble.promises.records import LoggedRecord
from tidings.trouble.promises.verdict import Breach, Verdict, Violation


class ProcessedRecord(NamedTuple):
    """An input that has outputs."""

    matched: Matched
    record: LoggedRecord
    outputs: Sequence[LoggedRecord]
    """The record's outputs, including its `Flow.handovers`. The earliest is first."""


def processed_by_partition(flow: Flow, source: str) -> list[list[ProcessedRecord]]:
    """Return the inputs that have outputs, for each partition of a source and by offset."""
    partitions: dict[int, list[ProcessedRecord]] = defaultdict(list)
    for entry in sorted(_processed(flow, source), key=lambda entry: entry.record.offset):
        partitions[entry.record.partition].append(entry)
    return list(partitions.values())


def judge_commits(
    flow: Flow, processed: Sequence[ProcessedRecord], group: str, verdict: Verdict
) -> None:
    """Add a group's early and late commits for the records of one partition."""
    topic, partition, _ = processed[0].record.location
    if commits := flow.positions[topic].commits[group].get(partition):
        if flow.promise.forbids_early_commits:
            _judge_early(flow.promise, flow.events, processed, commits, verdict)
        if flow.promise.forbids_late_commits:
            _judge_late(flow, processed, commits, verdict)


def judge_removals(flow: Flow, source: str, verdict: Verdict) -> None:
    """Add the records that left a listing, such as an outbox, before they had their output."""
    for matched, record, outputs in _processed(flow, source):
        if record.removed is not None and outputs[0].absent >= record.removed:
            verdict.add(
                Violation(
                    kind=Breach.EARLY,
                    sentence=f"{name_of(flow.promise, matched, record)} was removed before it had "
                    "its output: a crash in between would lose the record",
                    locations=(record.location,),
                    events=(record.removed, outputs[0].visible),
                )
            )


def _processed(flow: Flow, source: str) -> list[ProcessedRecord]:
    processed = []
    for matched in flow.matches:
        handovers = flow.handovers(matched.key)
        for record, outputs in matched.pairs():
            if record.topic == source and outputs and matched.is_exact and not record.is_withdrawn:
                earliest_first = sorted((*outputs, *handovers), key=lambda output: output.absent)
                processed.append(ProcessedRecord(matched, record, earliest_first))
    return processed


def _judge_early(
    promise: Promise,
    events: Sequence[Event],
    processed: Sequence[ProcessedRecord],
    commits: Sequence[Commit],
    verdict: Verdict,
) -> None:
    """Compare each input's first output with the first commit above the input."""
    index = 0
    for commit in commits:
        while index < len(processed) and processed[index].record.offset < commit.offset:
            matched, record, outputs = processed[index]
            index += 1
            if outputs[0].absent >= commit.effect:
                how = events[outputs[0].event].words
                verdict.add(
                    Violation(
                        kind=Breach.EARLY,
                        sentence=f"{committer_of(events[commit.event])} committed offset "
                        f"{commit.offset} before {name_of(promise, matched, record)} had its "
                        "output: a crash in between would lose the record"
                        + (f". The output was written {how}" if how else ""),
                        locations=(record.location,),
                        events=(commit.event, outputs[0].visible),
                    )
                )


def _judge_late(
    flow: Flow, processed: Sequence[ProcessedRecord], commits: Sequence[Commit], verdict: Verdict
) -> None:
    """Find records that were processed before the last commit, but remained uncommitted.

    Such a record is not a violation if it was delivered again after its output, if the application
    later tried to commit it and failed, or if the process ended before it could commit. It is not a
    violation either if another member has committed the record: a member that rejoins its group may
    still finish and commit older records, which only causes redeliveries.
    """
    promise, events, last = flow.promise, flow.events, commits[-1]
    committed = events[last.event]
    of_others = [other for other in commits if events[other.event].member != committed.member]
    attempted = max(commit.offset for commit in (last, *of_others))
    for event in events[last.event :]:
        if event.what is What.RESTARTED:
            return
        is_attempt = event.what in (What.REFUSED, What.COMMITTED) and event.group == committed.group
        if is_attempt and _is_same_partition(event, committed):
            attempted = max(attempted, event.first)
    deliveries = _last_deliveries(events, last)
    for matched, record, _ in processed:
        # Only an output shows that the work is complete; a handover may be its first half.
        outputs = matched.outputs[matched.inputs.index(record)]
        if flow.parallel_outputs and not _has_parallel_output(flow, matched, before=last.event):
            continue
        delivery = deliveries.get(record.offset, -1)
        visible = next((out.visible for out in outputs if out.absent >= delivery), last.event)
        if record.offset >= attempted and visible < last.event:
            verdict.add(
                Violation(
                    kind=Breach.LATE,
                    sentence=f"{committer_of(committed)} last committed offset {last.offset}, "
                    f"although {name_of(promise, matched, record)} had its output: a restart would "
                    "process the record again. The offset to commit is that of the next record",
                    locations=(record.location,),
                    events=(visible, last.event),
                )
            )


def _has_parallel_output(flow: Flow, matched: Matched, *, before: int) -> bool:
    """Whether an input had an output in every parallel sink before the event `before`."""
    outputs = flow.parallel_outputs.get(matched.key, ())
    return {o.topic for o in outputs if o.visible < before} == set(flow.promise.parallel_sinks)


def _last_deliveries(events: Sequence[Event], commit: Commit) -> dict[int, int]:
    """For each offset that a commit does not cover, return the index of its last earlier fetch."""
    return {
        offset: index
        for index, event in enumerate(events[: commit.event])
        if event.what is What.FETCHED and _is_same_partition(event, events[commit.event])
        for offset in range(max(event.first, commit.offset), event.last + 1)
    }


def _is_same_partition(event: Event, other: Event) -> bool:
    return (event.topic, event.partition) == (other.topic, other.partition)


def committer_of(event: Event) -> str:
    """Name the group and the client of an event."""
    return f"group {event.group}" + (f" (client {event.client})" if event.client else "")
