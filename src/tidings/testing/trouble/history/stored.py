"""Records of which no request told: those that were there before, or were appended without one."""

from collections.abc import Sequence

from tidings.embedded import EmbeddedLog, Record
from tidings.testing.trouble.history.events import Event, What, content_of

UNKNOWN = "unknown"
"""The transactional id of a record that a consumer of committed records does not see."""


async def stored_events(log: EmbeddedLog, events: Sequence[Event]) -> list[Event]:
    """Return events for the records that are stored, and of which `events` do not tell.

    Nobody knows when they were written, so they come before all else.
    """
    known = {
        (event.topic, event.partition, offset): None
        for event in events
        if event.what is What.PRODUCED
        for offset in range(event.first, event.last + 1)
    }
    found: list[Event] = []
    for topic in await log.topics():
        unknown = [
            record
            async for record in log.read(topic, committed=False)
            if (topic, record.partition, record.offset) not in known
        ]
        if unknown:
            seen = {(each.partition, each.offset): None async for each in log.read(topic)}
            found += [
                event_of(0.0, record, is_seen=(record.partition, record.offset) in seen)
                for record in unknown
            ]
    return found


def event_of(at: float, record: Record, *, is_seen: bool = True) -> Event:
    """Return the event of writing one record."""
    return Event(
        at=at,
        what=What.PRODUCED,
        transaction="" if is_seen else UNKNOWN,
        topic=record.topic,
        partition=record.partition,
        first=record.offset,
        last=record.offset,
        records=(content_of(record.key, record.value, record.headers),),
    )
