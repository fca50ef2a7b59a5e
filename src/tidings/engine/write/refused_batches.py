"""Preserves the order of an idempotent producer's batches in cases where the fold cannot.

A partition rejects a batch that leaves a gap, but accepts any first sequence from a producer that
it does not know (R4). Suppose a producer's first batch is refused while its second is in flight. If
the second were stored, the first could never be stored, and librdkafka would report both as
delivered.

    R5  after refusing a batch, a node submits no later batch of the same producer, epoch and
        partition until the refused batch is resent or the partition knows the producer.

The submitter checks this as it forms a submission. With one lane, the outcome of the previous
submission is known by then, so it does not matter where a batch was waiting, or for how long.

Clients resend batches in order. So a client that resends a held-back batch without its predecessor
has given up on the predecessor. It then gets the usual out-of-order sequence error, after which
clients bump their epoch. But a client may skip a batch that was invalid or whose topic was missing:
clients report such a batch as failed and continue with the next sequence, which must also work in a
recreated topic.
"""

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from tidings.core.entry import ANY_TOPIC, Append, Entry, Operation, ProducerStamp
from tidings.core.producers import SEQUENCE_MODULUS
from tidings.core.results import Placed, Reason, Refused, Result
from tidings.core.state import PRODUCER_IDLE_MS_MAX, Applied
from tidings.engine.journal import Journal
from tidings.errors import Unavailable
from tidings.ports import Clock
from tidings.types import Slot

REFUSALS_MAX: Final = 100_000
"""The maximum number of rejected batches that are tracked. The oldest are evicted first."""

KNOWN_MS_MAX: Final = PRODUCER_IDLE_MS_MAX // 2
"""The idle time after which a producer is treated as unknown, because it might expire before its
batch is folded.
"""

_NO_GAP = (Reason.BLOB_DOOMED, Reason.OUT_OF_ORDER_SEQUENCE)
"""Rejections that need no tracking. The lane retries after `BLOB_DOOMED`, and the fold enforces the
order after a sequence error.
"""

_HELD_BACK = Refused(Reason.EARLIER_BATCH_REFUSED)
_GAP = Refused(Reason.OUT_OF_ORDER_SEQUENCE)

TopicKey = str | bytes
"""A topic's name, or its id if a request names a topic that this node does not know."""

_Key = tuple[int, int, TopicKey, int]
"""Producer id, epoch, topic and partition."""


class EarlierBatchRefused(Unavailable):
    """A batch was not stored because the producer must first resend an earlier one."""


class _Refusal(NamedTuple):
    base_sequence: int
    may_skip: bool
    held_sequence: int | None = None
    """The base sequence of the latest batch held back since the refusal."""


class RefusedBatches:
    """Tracks the earliest refused batch of each producer and partition until it is stored."""

    def __init__(self, journal: Journal, clock: Clock) -> None:
        self._journal = journal
        self._clock = clock
        # The least recently refused come first.
        self._refusals: dict[_Key, _Refusal] = {}
        journal.observers.append(self._observe)

    def note(
        self, topic: TopicKey, partition: int, stamp: ProducerStamp, *, may_skip: bool = False
    ) -> None:
        """Record that a batch was not stored, or that its outcome is unknown.

        With `may_skip`, the next batch is held back once and then counts as the first.
        """
        key = stamp.producer_id, stamp.epoch, topic, partition
        refusal = _Refusal(stamp.base_sequence, may_skip)
        previous = self._refusals.pop(key, None)
        if previous is not None and not previous.may_skip and _follows(stamp, previous):
            refusal = previous
        self._refusals[key] = refusal
        if len(self._refusals) > REFUSALS_MAX:
            del self._refusals[next(iter(self._refusals))]

    def note_all(self, operations: Iterable[Operation], *, may_skip: bool = False) -> None:
        """Call `note` for each batch from an idempotent producer in `operations`."""
        for operation in operations:
            if isinstance(operation, Append) and operation.producer is not None:
                self.note(*operation.partition, operation.producer, may_skip=may_skip)

    def hold_back(self, operations: Sequence[Operation]) -> dict[int, Refused]:
        """Return rejections for the batches that must be held back, keyed by operation index."""
        state = self._journal.state
        topic_ids = {operation.topic_id for operation in operations if type(operation) is Append}
        if not self._refusals and topic_ids <= state.topic_ids.keys():
            return {}
        partitions = state.partitions
        known_since_ms = self._clock.now_ms() - KNOWN_MS_MAX
        held_back: dict[int, Refused] = {}
        # Once one batch passes, the fold checks the order of those behind it.
        passed: set[_Key] = set()
        for position, append in enumerate(operations):
            if type(append) is not Append or (stamp := append.producer) is None:
                continue
            partition = partitions.get(append.partition)
            if partition is not None:
                producer = partition.producers.known.get(stamp.producer_id)
                if producer is not None and producer.placed_ms > known_since_ms:
                    continue
            keys = _keys_of(append, stamp)
            if keys[0] in passed:
                continue
            if self._is_for_deleted_topic(append):
                # The fold will refuse this batch, but too late to stop a later batch that names the
                # new topic.
                self.note(*append.partition, stamp, may_skip=True)
            elif result := self._hold(keys[0], stamp) or self._hold(keys[1], stamp):
                held_back[position] = result
            else:
                passed.add(keys[0])
        return held_back

    def _is_for_deleted_topic(self, append: Append) -> bool:
        return append.topic_id != ANY_TOPIC and append.topic_id not in self._journal.state.topic_ids

    def _hold(self, key: _Key, stamp: ProducerStamp) -> Refused | None:
        """Return a rejection if the batch follows an earlier rejected batch, otherwise None."""
        refusal, sequence = self._refusals.get(key), stamp.base_sequence
        if refusal is None or not _follows(stamp, refusal):
            return None
        if refusal.may_skip:
            self._refusals[key] = _Refusal(sequence, may_skip=False)
        elif refusal.held_sequence is None or _is_later(sequence, refusal.held_sequence):
            self._refusals[key] = refusal._replace(held_sequence=sequence)
        else:
            return _GAP
        return _HELD_BACK

    def _observe(self, _slot: Slot, _entry: Entry, applied: list[Applied]) -> None:
        """Track the batches that the fold rejected or stored, including those from other nodes."""
        for submission, results in applied:
            if results and (self._refusals or Refused in map(type, results)):
                for operation, result in zip(submission.operations, results, strict=True):
                    if type(operation) is Append and operation.producer is not None:
                        self._note_result(operation, operation.producer, result)

    def _note_result(self, append: Append, stamp: ProducerStamp, result: Result) -> None:
        if isinstance(result, Placed):
            for key in _keys_of(append, stamp):
                refusal = self._refusals.get(key)
                if refusal and not _is_later(refusal.base_sequence, stamp.base_sequence):
                    del self._refusals[key]
        elif isinstance(result, Refused) and result.reason not in _NO_GAP:
            self.note(*append.partition, stamp, may_skip=True)


def _keys_of(append: Append, stamp: ProducerStamp) -> tuple[_Key, _Key]:
    """Return a batch's two lookup keys: one by topic name and one by topic id."""
    topic, partition = append.partition
    producer_id, epoch = stamp.producer_id, stamp.epoch
    return (producer_id, epoch, topic, partition), (producer_id, epoch, append.topic_id, partition)


def _follows(stamp: ProducerStamp, refusal: _Refusal) -> bool:
    return _is_later(stamp.base_sequence, refusal.base_sequence)


def _is_later(sequence: int, other: int) -> bool:
    """Whether `sequence` comes after `other`, allowing for wraparound to 0."""
    return 0 < (sequence - other) % SEQUENCE_MODULUS < SEQUENCE_MODULUS // 2
