"""Preserves the order of an idempotent producer's batches in cases where the fold cannot.

A partition rejects a batch that leaves a gap, but accepts any first sequence from a producer that
it does not know (R4). Suppose a producer's first batch is refused while its second is in flight. If
the second were stored, the first could never be stored, and librdkafka would report both as
delivered.

    R5  unless its partition knows the producer, a batch is held back if its predecessor was not
        stored and has a lower sequence. The predecessor is the batch of the same producer, epoch
        and partition that arrived just before it: on the same connection, or else on any;
    R6  if its partition knows the producer, the fold refuses such a batch for its sequence. It is
        reported as held back too, because this node caused the gap, and clients treat a sequence
        error as lost data.

A client always resends from the oldest batch that it still wants. So a sequence that does not
increase proves that the client has given up on all lower ones, and the reason for a refusal does
not matter. A held-back batch counts as refused, so its resend is such a proof: no producer is
stuck.

Batches are refused at several stages, and therefore out of order. Each refusal keeps the position
at which its batch arrived. The submitter checks R5 as it forms a submission. With one lane, the
outcome of every earlier batch of the producer is known by then.
"""

from bisect import insort
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from tidings.core.entry import ANY_TOPIC, Append, Entry, Operation, ProducerStamp
from tidings.core.idle_producers import EARLY_EXPIRY_MS
from tidings.core.producers import is_later
from tidings.core.results import Placed, Reason, Refused, Result
from tidings.core.state import Applied
from tidings.engine.journal import Journal
from tidings.engine.write.request import Request, Sender
from tidings.errors import TidingsError, Unavailable
from tidings.ports import Clock
from tidings.types import Slot

REFUSALS_MAX: Final = 100_000
"""The maximum number of refusals that are tracked. The least recently refused producer is evicted
first.
"""

PRODUCER_REFUSALS_MAX: Final = 32
"""The maximum number of refusals that are tracked for one producer and partition."""

KNOWN_MS_MAX: Final = EARLY_EXPIRY_MS // 2
"""The idle time after which a producer is treated as unknown, because it might expire before its
batch is folded.
"""

HELD_BACK: Final = Refused(Reason.EARLIER_BATCH_REFUSED)

ABANDONED: Final = "the batch was still waiting when its connection was closed: send it again"

_GAP: Final = Refused(Reason.OUT_OF_ORDER_SEQUENCE)

TopicKey = str | bytes
"""A topic's name, or its id if a request names a topic that this node does not know."""

_Key = tuple[int, int, TopicKey, int]
"""Producer id, epoch, topic and partition."""


class EarlierBatchRefused(Unavailable):
    """A batch was not stored because the producer must first resend an earlier one."""


class _Batch(NamedTuple):
    arrival: int
    sender: Sender | None
    sequence: int


class _History:
    """The refused batches of one producer and partition, in the order of their arrival."""

    __slots__ = ("batches", "complete_from")

    def __init__(self) -> None:
        self.batches: list[_Batch] = []
        # The predecessor of a batch that arrived before this position may have been evicted.
        self.complete_from = 0

    def add(self, batch: _Batch) -> None:
        batches = self.batches
        if batch not in batches:
            insort(batches, batch)
        if len(batches) > PRODUCER_REFUSALS_MAX:
            # Keep the last refusal of each connection, which may still deliver an old request.
            last = {refused.sender: refused for refused in batches}
            evicted = next((old for old in batches if old is not last[old.sender]), batches[0])
            batches.remove(evicted)
            later = [refused for refused in batches if refused > evicted]
            successor = next((new for new in later if new.sender == evicted.sender), later[0])
            self.complete_from = max(self.complete_from, successor.arrival)


class RefusedBatches:
    """Tracks the refused batches of idempotent producers until they are stored."""

    def __init__(self, journal: Journal, clock: Clock) -> None:
        self._journal = journal
        self._clock = clock
        self._arrivals = 0
        # The least recently refused come first.
        self._histories: dict[_Key, _History] = {}
        self._refusal_count = 0
        journal.observers.append(self._observe)

    def arrive(self, operation_count: int) -> range:
        """Count operations that have arrived, and return their positions."""
        first = self._arrivals
        self._arrivals = end = first + operation_count
        return range(first, end)

    def note(
        self, topic: TopicKey, partition: int, stamp: ProducerStamp, sender: Sender | None
    ) -> None:
        """Record a batch that is refused on arrival, and never becomes an operation."""
        key = stamp.producer_id, stamp.epoch, topic, partition
        self._add(key, _Batch(self.arrive(1)[0], sender, stamp.base_sequence))

    def note_request(self, request: Request) -> None:
        """Record that a request's batches were not stored, or that their outcome is unknown."""
        for _, _, keys, batch in _batches_of([request]):
            self._add(keys[0], batch)

    def refuse(self, request: Request, error: TidingsError) -> None:
        """Fail a request with a copy of `error`, and record its batches."""
        self.note_request(request)
        request.fail(type(error)(str(error)))

    def drop_abandoned(self, request: Request) -> Request | None:
        """Refuse the operations that nobody waits for (B7), and return the remaining part."""
        if not (is_abandoned := request.abandoned()):
            return request
        abandoned, remaining = request.split(is_abandoned)
        assert abandoned is not None
        self.refuse(abandoned, Unavailable(ABANDONED))
        return remaining

    def review(self, requests: Sequence[Request], results: list[Result]) -> list[Result]:
        """Record the batches that the fold rejected, and return the results for the callers (R6).

        `results` has one item per operation.
        """
        if Refused not in map(type, results):
            return results
        reviewed = list(results)
        for position, _, keys, batch in _batches_of(requests):
            result = results[position]
            if not isinstance(result, Refused):
                continue
            if result != _GAP:
                self._add(keys[0], batch)
            elif self._follows_refusal(keys, batch):
                self._add(keys[0], batch)
                reviewed[position] = HELD_BACK
        return reviewed

    def hold_back(self, requests: Sequence[Request], operations: Sequence[Operation]) -> list[int]:
        """Return the positions of the batches to hold back, among the requests' `operations`."""
        topic_ids = self._journal.state.topic_ids
        if not self._histories:
            for operation in operations:
                if type(operation) is Append and operation.topic_id not in topic_ids:
                    break
            else:
                return []
        known_since_ms = self._clock.now_ms() - KNOWN_MS_MAX
        held_back: list[int] = []
        # Once one batch passes, the fold checks the order of those behind it.
        passed: set[_Key] = set()
        for position, append, keys, batch in _batches_of(requests):
            if append.topic_id != ANY_TOPIC and append.topic_id not in topic_ids:
                # The fold will refuse this batch, but too late to stop a later batch that names the
                # new topic.
                self._add(keys[0], batch)
            elif keys[0] in passed or self._is_known(append, known_since_ms):
                continue
            elif self._follows_refusal(keys, batch):
                self._add(keys[0], batch)
                held_back.append(position)
            else:
                passed.add(keys[0])
        return held_back

    def follows_refusal(self, request: Request) -> bool:
        """Whether R5 would hold back every operation of a request, if no producer were known."""
        return bool(self._histories) and len(request.operations) == sum(
            self._follows_refusal(keys, batch) for _, _, keys, batch in _batches_of([request])
        )

    def _is_known(self, append: Append, since_ms: int) -> bool:
        assert append.producer is not None
        partition = self._journal.state.partitions.get(append.partition)
        producer = partition.producers.known.get(append.producer.producer_id) if partition else None
        return producer is not None and producer.placed_ms > since_ms

    def _follows_refusal(self, keys: Sequence[_Key], batch: _Batch) -> bool:
        histories = [self._histories[key] for key in keys if key in self._histories]
        if any(batch.arrival < history.complete_from for history in histories):
            return True
        earlier = [old for history in histories for old in history.batches if old < batch]
        on_same_connection = [old for old in earlier if old.sender == batch.sender]
        predecessor = max(on_same_connection or earlier, default=None)
        return predecessor is not None and is_later(batch.sequence, predecessor.sequence)

    def _add(self, key: _Key, batch: _Batch) -> None:
        history = self._remove(key) or _History()
        history.add(batch)
        self._histories[key] = history
        self._refusal_count += len(history.batches)
        while self._refusal_count > REFUSALS_MAX:
            self._remove(next(iter(self._histories)))

    def _remove(self, key: _Key) -> _History | None:
        history = self._histories.pop(key, None)
        self._refusal_count -= len(history.batches) if history else 0
        return history

    def _observe(self, _slot: Slot, _entry: Entry, applied: list[Applied]) -> None:
        """Forget the refusals of batches that any node has stored."""
        if not self._histories:
            return
        stored: list[tuple[_Key, int]] = []
        gaps: set[_Key] = set()
        for submission, results in applied:
            for append, result in zip(submission.operations, results or (), strict=False):
                if type(append) is Append and (stamp := append.producer):
                    if type(result) is Placed:
                        stored += [(key, stamp.base_sequence) for key in _keys_of(append, stamp)]
                    elif result == _GAP:
                        gaps.update(_keys_of(append, stamp))
        for key, sequence in stored:
            # A resend may be in the same entry as the gap, whose cause `review` must still find.
            if key not in gaps:
                self._forget(key, sequence)

    def _forget(self, key: _Key, stored_sequence: int) -> None:
        if history := self._histories.get(key):
            kept = [old for old in history.batches if is_later(old.sequence, stored_sequence)]
            self._refusal_count -= len(history.batches) - len(kept)
            history.batches = kept
            if not kept:
                del self._histories[key]


def _batches_of(
    requests: Sequence[Request],
) -> Iterator[tuple[int, Append, tuple[_Key, _Key], _Batch]]:
    """Yield each idempotent batch, preceded by its position among all operations."""
    start = 0
    for request in requests:
        for index, append in enumerate(request.operations):
            if type(append) is Append and (stamp := append.producer) is not None:
                sender = request.senders[index] if request.senders else None
                batch = _Batch(request.arrivals[index], sender, stamp.base_sequence)
                yield start + index, append, _keys_of(append, stamp), batch
        start += len(request.operations)


def _keys_of(append: Append, stamp: ProducerStamp) -> tuple[_Key, _Key]:
    """Return a batch's two lookup keys: one by topic name and one by topic id."""
    topic, partition = append.partition
    producer_id, epoch = stamp.producer_id, stamp.epoch
    return (producer_id, epoch, topic, partition), (producer_id, epoch, append.topic_id, partition)
