"""Judges whether offsets were committed after processing, and only then.

A broker cannot see that a record was processed. It sees the record's output: a record counts as
processed from the moment at which its first output is in the sink. A commit within a transaction
counts from the moment at which the transaction is committed, as the outputs do.
"""

from collections import defaultdict
from collections.abc import Sequence

from tidings.testing.trouble.history.events import Event, What
from tidings.testing.trouble.promises.losses import name_of
from tidings.testing.trouble.promises.matching import Matched
from tidings.testing.trouble.promises.promise import Promise
from tidings.testing.trouble.promises.records import Placed, Topics
from tidings.testing.trouble.promises.verdict import Breach, Broken, Verdict

_Output = tuple[Sequence[Placed], Matched, Placed]
"""An input after its outputs, the first one first."""


class Commit:
    """An offset that took effect."""

    def __init__(self, event: int, effect: int, offset: int) -> None:
        """Note the event, and the one from which on it counts."""
        self.event = event
        self.effect = effect
        self.offset = offset


def commits_of(
    events: Sequence[Event], topics: Topics, source: str
) -> dict[str, dict[int, list[Commit]]]:
    """Return what each group committed in a topic, by partition, in order of its effect."""
    found: dict[str, dict[int, list[Commit]]] = defaultdict(lambda: defaultdict(list))
    for index, event in enumerate(events):
        if event.what is What.COMMITTED and event.topic == source:
            effect = topics.end_of(index)
            if effect is not None:
                commit = Commit(index, effect, event.first)
                found[event.group][event.partition].append(commit)
    for partitions in found.values():
        for commits in partitions.values():
            commits.sort(key=lambda commit: (commit.effect, commit.event))
    return found


def judge_commits(
    promise: Promise,
    events: Sequence[Event],
    matched: Sequence[Matched],
    commits: dict[int, list[Commit]],
    verdict: Verdict,
) -> None:
    """Add commits of one group, by partition, that came before the output, or stopped below it."""
    outputs: dict[int, list[_Output]] = defaultdict(list)
    for each in matched:
        for record, found in zip(each.inputs, each.outputs, strict=True):
            if found and each.is_exact and not record.is_withdrawn:
                outputs[record.partition].append((found, each, record))
    for partition, processed in outputs.items():
        processed.sort(key=lambda output: output[2].offset)
        if commits.get(partition):
            _judge_early(promise, events, processed, commits[partition], verdict)
            _judge_late(promise, events, processed, commits[partition][-1], verdict)


def _judge_early(
    promise: Promise,
    events: Sequence[Event],
    outputs: Sequence[_Output],
    commits: Sequence[Commit],
    verdict: Verdict,
) -> None:
    """Compare each output with the first commit above its input."""
    highest = -1
    place = 0
    for commit in commits:
        if commit.offset <= highest:
            continue
        highest = commit.offset
        while place < len(outputs) and outputs[place][2].offset < highest:
            found, matched, record = outputs[place]
            place += 1
            if found[0].visible > commit.effect:
                verdict.add(
                    Broken(
                        kind=Breach.EARLY,
                        sentence=f"{_who(events[commit.event])} committed offset {commit.offset} "
                        f"before {name_of(promise, matched, record)} had its output: after a "
                        f"crash in between, the record is lost{_why(events[found[0].event])}",
                        places=(record.place,),
                        events=(commit.event, found[0].visible),
                    )
                )


def _why(written: Event) -> str:
    """Return what else is known of a write that came too late."""
    return f". The output was written {written.words}" if written.words else ""


def _judge_late(
    promise: Promise,
    events: Sequence[Event],
    outputs: Sequence[_Output],
    last: Commit,
    verdict: Verdict,
) -> None:
    """Look for records that the group had processed, and did not count, when it last committed.

    A record that has come again since its output, after a rebalance, is not processed yet.
    """
    received = _received(events, outputs[0][2], last)
    for found, matched, record in outputs:
        since = received.get(record.offset, -1)
        visible = next((each.visible for each in found if each.visible > since), last.event)
        if record.offset >= last.offset and visible < last.event:
            verdict.add(
                Broken(
                    kind=Breach.LATE,
                    sentence=f"{_who(events[last.event])} committed offset {last.offset} last, "
                    f"though {name_of(promise, matched, record)} had its output: after a restart, "
                    "the record is processed again. The offset to commit is that of the next "
                    "record",
                    places=(record.place,),
                    events=(visible, last.event),
                )
            )


def _received(events: Sequence[Event], one: Placed, last: Commit) -> dict[int, int]:
    """Return when the member that committed last had received the records from that offset on.

    `one` is a record of the partition.
    """
    received: dict[int, int] = {}
    client = events[last.event].client
    for index, event in enumerate(events[: last.event]):
        is_there = (event.topic, event.partition) == (one.topic, one.partition)
        if event.what is What.FETCHED and is_there and event.client == client:
            for offset in range(max(event.first, last.offset), event.last + 1):
                received[offset] = index
    return received


def _who(event: Event) -> str:
    return f"group {event.group}" + (f" (client {event.client})" if event.client else "")
