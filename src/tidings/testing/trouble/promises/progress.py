"""Knows whether an application has done all that it had to do."""

from collections.abc import Sequence

from tidings.testing.trouble.history.events import Event, What
from tidings.testing.trouble.promises.commits import commits_of
from tidings.testing.trouble.promises.judge import superseded
from tidings.testing.trouble.promises.matching import match
from tidings.testing.trouble.promises.promise import Promise
from tidings.testing.trouble.promises.records import Placed, Topics

PATIENCE_S = 10.0
"""How long an application may do nothing that a broker sees, before it counts as done."""


def is_done(promise: Promise, events: Sequence[Event]) -> bool:
    """Whether nothing is left to do: each input has an output, and the offsets are committed.

    Offsets may stay as they are when all members have left their groups. If there are two outputs
    where one was promised, nothing that is left to do can mend it.
    """
    topics = Topics(events)
    inputs = topics.records_of(promise.source)
    optional = superseded(topics, inputs)
    matched = match(promise, inputs, topics.records_of(promise.sink))
    if promise.once and any(len(outputs) > 1 for each in matched for outputs in each.outputs):
        return True
    for each in matched:
        for record, outputs in zip(each.inputs, each.outputs, strict=True):
            if not outputs and not record.is_withdrawn and id(record) not in optional:
                return False
    if not promise.offsets or has_ended(events):
        return True
    groups = commits_of(events, topics, promise.source)
    if promise.group:
        groups = {promise.group: groups.get(promise.group, {})}
    ends = _ends(inputs)
    return all(
        commits.get(partition) is not None and commits[partition][-1].offset >= end
        for commits in groups.values()
        for partition, end in ends.items()
    )


def has_ended(events: Sequence[Event]) -> bool:
    """Whether groups had members, and all of them have left."""
    present: dict[tuple[str, str], bool] = {}
    for event in events:
        if event.what in {What.JOINED, What.LEFT}:
            present[event.group, event.member] = event.what is What.JOINED
    return bool(present) and not any(present.values())


def _ends(inputs: Sequence[Placed]) -> dict[int, int]:
    """Return the offset after the last committed record, by partition."""
    return {each.partition: each.offset + 1 for each in inputs if not each.is_withdrawn}
