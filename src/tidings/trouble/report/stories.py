"""Selects the events that explain a violation.

A story consists of the events that prove the violation, the fetches and commits of the affected
records, their rows in the database, and the membership changes and trouble around them. The story
of a lost record begins with that record.
"""

from collections import Counter
from collections.abc import Sequence
from itertools import chain

import msgspec

from tidings.trouble.history.events import Event, What
from tidings.trouble.history.outputs import Medium, medium_of
from tidings.trouble.promises import Violation
from tidings.trouble.promises.records import Topics
from tidings.trouble.promises.rows import facts_of
from tidings.trouble.promises.verdict import Breach

EVENTS_MAX = 24
"""The maximum number of events in a story. The events closest to the violation are kept."""

ROWS_MAX = 6
"""The maximum number of rows in a story."""

_MARGIN_S = 1.0
"""Context events are included up to this long before and after the records' own events."""

_CONTEXT = {What.JOINED, What.LEFT, What.TROUBLE, What.REFUSED, What.RESTARTED, What.RESUMED}


def story_of(violation: Violation, events: Sequence[Event]) -> list[int]:
    """Return the indexes of the events to show, in order."""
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
    begin_s = min(events[index].at for index in related) - _MARGIN_S
    end_s = max(events[index].at for index in related) + _MARGIN_S
    context = [
        index
        for index, event in enumerate(events)
        if event.what in _CONTEXT and begin_s <= event.at <= end_s and index not in related
    ]
    origin = origin_of(violation, events)
    # A record is written long before it is lost, which is around its last fetch or its commit.
    middle = violation.events[len(violation.events) // 2] if origin is None else max(related)
    context.sort(key=lambda index: (events[index].what is not What.TROUBLE, abs(index - middle)))
    kept = sorted(related, key=lambda index: (index not in violation.events, abs(index - middle)))
    later = [index for index in kept + context if origin is None or index > origin]
    return sorted((later if origin is None else [origin, *later])[:EVENTS_MAX])


def highlights_of(violation: Violation, events: Sequence[Event], story: Sequence[int]) -> list[int]:
    """Return the events of a story that matter most: the faults, and what has made them final."""
    is_missing = violation.kind in (Breach.LOST, Breach.UNPROCESSED)
    has_input = is_missing or len(violation.locations) > 1
    first = dict.fromkeys(violation.locations[:1] if has_input else ())
    # The input is where the story begins, and never what went wrong.
    proof = [index for index in violation.events if not _is_write_of(events[index], first)]
    kinds = (What.TROUBLE, What.COMMITTED) if is_missing else (What.TROUBLE,)
    return [i for i in story if i in proof or events[i].what in kinds] or list(violation.events)


def _rows_about(violation: Violation, events: Sequence[Event]) -> list[int]:
    """Return the changes of the rows that have the most telling value of the first record."""
    topics, location = Topics(events), violation.locations[:1]
    tables = [name for name in topics.names if medium_of(name) is Medium.TABLE]
    siblings = topics.records_of(location[0][0]) if location and tables else []
    counts = Counter(chain.from_iterable(map(facts_of, siblings)))
    own = {fact for record in siblings if record.location in location for fact in facts_of(record)}
    rows = [(row, facts_of(row)) for name in tables for row in topics.records_of(name)]
    shared = own & {fact for _, facts in rows for fact in facts}
    rarest = min(sorted(shared), key=counts.__getitem__, default=None)
    return [row.event for row, facts in rows if rarest in facts][-ROWS_MAX:]


def origin_of(violation: Violation, events: Sequence[Event]) -> int | None:
    """Return the index of the event that wrote a record without outputs; else None."""
    if violation.kind not in (Breach.LOST, Breach.UNPROCESSED):
        return None
    record = dict.fromkeys(violation.locations[:1])
    return next(
        (index for index, event in enumerate(events) if _is_write_of(event, record)),
        None,
    )


def narrowed(event: Event, offset: int) -> Event:
    """Return the write of a batch as the write of its record at an offset."""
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
