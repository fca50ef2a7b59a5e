"""Notices what came of an event, so that a report can tell: records that came or went twice."""

from collections.abc import Iterator

from tidings.core.state import State
from tidings.protocol.batches.record_batch import HEADER_BYTES, read_header
from tidings.testing.trouble import fetches
from tidings.testing.trouble.moments import Asked, At, Moment, sent
from tidings.types import TopicPartition

EXPECTED_MAX = 100
"""The most events of producers, and of members of groups, whose consequences are waited for."""


class Consequences:
    """What the events of a run may lead to."""

    def __init__(self) -> None:
        # Events after which a client may read records again, and write them again.
        self._reads: dict[int, Moment] = {}
        self._writes: dict[int, tuple[Moment, bytes]] = {}

    def expect(self, state: State, number: int, moment: Moment) -> None:
        """Wait for the consequences of an event with this number."""
        for waiting in (self._reads, self._writes):
            if len(waiting) >= EXPECTED_MAX:
                del waiting[next(iter(waiting))]
        if moment.at is At.COMMIT:
            self._reads[number] = moment
        elif moment.at is At.PRODUCE:
            records = dict(_written(state, moment.asked)).get(moment.partition)
            if records is not None:
                self._writes[number] = moment, records

    def of(self, state: State, asked: Asked) -> Iterator[tuple[int, str]]:
        """Yield the numbers of the events that have led to a request, with words."""
        if asked.module == "fetch" and self._reads:
            places = dict(fetches.places(state, asked.request))
            for number, moment in list(self._reads.items()):
                offset = places.get(moment.partition, moment.end)
                if asked.client_id == moment.asked.client_id and offset < moment.end:
                    del self._reads[number]
                    yield number, f"{moment.records} came again"
        elif asked.module == "produce" and self._writes:
            written = dict(_written(state, asked))
            for number, (moment, records) in list(self._writes.items()):
                is_same = written.get(moment.partition) == records
                if asked.client_id == moment.asked.client_id and is_same:
                    del self._writes[number]
                    if state.end_offset(moment.partition) >= moment.end:
                        yield number, "the producer wrote it again"


def _written(state: State, asked: Asked) -> Iterator[tuple[TopicPartition, bytes]]:
    """Yield the records of batches whose repeats brokers do not recognize."""
    for name, batch in sent(state, asked):
        if not read_header(batch).is_idempotent:
            yield name, batch[HEADER_BYTES:]
