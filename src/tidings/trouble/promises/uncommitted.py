"""Finds processed records that a supervised application never commits.

`commits` compares a partition's last commit with the outputs before it. That check misses a
partition without any commit, and any work after the last commit. This module judges those records.
A missing commit may still be on its way, so two conditions apply. A supervisor must have waited for
the application and then stopped it. The application must also have had a chance to commit: it
committed something else later, or left its group in an orderly way. Records whose commit trouble
may have prevented are not judged.
"""

from collections.abc import Mapping, Sequence

from tidings.trouble.history.events import SESSION_TIMED_OUT, Event, What
from tidings.trouble.promises.commits import ProcessedRecord, committer_of
from tidings.trouble.promises.flow import Flow
from tidings.trouble.promises.losses import name_of
from tidings.trouble.promises.positions import Commit
from tidings.trouble.promises.verdict import Breach, Verdict, Violation

NEVER_COMMITTED = "the last offsets, because the application was stopped before it committed them"

_DISTURBANCES = (What.REFUSED, What.RESTARTED, What.RESUMED, What.TROUBLE, What.JOINED)


def judge_uncommitted(
    flow: Flow, processed: Sequence[ProcessedRecord], group: str, verdict: Verdict
) -> None:
    """Add the records of one partition that had their output, but were never committed."""
    events, (topic, partition, _) = flow.events, processed[0].record.location
    stop = next((i for i, event in enumerate(events) if event.what is What.STOPPED), None)
    if stop is None:
        return
    positions = flow.positions[topic]
    commits = positions.commits[group]
    own = commits.get(partition, [])
    last_disturbance = max(
        (index for index, event in enumerate(events[:stop]) if event.what in _DISTURBANCES),
        default=-1,
    )
    first_calm_offset = 1 + max(
        (
            event.last
            for event in events[: last_disturbance + 1]
            if event.what is What.FETCHED and (event.topic, event.partition) == (topic, partition)
        ),
        default=-1,
    )
    chances = _chances(events, group, commits)
    for matched, record, _ in processed:
        output = matched.outputs[matched.inputs.index(record)][0]
        is_judged_by_commits = bool(own) and output.visible < own[-1].event
        if is_judged_by_commits or record.offset < first_calm_offset:
            continue
        if positions.has_tried_to_pass(record):
            continue
        chance = next((index for index in chances if index > output.visible), None)
        if chance is None:
            if NEVER_COMMITTED not in verdict.notes:
                verdict.notes.append(NEVER_COMMITTED)
            continue
        action = "left" if events[chance].what is What.LEFT else "committed other partitions"
        state = f"last committed offset {own[-1].offset}" if own else "never committed an offset"
        verdict.add(
            Violation(
                kind=Breach.LATE,
                sentence=f"{committer_of(events[chance])} {action} after "
                f"{name_of(flow.promise, matched, record)} had its output, but {state} of that "
                "partition: a restart would process the record again",
                locations=(record.location,),
                events=(output.visible, chance),
            )
        )


def _chances(
    events: Sequence[Event], group: str, commits: Mapping[int, Sequence[Commit]]
) -> list[int]:
    """Return the indexes of the events at which a group had a chance to commit, in order.

    These events are the commits of new offsets, and the orderly departures of members.
    """
    # Automatic commits repeat their offsets. Only the first shows that a commit was due.
    advances = {
        (partition, commit.offset): commit.event
        for partition, entries in commits.items()
        for commit in reversed(entries)
    }
    members = {events[index].member for index in advances.values()}
    departures = [
        index
        for index, event in enumerate(events)
        if (event.what, event.group) == (What.LEFT, group)
        and event.member in members
        and event.words != SESSION_TIMED_OUT
    ]
    return sorted((*advances.values(), *departures))
