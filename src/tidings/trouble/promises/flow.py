"""Follows a promise's records through a history, from the sources to the sinks."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from functools import cached_property

from tidings.trouble.history.events import BAD_RECORD_HEADER, Event
from tidings.trouble.history.keys import Key
from tidings.trouble.promises.matching import Matched, key_of_output, match
from tidings.trouble.promises.positions import GroupPositions
from tidings.trouble.promises.promise import Commits, Promise
from tidings.trouble.promises.records import LoggedRecord, Topics
from tidings.trouble.promises.traces import Traces
from tidings.trouble.promises.transit import Transit


class Flow:
    """The inputs of a promise, their outputs, and the application's position in each source."""

    def __init__(self, promise: Promise, events: Sequence[Event]) -> None:
        self.promise = promise
        self.events = events
        self.topics = topics = Topics(events)
        records = [record for name in promise.origins for record in topics.records_of(name)]
        self.inputs = [r for r in records if BAD_RECORD_HEADER not in dict(r.content.headers)]
        self.has_bad_records = len(self.inputs) < len(records)
        """Whether trouble has added records to the input that need no output."""
        self.outputs = [
            record
            for name in promise.destinations
            for record in topics.records_of(name)
            if record.removed is None
        ]
        self.matches = match(promise, self.inputs, self.outputs)
        self._traces = Traces(promise, topics)
        for matched in self.matches if self._traces.outputs else ():
            # Their key is unique, but aborted and repeated copies share it.
            first = next((i for i, r in enumerate(matched.inputs) if not r.is_withdrawn), 0)
            matched.outputs[first] = self._traces.outputs.get(matched.key, [])
        self.transit = Transit(promise, events, topics, {matched.key for matched in self.matches})
        self.parallel_outputs: dict[Key, list[LoggedRecord]] = defaultdict(list)
        """The outputs in the promise's parallel sinks, by key."""
        for name in promise.parallel_sinks:
            for record in topics.records_of(name):
                if not record.is_withdrawn:
                    self.parallel_outputs[key_of_output(promise, record.content)].append(record)
        self.positions = {
            # Retry topics often have groups of their own.
            name: GroupPositions(
                name, promise.group if name in promise.origins else "", events, topics
            )
            for name in (*promise.origins, *self.transit.topics)
        }

    def handovers(self, key: Key) -> list[LoggedRecord]:
        """Return the intermediate records that may still lead to an input's output.

        These records are the input's copies in transit, and its outputs in parallel sinks, as with
        an outbox. The input may be committed as soon as one such record exists.
        """
        parallel = self.parallel_outputs.get(key, ())
        return [*self.transit.candidates(key), *parallel, *self._traces.handovers(key)]

    def missing(self) -> Iterator[tuple[Matched, LoggedRecord]]:
        """Yield the inputs that need an output and have none.

        If the promise has no sinks, yield the inputs that were not consumed.
        """
        optional = self._superseded()
        for matched in self.matches:
            for record, outputs in matched.pairs():
                is_excused = record.is_withdrawn or id(record) in optional or matched.may_be_merged
                if not outputs and not is_excused and not self._is_consumed(record):
                    yield matched, record

    def is_lost(self, matched: Matched, record: LoggedRecord) -> bool:
        """Whether the application has committed past an input and all of its copies in transit."""
        return all(map(self.has_passed, (record, *self.transit.candidates(matched.key))))

    def is_settled(self, record: LoggedRecord) -> bool:
        """Whether the application is done with an input, and with all records in transit."""
        needs_commit = self.promise.commits is Commits.AWAITED or (
            self.promise.commits is Commits.REQUIRED and self.positions[record.topic].has_groups
        )
        if not (needs_commit or record.is_listed):
            positions = self.positions[record.topic]
            return positions.has_received(record) or positions.has_abandoned(record)
        return record.is_withdrawn or (self.has_passed(record) and self._is_transit_empty)

    @cached_property
    def _is_transit_empty(self) -> bool:
        return all(
            record.is_withdrawn or self.has_passed(record)
            for name in self.transit.topics
            if self.positions[name].has_groups
            for record in self.topics.records_of(name)
        )

    def has_passed(self, record: LoggedRecord) -> bool:
        """Whether the application has committed past a record, or removed it from its listing."""
        if record.is_listed:
            return record.removed is not None
        return self.positions[record.topic].has_passed(record)

    def _is_consumed(self, record: LoggedRecord) -> bool:
        """Whether a record counts as processed under a promise that has no sinks."""
        if self.promise.sinks:
            return False
        if record.is_listed:
            return self.has_passed(record)
        positions = self.positions[record.topic]
        if positions.has_groups and self.promise.commits is Commits.REQUIRED:
            return positions.has_tried_to_pass(record)
        return positions.has_received(record)

    def _superseded(self) -> set[int]:
        """Return the `id` of each input that compaction may have removed before it was read."""
        keyed = [
            record
            for record in self.inputs
            if record.topic in self.topics.compacted and record.content.key is not None
        ]
        newest = {
            (record.topic, record.partition, record.content.key): id(record)
            for record in keyed
            if not record.is_withdrawn
        }
        return set(map(id, keyed)) - set(newest.values())
