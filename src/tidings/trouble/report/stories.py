"""Selects the events that explain a violation.

A story consists of the events that prove the violation, the fetches and commits of the affected
records, their rows in the database, and the membership changes and trouble around them. The story
of a lost record begins with that record, and has the run's faults. Only shrinking can tell which of
them is the cause.
"""

from collections.abc import Sequence

import msgspec

from tidings.trouble.cluster.moments import LAYOUT_MOMENTS
from tidings.trouble.history.events import Event, What
from tidings.trouble.history.outputs import Medium, medium_of
from tidings.trouble.kinds import KINDS
from tidings.trouble.promises import Verdict, Violation
from tidings.trouble.promises.records import Topics
from tidings.trouble.promises.rows import Fact, facts_of
from tidings.trouble.promises.verdict import Breach
from tidings.trouble.report.sentences import describe_update, is_of_table, sentence_of

EVENTS_MAX = 24
"""The maximum number of events in a story. The events closest to the violation are kept."""

ROWS_MAX = 6
"""The maximum number of rows in a story."""

_MARGIN_S = 1.0
"""Context events are included up to this long before and after the records' own events."""

FAULTS_MAX = 8
"""The maximum number of faults in the story of a lost record."""

_NO_KEY = (None, "{}")

_CONTEXT = (What.TROUBLE, What.RESTARTED, What.JOINED, What.LEFT, What.REFUSED, What.RESUMED)
"""The first two have priority if a story is too long."""

_LAYOUTS = {kind.name for kind in KINDS if kind.at in LAYOUT_MOMENTS}


def story_of(violation: Violation, events: Sequence[Event]) -> list[int]:
    """Return the indexes of the events to show, in order."""
    related, origin = _related(violation, events), origin_of(violation, events)
    faults = [] if origin is None else _faults(events)
    # A record is written long before it is lost, which is around its last fetch or its commit.
    middle = violation.events[len(violation.events) // 2] if origin is None else max(related)
    times_s = [events[index].at for index in (*related, *faults)]
    begin_s, end_s = min(times_s) - _MARGIN_S, max(times_s) + _MARGIN_S
    context = [
        index
        for index, event in enumerate(events)
        if event.what in _CONTEXT and begin_s <= event.at <= end_s and index not in related
    ]
    if origin is not None:
        first, last = min([_turn_of(violation, events), *faults]), max((*related, *faults))
        last = last if events[last].what is What.COMMITTED else len(events)
        context = [i for i in context if first < i < last and events[i].what is not What.TROUBLE]
    context.sort(key=lambda i: (_CONTEXT.index(events[i].what) > 1, abs(i - middle)))
    kept = sorted(related, key=lambda index: (index not in violation.events, abs(index - middle)))
    if origin is not None:
        kept = [origin, *faults[-FAULTS_MAX:], *(index for index in kept if index > origin)]
    return sorted(list(dict.fromkeys(kept + context))[:EVENTS_MAX])


def _faults(events: Sequence[Event]) -> list[int]:
    """Return the indexes of a run's faults; without any, those of the layouts of its input."""
    troubles = [index for index, event in enumerate(events) if event.what is What.TROUBLE]
    return [index for index in troubles if events[index].kind not in _LAYOUTS] or troubles


def _turn_of(violation: Violation, events: Sequence[Event]) -> int:
    """Return the index of the event that made a record the next one to be processed.

    That event is the write of the record, or the last commit before the record.
    """
    turn = origin_of(violation, events) or 0
    topic, partition, offset = violation.locations[0]
    for index, event in enumerate(events):
        if event.what is What.COMMITTED and (event.topic, event.partition) == (topic, partition):
            if event.first > offset:
                break
            # An automatic commit repeats its offset, and one after a restart may too.
            if events[turn].what is not What.COMMITTED or events[turn].first < event.first:
                turn = max(turn, index)
    return turn


def _related(violation: Violation, events: Sequence[Event]) -> list[int]:
    """Return the indexes of the events that concern a violation.

    These are the events that prove it, and the fetches, first commits and rows of its records.
    """
    locations = dict.fromkeys(violation.locations)
    passed: set[tuple[str, str, int]] = set()
    related = dict.fromkeys((*violation.events, *_rows_about(violation, events)))
    for index, event in enumerate(events):
        if event.what in (What.FETCHED, What.DISAPPEARED):
            if _contains_any(event, locations):
                related[index] = None
        elif event.what is What.COMMITTED:
            name = event.group, event.topic, event.partition
            is_past = any(
                (topic, partition) == name[1:] and event.first > offset
                for topic, partition, offset in locations
            )
            if is_past and name not in passed:
                passed.add(name)
                related[index] = None
    return list(related)


def highlights_of(violation: Violation, events: Sequence[Event], story: Sequence[int]) -> list[int]:
    """Return a story's key events: the faults, and the events that made the damage permanent."""
    is_missing = violation.kind in (Breach.LOST, Breach.UNPROCESSED)
    has_input = is_missing or len(violation.locations) > 1
    first = dict.fromkeys(violation.locations[:1] if has_input else ())
    # The input is where the story begins, and never what went wrong.
    proof = [index for index in violation.events if not _is_write_of(events[index], first)]
    kinds = (What.TROUBLE, What.COMMITTED) if is_missing else (What.TROUBLE,)
    return [i for i in story if i in proof or events[i].what in kinds] or list(violation.events)


def _rows_about(violation: Violation, events: Sequence[Event]) -> list[int]:
    """Return the indexes of the row changes that concern the violation's first record.

    A row concerns the record if it has more values of that record than of any other input. A row
    that several inputs share, such as a customer's total, therefore concerns none of them.
    """
    topics, location = Topics(events), violation.locations[:1]
    tables = [name for name in topics.names if medium_of(name) is Medium.TABLE]
    inputs = topics.records_of(location[0][0]) if location and tables else []
    own = {fact for record in inputs if record.location in location for fact in facts_of(record)}
    others = [facts for facts in map(facts_of, inputs) if facts != own]

    def is_about_record(row: set[Fact]) -> bool:
        shared_count = len(row & own)
        return shared_count > 0 and all(len(row & facts) < shared_count for facts in others)

    rows = (row for name in tables for row in topics.records_of(name))
    about = [row for row in rows if is_about_record(facts_of(row))]
    # An outbox gives a record up by deleting its row, whereas an update is followed by a new row.
    latest = {(row.topic, row.content.key): row for row in about}
    removals = [row.removed for row in latest.values() if row.removed is not None]
    return sorted([*(row.event for row in about), *removals])[-ROWS_MAX:]


def origin_of(violation: Violation, events: Sequence[Event]) -> int | None:
    """Return the index of the event that wrote a record without outputs; else None."""
    if violation.kind not in (Breach.LOST, Breach.UNPROCESSED):
        return None
    record = dict.fromkeys(violation.locations[:1])
    return next(
        (index for index, event in enumerate(events) if _is_write_of(event, record)),
        None,
    )


def steps_of(violation: Violation, events: Sequence[Event], story: list[int]) -> dict[int, Event]:
    """Return a story's events by index.

    The batch of a lost record shows only that record, and an update only the columns that changed.
    """
    steps = {index: _as_update(events, index) for index in story}
    if (origin := origin_of(violation, events)) is not None:
        steps[origin] = _narrowed(events[origin], violation.locations[0][2])
    return steps


def describe_loss(verdicts: Sequence[Verdict], events: Sequence[Event]) -> str:
    """Return the steps of the first record without outputs; empty if there is no such record."""
    for violation in _losses(verdicts, events)[:1]:
        steps = steps_of(violation, events, story_of(violation, events)).values()
        lines = dict.fromkeys(
            sentence_of(event) for event in steps if event.what not in (What.JOINED, What.LEFT)
        )
        return "\n  ".join((f"What happened to the first {violation.kind.value} record:", *lines))
    return ""


def loss_period(verdicts: Sequence[Verdict], events: Sequence[Event]) -> tuple[float, float] | None:
    """Return the times of the first fault, and of the commit that has lost the first record.

    Without such a commit, the period lasts until the end of the history.
    """
    for violation in _losses(verdicts, events)[:1]:
        if faults := _faults(events):
            last = max(_related(violation, events))
            is_final = events[last].what is What.COMMITTED and last > faults[-1]
            return events[faults[0]].at, events[last if is_final else -1].at
    return None


def _losses(verdicts: Sequence[Verdict], events: Sequence[Event]) -> list[Violation]:
    violations = [violation for verdict in verdicts for violation in verdict.violations]
    return [violation for violation in violations if origin_of(violation, events) is not None]


def _as_update(events: Sequence[Event], index: int) -> Event:
    """Return an event. If it updates a row, its `words` describe the columns that have changed."""
    event = events[index]
    if event.what is not What.APPEARED or not is_of_table(event) or event.records[0].key in _NO_KEY:
        return event
    row = event.records[0]
    for earlier in reversed(events[:index]):
        is_same_table = earlier.what is What.APPEARED and earlier.topic == event.topic
        if is_same_table and earlier.records[0].key == row.key:
            return msgspec.structs.replace(event, words=describe_update(earlier.records[0], row))
    return event


def _narrowed(event: Event, offset: int) -> Event:
    """Narrow the write of a batch to the write of the record at an offset."""
    records = event.records[offset - event.first :][:1]
    return msgspec.structs.replace(event, first=offset, last=offset, records=records)


def _is_write_of(event: Event, locations: dict[tuple[str, int, int], None]) -> bool:
    return event.what in (What.PRODUCED, What.APPEARED) and _contains_any(event, locations)


def _contains_any(event: Event, locations: dict[tuple[str, int, int], None]) -> bool:
    return any(
        topic == event.topic
        and partition == event.partition
        and event.first <= offset <= event.last
        for topic, partition, offset in locations
    )
