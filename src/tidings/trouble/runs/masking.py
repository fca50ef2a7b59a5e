"""Finds the faults that could not lose a record, because another fault has delivered it twice.

A request that fails is harmless if its record was stored before a kill, or is processed again after
one. The history does not show which record a request is for, so a fault counts as masked unless
the history rules that out. A masked fault is planned again.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence

from tidings.trouble.history.events import SHUT_DOWN, Event, What
from tidings.trouble.injection.injector import TroubleEvent
from tidings.trouble.kinds import KINDS, Kind
from tidings.trouble.kinds.inputs import IdleRestart, ReturningPartition
from tidings.trouble.kinds.kind import KindRole
from tidings.trouble.promises import Promise
from tidings.trouble.promises.flow import Flow
from tidings.trouble.promises.records import Location

_LOSING_KINDS = {
    (kind.at, kind.name, kind.aspect): kind
    for kind in KINDS
    if kind.role is KindRole.MAY_LOSE and not kind.needs_backlog
}

_RESTARTS = (IdleRestart.name, ReturningPartition.name)


def losing_kind(event: TroubleEvent) -> Kind | None:
    """Return the kind of an event if it fails or delays the work for a record."""
    return None if event.pair is None else _LOSING_KINDS.get((event.pair[0].at, *event.pair[1:]))


def with_masked_faults(
    events: Sequence[TroubleEvent], promise: Promise, history: Sequence[Event]
) -> list[TroubleEvent]:
    """Return the events of a run, in which no masked fault counts as having met work."""
    if len(events) <= 1 or not any(map(losing_kind, events)):
        return list(events)
    deliveries = _Deliveries(Flow(promise.parts[0], history))
    indexes = [index for index, event in enumerate(history) if event.what is What.TROUBLE]
    # The history lacks any events from before it began.
    places = dict(zip(reversed(events), reversed(indexes), strict=False))
    faults = [index for event, index in places.items() if event.step or event.kind in _RESTARTS]
    return [
        event._replace(has_met_work=False)
        if losing_kind(event) and event in places and deliveries.masks(places[event], faults)
        else event
        for event in events
    ]


class _Deliveries:
    """When the inputs of a run were fetched, finished and committed, as indexes of its history."""

    def __init__(self, flow: Flow) -> None:
        self._end = len(flow.events)
        self._exits = [
            index
            for index, event in enumerate(flow.events)
            if event.what is What.RESTARTED and event.words != SHUT_DOWN
        ]
        self._fetches: dict[Location, list[int]] = defaultdict(list)
        self._commits: dict[Location, int] = {}
        uncommitted: dict[tuple[str, int], set[int]] = defaultdict(set)
        for index, event in enumerate(flow.events):
            if event.topic not in flow.promise.origins:
                continue
            partition = event.topic, event.partition
            offsets = range(event.first, event.last + 1)
            if event.what is What.FETCHED:
                for offset in offsets:
                    self._fetches[*partition, offset].append(index)
                uncommitted[partition].update(offsets)
            elif event.what is What.COMMITTED:
                passed = {offset for offset in uncommitted[partition] if offset < event.first}
                uncommitted[partition] -= passed
                self._commits |= {(*partition, offset): index for offset in passed}
            elif event.what is What.ACKNOWLEDGED and "release" not in event.words:
                self._commits |= {(*partition, offset): index for offset in offsets}
        # The last time at which each input is known to have had no output.
        self._unfinished = {
            record.location: min(output.absent for output in outputs)
            for matched in flow.matches
            for record, outputs in matched.pairs()
            if outputs
        }

    def masks(self, fault: int, faults: Sequence[int]) -> bool:
        """Whether the record that a fault has hit may have been processed at another time too."""
        return self._was_processed_before(fault) or self._is_repeated_later(fault, faults)

    def _open_at(self, index: int) -> Iterator[tuple[Location, list[int]]]:
        """Yield the records that were fetched but not committed at a time, with their fetches."""
        for location, fetches in self._fetches.items():
            if fetches[0] < index < self._commits.get(location, self._end):
                yield location, fetches

    def _was_processed_before(self, fault: int) -> bool:
        """Whether a redelivered record may already have had its output."""
        # If outputs can be traced at all, a record without one was never finished.
        default = self._end if self._unfinished else -1
        for location, fetches in self._open_at(fault):
            repeats = [fetch for fetch in fetches[1:] if fetch < fault]
            if repeats and self._unfinished.get(location, default) < repeats[-1]:
                return True
        return False

    def _is_repeated_later(self, fault: int, faults: Sequence[int]) -> bool:
        """Whether other trouble may have brought back the record that was due at a fault.

        If the application exits before any further fault, the redelivery is its own doing.
        """
        following = min((other for other in faults if other > fault), default=self._end)
        if len(faults) == 1 or any(fault < index < following for index in self._exits):
            return False
        first_repeated: dict[tuple[str, int], int] = {}
        for (topic, partition, offset), fetches in sorted(self._open_at(fault)):
            if fetches[-1] > fault:
                first_repeated.setdefault((topic, partition), offset)
        # A record was not yet due if its predecessor was still unfinished after the fault.
        return any(
            self._unfinished.get((*partition, offset - 1), -1) < fault
            for partition, offset in first_repeated.items()
        )
