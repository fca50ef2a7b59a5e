"""Derives events from the log itself, for changes that no recorded request made."""

from collections.abc import Iterator, Sequence
from functools import partial

from tidings.embedded import EmbeddedLog, Record
from tidings.engine.log import Log
from tidings.trouble.history.events import Event, What, content_of

UNKNOWN = "unknown"
"""The transactional id given to a stored record that `read_committed` consumers do not see."""


async def stored_events(log: EmbeddedLog, events: Sequence[Event]) -> list[Event]:
    """Return events for the stored records that are missing from `events`.

    Their time is unknown, so it is given as 0.
    """
    recorded = {
        (event.topic, event.partition, offset)
        for event in events
        if event.what is What.PRODUCED
        for offset in range(event.first, event.last + 1)
    }
    additions: list[Event] = []
    for topic in await log.topics():
        missing = [
            record
            async for record in log.read(topic, committed=False)
            if (topic, record.partition, record.offset) not in recorded
        ]
        if missing:
            reading = log.read_past_transactions(topic)
            committed = {(record.partition, record.offset) async for record in reading}
            additions += [
                event_of(0.0, record, is_committed=(record.partition, record.offset) in committed)
                for record in missing
            ]
    return additions


def event_of(at: float, record: Record, *, is_committed: bool = True) -> Event:
    """Return a `PRODUCED` event for a stored record."""
    return Event(
        at=at,
        what=What.PRODUCED,
        transaction="" if is_committed else UNKNOWN,
        topic=record.topic,
        partition=record.partition,
        first=record.offset,
        last=record.offset,
        records=(content_of(record.key, record.value, record.headers),),
    )


def final_state(at: float, log: Log, events: Sequence[Event]) -> Iterator[Event]:
    """Yield compacted topics, uncommitted transactions, and offsets that `events` do not show."""
    state = log.state
    for name, topic in state.topics.items():
        if log.config_of(topic).compacts:
            yield Event(at=at, what=What.COMPACTED, topic=name)
    for location, partition in state.partitions.items():
        withdrawn = partial(
            Event, at=at, what=What.WITHDRAWN, topic=location.topic, partition=location.partition
        )
        for aborted in partition.isolation.aborted:
            first, last = aborted.first_offset, aborted.marker_offset - 1
            yield withdrawn(first=first, last=last, producer=aborted.producer_id)
        for producer, first in partition.isolation.open_since.items():
            yield withdrawn(first=first, last=partition.end_offset - 1, producer=producer)
    recorded = {
        (event.group, event.topic, event.partition)
        for event in events
        if event.what is What.COMMITTED
    }
    for group_id, group in state.groups.items():
        for location, committed in group.committed.items():
            if (group_id, *location) not in recorded:
                yield Event(
                    at=at,
                    what=What.POSITION,
                    group=group_id,
                    topic=location.topic,
                    partition=location.partition,
                    first=committed.offset,
                    last=committed.offset,
                )
