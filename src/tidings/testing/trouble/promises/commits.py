"""Checks that offsets were committed after processing, and that the last commit is complete.

A broker cannot see processing, only its result: a record counts as processed once its first output
is in the sink. A commit inside a transaction takes effect when the transaction commits, as do the
outputs.
"""

from collections import defaultdict
from collections.abc import Sequence
from typing import NamedTuple

from tidings.testing.trouble.history.events import Event, What
from tidings.testing.trouble.promises.losses import name_of
from tidings.testing.trouble.promises.matching import Matched
from tidings.testing.trouble.promises.promise import Promise
from tidings.testing.trouble.promises.records import LoggedRecord, Topics
from tidings.testing.trouble.promises.verdict import Breach, Verdict, Violation


class Commit(NamedTuple):
    """A committed offset that took effect."""

    effect: int
    """The index of the event at which the commit took effect."""
    event: int
    offset: int


class _Processed(NamedTuple):
    """An input that has outputs."""

    matched: Matched
    record: LoggedRecord
    outputs: Sequence[LoggedRecord]


def commits_of(
    events: Sequence[Event], topics: Topics, source: str
) -> dict[str, dict[int, list[Commit]]]:
    """Return a topic's commits by group and partition, in the order in which they took effect."""
    groups: dict[str, dict[int, list[Commit]]] = defaultdict(lambda: defaultdict(list))
    for index, event in enumerate(events):
        if event.what is What.COMMITTED and event.topic == source:
            effect = topics.end_of(index)
            if effect is not None:
                groups[event.group][event.partition].append(Commit(effect, index, event.first))
    for partitions in groups.values():
        for commits in partitions.values():
            commits.sort()
    return groups


def judge_commits(
    promise: Promise,
    events: Sequence[Event],
    matches: Sequence[Matched],
    commits: dict[int, list[Commit]],
    verdict: Verdict,
) -> None:
    """Add the early and late commits of one group. `commits` are by partition."""
    partitions: dict[int, list[_Processed]] = defaultdict(list)
    for matched in matches:
        for record, outputs in matched.pairs():
            if outputs and matched.is_exact and not record.is_withdrawn:
                partitions[record.partition].append(_Processed(matched, record, outputs))
    for partition, processed in partitions.items():
        processed.sort(key=lambda entry: entry.record.offset)
        if commits.get(partition):
            _judge_early(promise, events, processed, commits[partition], verdict)
            _judge_late(promise, events, processed, commits[partition][-1], verdict)


def _judge_early(
    promise: Promise,
    events: Sequence[Event],
    processed: Sequence[_Processed],
    commits: Sequence[Commit],
    verdict: Verdict,
) -> None:
    """Compare each input's first output with the first commit above the input."""
    index = 0
    for commit in commits:
        while index < len(processed) and processed[index].record.offset < commit.offset:
            matched, record, outputs = processed[index]
            index += 1
            if outputs[0].visible > commit.effect:
                how = events[outputs[0].event].words
                verdict.add(
                    Violation(
                        kind=Breach.EARLY,
                        sentence=f"{_committer(events[commit.event])} committed offset "
                        f"{commit.offset} before {name_of(promise, matched, record)} had its "
                        "output: a crash in between would lose the record"
                        + (f". The output was written {how}" if how else ""),
                        locations=(record.location,),
                        events=(commit.event, outputs[0].visible),
                    )
                )


def _judge_late(
    promise: Promise,
    events: Sequence[Event],
    processed: Sequence[_Processed],
    last: Commit,
    verdict: Verdict,
) -> None:
    """Find records that were processed before the last commit, but that it does not cover.

    The application is not to blame for a record that was delivered again since its output, nor if
    it tried to commit the record later and failed, nor if its process ended before it could.
    """
    committed = events[last.event]
    attempted = last.offset
    for event in events[last.event :]:
        if event.what is What.RESTARTED:
            return
        is_attempt = event.what in (What.REFUSED, What.COMMITTED) and event.group == committed.group
        if is_attempt and _is_same_partition(event, committed):
            attempted = max(attempted, event.first)
    deliveries = _last_deliveries(events, last)
    for matched, record, outputs in processed:
        delivery = deliveries.get(record.offset, -1)
        visible = next((out.visible for out in outputs if out.visible > delivery), last.event)
        if record.offset >= attempted and visible < last.event:
            verdict.add(
                Violation(
                    kind=Breach.LATE,
                    sentence=f"{_committer(committed)} last committed offset {last.offset}, "
                    f"although {name_of(promise, matched, record)} had its output: a restart would "
                    "process the record again. The offset to commit is that of the next record",
                    locations=(record.location,),
                    events=(visible, last.event),
                )
            )


def _last_deliveries(events: Sequence[Event], commit: Commit) -> dict[int, int]:
    """Return, for offsets from a commit's on, the index of their last fetch before the commit."""
    return {
        offset: index
        for index, event in enumerate(events[: commit.event])
        if event.what is What.FETCHED and _is_same_partition(event, events[commit.event])
        for offset in range(max(event.first, commit.offset), event.last + 1)
    }


def _is_same_partition(event: Event, other: Event) -> bool:
    return (event.topic, event.partition) == (other.topic, other.partition)


def _committer(event: Event) -> str:
    return f"group {event.group}" + (f" (client {event.client})" if event.client else "")
