"""Finds the records that an application has passed on to itself, through topics of its own.

Retry topics, and the repartition topics of Kafka Streams, are both written and read by one
application. A record in such a topic is safe from a crash, so its input may be committed, but it
still needs an output. Users need not name these topics, since the history shows them.

A copy is recognized by the promise's key. A framework may also write a format that hides the key.
If a group commits offsets for such an *opaque* topic, each of its records may stand for any input.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence

from tidings.trouble.history.events import Content, Event, What, is_empty_fetch
from tidings.trouble.history.keys import RECORD_KEY, Key, is_missing, key_of
from tidings.trouble.promises.matching import key_of_output
from tidings.trouble.promises.promise import Promise
from tidings.trouble.promises.records import LoggedRecord, Topics

_CHANGELOG_SUFFIX = "-changelog"
"""Kafka Streams reads these topics to restore its state, not to process their records."""


class Transit:
    """The copies of a promise's inputs in topics that are neither its origins nor destinations."""

    def __init__(
        self, promise: Promise, events: Sequence[Event], topics: Topics, keys: Collection[Key]
    ) -> None:
        """`keys` are the keys of the inputs."""
        self.topics = list(promise.retry_topics)
        """The topics that hold records in transit."""
        self.copies: dict[Key, list[LoggedRecord]] = defaultdict(list)
        """The records in the transit topics, by key, in the order in which they were written."""
        self.opaque: list[LoggedRecord] = []
        """The records in the transit topics whose key cannot be extracted."""
        self.unread: dict[Key, list[LoggedRecord]] = defaultdict(list)
        """Copies in topics that no client has read, such as a sink that was not named."""
        for name in promise.retry_topics:
            for record in topics.records_of(name):
                if not record.is_withdrawn:
                    self.copies[key_of_output(promise, record.content)].append(record)
        start = _first_delivery(promise, events)
        written = dict.fromkeys(e.topic for e in events[start:] if e.what is What.PRODUCED)
        fetched = {event.topic for event in events if event.what is What.FETCHED}
        committed = {event.topic for event in events if event.what is What.COMMITTED}
        named = {*promise.sources, *promise.sinks, *promise.parallel_sinks}
        for name in written:
            if name in named or name.endswith(_CHANGELOG_SUFFIX):
                continue
            records = [r for r in topics.records_of(name) if r.event > start and not r.is_withdrawn]
            keyed = [
                (key, record)
                for record in records
                if (key := next((k for k in _keys(promise, record.content) if k in keys), None))
            ]
            is_read = name in fetched or name in committed
            for key, record in keyed:
                (self.copies if is_read else self.unread)[key].append(record)
            if not keyed and name in committed:
                self.opaque += records
            if name in committed or (keyed and is_read):
                self.topics.append(name)
        for records in self.copies.values():
            records.sort(key=lambda record: record.event)

    def candidates(self, key: Key) -> list[LoggedRecord]:
        """Return the records in transit that are, or may be, copies of the inputs with this key."""
        return [*self.copies.get(key, ()), *self.opaque]


def _first_delivery(promise: Promise, events: Sequence[Event]) -> int:
    """Return the index of the first event at which the application had an input."""
    deliveries = (
        index
        for index, event in enumerate(events)
        if event.what in (What.FETCHED, What.APPEARED)
        and event.topic in promise.origins
        and not is_empty_fetch(event)
    )
    return next(deliveries, len(events))


def _keys(promise: Promise, content: Content) -> Iterator[Key]:
    """Yield the keys that a record in transit may have.

    Repartitioning moves a field into the record key, so the record key is tried too.
    """
    for names in (promise.key, promise.keys_of_sink, (RECORD_KEY,)):
        if not is_missing(key := key_of(content, names)):
            yield key
