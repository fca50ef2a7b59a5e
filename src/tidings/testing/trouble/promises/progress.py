"""Determines how much of its work an application has finished."""

from collections.abc import Sequence
from enum import IntEnum

from tidings.testing.trouble.history.events import Event, What
from tidings.testing.trouble.promises.judge import superseded
from tidings.testing.trouble.promises.matching import match
from tidings.testing.trouble.promises.positions import GroupPositions
from tidings.testing.trouble.promises.promise import Promise
from tidings.testing.trouble.promises.records import Topics


class Progress(IntEnum):
    """The stages of an application's work."""

    WORKING = 0
    """Some inputs have no output, and would be delivered again after a restart."""
    SETTLING = 1
    """Only commits are missing, or the outputs of inputs that the group has already passed."""
    DONE = 2


def progress_of(promise: Promise, events: Sequence[Event], *, is_running: bool = False) -> Progress:
    """Return the progress that a history shows.

    No more commits are expected once all members have left their groups, unless the application
    `is_running`. A duplicate that breaks the promise ends the work, since nothing can undo it.
    """
    topics = Topics(events)
    inputs = topics.records_of(promise.source)
    optional = superseded(topics, inputs)
    matches = match(promise, inputs, topics.records_of(promise.sink))
    pairs = [pair for matched in matches for pair in matched.pairs()]
    if promise.once and any(len(outputs) > 1 for _, outputs in pairs):
        return Progress.DONE
    positions = GroupPositions(promise, events, topics)
    missing = [
        record
        for record, outputs in pairs
        if not outputs and not record.is_withdrawn and id(record) not in optional
    ]
    if missing:
        # In a chain of applications, the first commits long before the last one writes.
        is_passed = promise.offsets and all(map(positions.has_passed, missing))
        return Progress.SETTLING if is_passed else Progress.WORKING
    if not inputs:
        # A running command may have yet to write its own input.
        return Progress.WORKING if is_running else Progress.DONE
    if not promise.offsets or not positions.has_groups or (not is_running and _all_left(events)):
        return Progress.DONE
    is_committed = all(positions.has_passed(record) for record in inputs if not record.is_withdrawn)
    return Progress.DONE if is_committed else Progress.SETTLING


def _all_left(events: Sequence[Event]) -> bool:
    """Whether groups had members, and all of them have left."""
    is_present: dict[tuple[str, str], bool] = {}
    for event in events:
        if event.what in {What.JOINED, What.LEFT}:
            is_present[event.group, event.member] = event.what is What.JOINED
    return bool(is_present) and not any(is_present.values())
