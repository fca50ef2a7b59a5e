"""Observes how clients react to events, so that reports describe and advise from evidence."""

from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from tidings.core.state import State
from tidings.errors import InvalidRequest
from tidings.protocol.batches.record_batch import read_header
from tidings.protocol.batches.records import decode_batch
from tidings.trouble.cluster.moments import At, Moment, batches
from tidings.trouble.kinds.kind import Effect
from tidings.trouble.wire import fetches
from tidings.trouble.wire.messages import ClientRequest

WATCHED_MAX = 100
"""The most events whose consequences are awaited at once."""

_STARTS = ("offset_fetch", "init_producer_id")
_FURTHER_WORK = ("produce", "offset_commit")

ENABLE_IDEMPOTENCE = (
    "The producer is not idempotent, so its retry wrote the records twice: set "
    "enable.idempotence=true."
)
RESENT_AS_NEW = (
    "The records were sent again with new sequence numbers, which idempotence cannot detect: leave "
    "retries to the producer, use a transaction, or make duplicates harmless."
)
COMMIT_WITH_OUTPUT = (
    "Records whose offsets were not committed are delivered again: commit offsets in the same "
    "transaction as the output, or make duplicates harmless."
)
JOBS_RUN_AGAIN = (
    "A job runs again whenever the broker does not learn that it has finished: give its effects a "
    "unique key, such as its offset, so that a repeat is harmless."
)
REPEAT_WRITES = (
    "The application went on after a failed write, and never sent those records again: repeat a "
    "write until it succeeds, or exit before its input counts as done."
)
REQUIRE_ACKS = "The producer has acks=0, so it cannot notice a lost write: set acks=all."
READ_COMMITTED = (
    "A consumer fetched aborted records with isolation.level=read_uncommitted: set read_committed."
)

ADVICE_ON_DUPLICATES = (ENABLE_IDEMPOTENCE, RESENT_AS_NEW, COMMIT_WITH_OUTPUT, JOBS_RUN_AGAIN)
ADVICE_ON_LOSSES = (REPEAT_WRITES, REQUIRE_ACKS)


class Consequence(NamedTuple):
    """A client's reaction to an event."""

    number: int
    """The event's index in the run."""
    description: str = ""
    advice: str = ""
    """Replaces the event's earlier advice."""


class _Write(NamedTuple):
    """A batch that trouble has hit."""

    topic: str
    effect: Effect
    record: tuple[bytes | None, bytes | None]
    """The first record's key and value. Some producers form new batches when they retry."""
    producer: tuple[int, int, int]
    """Producer id, epoch and sequence number."""

    def is_repeated_in(self, records: list[tuple[bytes | None, bytes | None]]) -> bool:
        """Whether a batch repeats this write.

        An application that retries a failed write itself may give it a new timestamp or id. So
        a record with the same key may be that retry, and the write does not count as given up.
        """
        key = self.record[0]
        may_be_rebuilt = self.effect is Effect.WRITE_DROPPED and key is not None
        return self.record in records or (may_be_rebuilt and key in dict(records))


class Consequences:
    """Tracks the events to which a client may still react."""

    def __init__(self) -> None:
        self._writes: dict[int, _Write] = {}
        self._commits: dict[int, Moment] = {}
        self._aborted_topics: dict[int, str] = {}

    def watch(self, state: State, number: int, moment: Moment, effect: Effect) -> str:
        """Start watching for the client's reaction to an event.

        Return the advice that applies if the client never reacts.
        """
        for watched in (self._writes, self._commits, self._aborted_topics):
            if len(watched) >= WATCHED_MAX:
                del watched[next(iter(watched))]
        if effect is Effect.RECORDS_ABORTED:
            self._aborted_topics[number] = moment.partition.topic
        elif moment.at is At.COMMIT:
            self._commits[number] = moment
        elif moment.at is At.ACKNOWLEDGE:
            return JOBS_RUN_AGAIN
        elif moment.at is At.PRODUCE and effect is not Effect.NONE:
            batch = moment.batch(state)
            for record in _records(batch)[:1]:
                topic = moment.partition.topic
                self._writes[number] = _Write(topic, effect, record, _producer(batch))
            if effect is Effect.WRITE_DROPPED and not moment.request.body.acks:
                self._writes.pop(number, None)
                return REQUIRE_ACKS
        return ""

    def observe(self, state: State, request: ClientRequest) -> Iterator[Consequence]:
        """Yield the client's reactions to earlier events, as far as this request reveals them."""
        if request.module == "fetch" and (self._commits or self._aborted_topics):
            yield from self._observe_fetch(state, request)
        elif request.module == "produce" and self._writes:
            yield from self._observe_produce(state, request)
        for number, write in list(self._writes.items()):
            if write.effect is Effect.WRITE_DROPPED and request.module in _STARTS:
                del self._writes[number]  # Exiting is a right way to handle the error.
                yield Consequence(number)
            elif write.effect is Effect.WRITE_DROPPED and request.module in _FURTHER_WORK:
                yield Consequence(number, advice=REPEAT_WRITES)

    def _observe_fetch(self, state: State, request: ClientRequest) -> Iterator[Consequence]:
        offsets = dict(fetches.fetch_offsets(state, request.body))
        for number, moment in list(self._commits.items()):
            is_same_client = request.client_id == moment.request.client_id
            if is_same_client and offsets.get(moment.partition, moment.end) < moment.end:
                del self._commits[number]
                is_transactional = moment.request.module == "txn_offset_commit"
                description = f"{moment.records} {moment.was} delivered again"
                yield Consequence(
                    number, description, "" if is_transactional else COMMIT_WITH_OUTPUT
                )
        if not fetches.is_read_committed(request.body):
            for number, topic in list(self._aborted_topics.items()):
                if any(partition.topic == topic for partition in offsets):
                    del self._aborted_topics[number]
                    yield Consequence(number, advice=READ_COMMITTED)

    def _observe_produce(self, state: State, request: ClientRequest) -> Iterator[Consequence]:
        for partition, batch in batches(state, request):
            records = _records(batch)
            for number, write in list(self._writes.items()):
                if write.topic == partition.topic and write.is_repeated_in(records):
                    del self._writes[number]
                    yield _resent(number, write, batch)


def _resent(number: int, write: _Write, batch: bytes) -> Consequence:
    header = read_header(batch)
    is_deduplicated = header.is_idempotent and _producer(batch) == write.producer
    if write.effect is Effect.WRITE_DROPPED or is_deduplicated or header.is_transactional:
        return Consequence(number)
    if write.effect is Effect.APPLICATION_KILLED:
        return Consequence(number, "the application wrote it again", COMMIT_WITH_OUTPUT)
    advice = RESENT_AS_NEW if header.is_idempotent else ENABLE_IDEMPOTENCE
    return Consequence(number, "the producer wrote it again", advice)


def _records(batch: bytes) -> list[tuple[bytes | None, bytes | None]]:
    with suppress(InvalidRequest):  # The broker reports a malformed batch to its producer.
        return [(record.fields.key, record.fields.value) for record in decode_batch(batch)]
    return []


def _producer(batch: bytes) -> tuple[int, int, int]:
    header = read_header(batch)
    return header.producer_id, header.producer_epoch, header.base_sequence
