"""Reconstructs the order in which a run has processed its input, so that a baseline can repeat it.

The broker sees fetches, outputs and commits, but not the processing between them, so there may be
several candidates. Each candidate keeps the records of a key in order. If the records have no keys,
it keeps the records of a partition in order.
"""

from bisect import bisect
from collections import defaultdict, deque
from collections.abc import Callable, Collection, Sequence

from tidings.trouble.history.events import Content, What, content_of
from tidings.trouble.injection.input_writer import Input
from tidings.trouble.promises.flow import Flow
from tidings.trouble.promises.records import Location, LoggedRecord
from tidings.trouble.supervision.learning.variations import Order


def order_of_files(inputs: Sequence[Input]) -> Order:
    """Return all records, one source after the other."""
    return tuple((source.topic, index) for source in inputs for index in range(len(source.records)))


class Orders:
    """The orders in which the application may have processed the records of one run."""

    def __init__(self, flow: Flow, inputs: Sequence[Input]) -> None:
        self._flow = flow
        indexes: dict[tuple[str, Content], deque[int]] = defaultdict(deque)
        for source in inputs:
            for index, new in enumerate(source.records):
                indexes[source.topic, content_of(new.key, new.value, ())].append(index)
        # Aborted and repeated copies have no place of their own.
        self._records: dict[tuple[str, int], LoggedRecord] = {}
        for record in flow.inputs:
            left = indexes[record.topic, Content(record.content.key, record.content.value)]
            if left and not record.is_withdrawn:
                self._records[record.topic, left.popleft()] = record
        self.has_several_partitions = len({r.location[:2] for r in self._records.values()}) > 1

    def likely(self) -> list[Order]:
        """Return the distinct candidates, the most likely first."""
        events, (fetches, commits) = self._flow.events, self._deliveries()
        outputs = {
            record.location: written[0].event
            for matched in self._flow.matches
            for record, written in matched.pairs()
            if written
        }

        def commit(record: LoggedRecord) -> int:
            return commits.get(record.location, len(events) - 1)

        def effect(record: LoggedRecord) -> int:
            return outputs.get(record.location, commit(record))

        def at(record: LoggedRecord, index: int) -> tuple[float, ...]:
            # One reading of a table, or one commit, may cover records of several fetches.
            earlier = fetches[record.location][: bisect(fetches[record.location], index)]
            return events[index].at, *earlier[-1:]

        orders = (
            self._sorted(lambda record: at(record, min(effect(record), commit(record)))),
            self._sorted(lambda record: at(record, commit(record))),
            self._sorted(lambda record: (effect(record),)),
        )
        return list(dict.fromkeys(orders))

    def contrary(self) -> Order:
        """Return a valid order that is as different as possible from the order in the files."""
        ranks = {record.location: rank for rank, record in enumerate(self._records.values())}
        return self._sorted(lambda record: (-ranks[record.location],))

    def without(self, order: Order, omitted: Collection[Content]) -> Order:
        """Return an order without some of the run's records."""
        places = {place for place, record in self._records.items() if record.content in omitted}
        return tuple(place for place in order if place not in places)

    def _deliveries(self) -> tuple[dict[Location, list[int]], dict[Location, int]]:
        """Return the indexes of each record's fetches, and of the first commit past the record."""
        fetches: dict[Location, list[int]] = defaultdict(list)
        commits: dict[Location, int] = {}
        waiting: dict[tuple[str, int], deque[int]] = defaultdict(deque)
        for record in self._records.values():
            waiting[record.topic, record.partition].append(record.offset)
        for index, event in enumerate(self._flow.events):
            partition = event.topic, event.partition
            for offset in range(event.first, event.last + 1) if event.what is What.FETCHED else ():
                fetches[*partition, offset].append(index)
            while (
                event.what is What.COMMITTED
                and waiting[partition]
                and waiting[partition][0] < event.first
            ):
                commits[*partition, waiting[partition].popleft()] = index
        return fetches, commits

    def _sorted(self, time_of: Callable[[LoggedRecord], tuple[float, ...]]) -> Order:
        chains: dict[object, deque[tuple[str, int]]] = defaultdict(deque)
        for place, record in self._records.items():
            chains[_chain_of(record)].append(place)
        records = sorted(self._records.values(), key=time_of)
        return tuple(chains[_chain_of(record)].popleft() for record in records)


def _chain_of(record: LoggedRecord) -> object:
    return record.topic, record.partition, record.content.key
