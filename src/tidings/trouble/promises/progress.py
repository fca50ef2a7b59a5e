"""Determines how much of its work an application has finished."""

from collections.abc import Sequence
from enum import IntEnum
from itertools import chain

from tidings.trouble.history.events import Event, What
from tidings.trouble.history.keys import Key
from tidings.trouble.promises.differences import Differences
from tidings.trouble.promises.flow import Flow
from tidings.trouble.promises.judge import verdict_of
from tidings.trouble.promises.promise import Commits, Promise
from tidings.trouble.promises.verdict import Breach, ignoring


class Progress(IntEnum):
    """The stages of an application's work."""

    WORKING = 0
    """Some inputs have no output, and would be delivered again after a restart."""
    SETTLING = 1
    """Only commits are missing, or the outputs of inputs that the group has already passed."""
    BROKEN = 2
    """The promise is certainly broken. Waiting can only reveal the kind of violation."""
    DONE = 3


def progress_of(promise: Promise, events: Sequence[Event], *, is_running: bool = False) -> Progress:
    """Return the progress that a history shows.

    Args:
        promise: What the application has to do.
        events: Its history.
        is_running: Whether a supervisor runs the application. Otherwise no more commits are
            expected once all members have left their groups.
    """
    return min(_progress(Flow(part, events), is_running=is_running) for part in promise.parts)


def _progress(flow: Flow, *, is_running: bool) -> Progress:
    promise, events = flow.promise, flow.events
    pairs = [pair for matched in flow.matches for pair in matched.pairs()]
    if promise.once and promise.sinks and any(len(outputs) > 1 for _, outputs in pairs):
        return Progress.DONE
    missing = list(flow.missing())
    if missing and is_running and _is_broken(flow):
        return Progress.BROKEN
    if not (missing and promise.sinks):
        progress = _progress_of_results(flow, is_running=is_running)
        if progress is not None:
            return progress
    if missing and not promise.sinks:
        is_received = all(flow.positions[r.topic].has_received(r) for _, r in missing)
        return Progress.SETTLING if is_received else Progress.WORKING
    if missing:
        # In a chain of applications, the first commits long before the last one writes.
        is_passed = promise.offsets and all(
            flow.is_lost(matched, record) and not _may_be_held(flow, matched.key)
            for matched, record in missing
        )
        return Progress.SETTLING if is_passed else Progress.WORKING
    if not flow.inputs:
        # A running command may have yet to write its own input.
        return Progress.WORKING if is_running else Progress.DONE
    if promise.commits is Commits.AWAITED and not promise.baseline and _has_uncommitted_work(flow):
        return Progress.WORKING  # Kafka Streams writes its results when it commits, every 30 s.
    if promise.commits is Commits.OPTIONAL:
        return Progress.DONE
    if not promise.offsets or (not is_running and _all_left(events)):
        return Progress.DONE
    if promise.source_traits.has_late_results and not all(map(flow.is_settled, flow.inputs)):
        return Progress.SETTLING
    is_removed = [record.removed is not None for record in flow.inputs if record.is_listed]
    if any(is_removed) and not all(is_removed):
        return Progress.SETTLING  # An outbox relay may send the remaining rows again.
    for record in chain(flow.inputs, *flow.transit.copies.values()):
        positions = flow.positions[record.topic]
        if record.is_withdrawn or record.is_listed or positions.has_passed(record):
            continue
        # Without sinks, only commits show that the application has processed what it received.
        if positions.has_groups or not promise.sinks:
            return Progress.SETTLING
    return Progress.DONE


def _progress_of_results(flow: Flow, *, is_running: bool) -> Progress | None:
    """Return the application's progress if its outputs differ from the baseline; otherwise None."""
    baseline = flow.promise.baseline
    if baseline is None or baseline.ends_at_stop:
        return None
    differences = Differences(flow)
    awaited = [entry for entry in differences.all if entry.kind is not Breach.REPEATED]
    awaited = [d for d in awaited if set(map(ignoring, d.subjects)) - set(baseline.unawaited)]
    if not awaited:
        return None
    if is_running and verdict_of(flow).counts.keys() & {Breach.EARLY, Breach.DISORDERED}:
        return Progress.BROKEN
    # A row that differs beside a missing one may be its entry in an outbox.
    is_held = len({difference.kind for difference in awaited}) > 1
    may_follow = (baseline.has_stages or is_held) and not all(entry.doubt for entry in awaited)
    # A baseline without the dead letters may explain the difference, once this run has ended.
    inputs = {entry.inputs[0].content for entry in awaited if len(entry.inputs) == 1}
    may_follow &= not differences.unhandled or not inputs <= differences.unhandled
    is_settled = all(map(flow.is_settled, flow.inputs))
    return Progress.SETTLING if is_settled and not may_follow else Progress.WORKING


def _has_uncommitted_work(flow: Flow) -> bool:
    has_group = any(event.what is What.JOINED for event in flow.events)
    return has_group and flow.promise.offsets and not all(map(flow.is_settled, flow.inputs))


def _may_be_held(flow: Flow, key: Key) -> bool:
    """Whether a record may be waiting for a listener that starts late, or for an outbox relay."""
    return key in flow.transit.unread or key in flow.parallel_outputs


def _is_broken(flow: Flow) -> bool:
    verdict = verdict_of(flow)
    if verdict.counts.keys() & {Breach.EARLY, Breach.DISORDERED} and not flow.transit.unread:
        return True
    # If its output came now, a record that the group has passed would have been committed early.
    return flow.promise.forbids_early_commits and any(
        matched.is_exact
        and not flow.handovers(matched.key)
        and not _may_be_held(flow, matched.key)
        and flow.has_passed(record)
        and (record.is_listed or len(flow.positions[record.topic].commits) == 1)
        for matched, record in flow.missing()
    )


def _all_left(events: Sequence[Event]) -> bool:
    """Whether groups had members, and all of them have left."""
    is_present: dict[tuple[str, str], bool] = {}
    for event in events:
        if event.what in {What.JOINED, What.LEFT}:
            is_present[event.group, event.member] = event.what is What.JOINED
    return bool(is_present) and not any(is_present.values())
