"""The records of a topic, as a history tells of them."""

from bisect import bisect
from collections import defaultdict
from collections.abc import Sequence

import msgspec

from tidings.testing.trouble.history.events import Content, Event, What

Place = tuple[str, int, int]
"""Topic, partition and offset."""


class Placed(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A record at its place."""

    topic: str
    partition: int
    offset: int
    content: Content
    event: int
    """The index of the event in which it was produced."""
    visible: int
    """The index of the event from which on it can be read: the end of its transaction, if any."""
    is_withdrawn: bool = False
    """Whether its transaction was aborted, or never ended."""

    @property
    def place(self) -> Place:
        """Where it is."""
        return self.topic, self.partition, self.offset


class Topics:
    """The records of all topics in a history."""

    def __init__(self, events: Sequence[Event]) -> None:
        self._events = events
        self._withdrawn = _withdrawn(events)
        # The events that end transactions, by transactional id, in order.
        self._ends: dict[str, list[int]] = defaultdict(list)
        self.compacted: set[str] = set()
        """Topics of which a record may be gone once there is a newer one of its key."""
        for index, event in enumerate(events):
            if event.what in {What.ENDED, What.ABORTED}:
                self._ends[event.transaction].append(index)
            elif event.what is What.COMPACTED:
                self.compacted.add(event.topic)

    def end_of(self, index: int) -> int | None:
        """Return the event that committed what a transactional event did; None if none did.

        An event without a transaction is its own end.
        """
        transaction = self._events[index].transaction
        if not transaction:
            return index
        ends = self._ends[transaction]
        place = bisect(ends, index)
        if place == len(ends) or self._events[ends[place]].what is What.ABORTED:
            return None
        return ends[place]

    def records_of(self, topic: str) -> list[Placed]:
        """Return the records of a topic, by partition and offset, each once."""
        found: dict[tuple[int, int], Placed] = {}
        for index, event in enumerate(self._events):
            if event.what is not What.PRODUCED or event.topic != topic:
                continue
            end = self.end_of(index)
            for offset, content in enumerate(event.records, event.first):
                # An idempotent producer that repeats a batch gets the same offsets again.
                if (event.partition, offset) not in found:
                    found[event.partition, offset] = Placed(
                        topic=topic,
                        partition=event.partition,
                        offset=offset,
                        content=content,
                        event=index,
                        visible=index if end is None else end,
                        is_withdrawn=self._is_withdrawn(event, offset, end),
                    )
        return [found[place] for place in sorted(found)]

    def _is_withdrawn(self, event: Event, offset: int, end: int | None) -> bool:
        spans = self._withdrawn.get((event.topic, event.partition, event.producer), ())
        return bool(event.transaction) and (
            end is None or any(first <= offset <= last for first, last in spans)
        )


def _withdrawn(events: Sequence[Event]) -> dict[tuple[str, int, int], list[tuple[int, int]]]:
    """Return spans of offsets by topic, partition and producer."""
    spans: dict[tuple[str, int, int], list[tuple[int, int]]] = defaultdict(list)
    for event in events:
        if event.what is What.WITHDRAWN:
            spans[event.topic, event.partition, event.producer].append((event.first, event.last))
    return spans
