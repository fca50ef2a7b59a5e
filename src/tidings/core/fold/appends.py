"""Appends a batch to a partition, unless it is a duplicate or its producer may not.

A producer may keep its epoch when it aborts. librdkafka then numbers its next batches like those
that it gave up on, although one of them may have been stored.

    T9  a batch is never reported as the duplicate of one from an earlier transaction.
"""

from collections.abc import Sequence

from msgspec.structs import astuple

from tidings.core.entry import (
    ANY_OFFSET,
    ANY_TOPIC,
    Append,
    InBlob,
    Inline,
    InTransaction,
    Operation,
    ProducerStamp,
)
from tidings.core.fold.contents import INVALID, UNKNOWN, Contents
from tidings.core.fold.transactions import join_transaction
from tidings.core.levels import (
    EXACT_LEVEL,
    FENCED_LEVEL,
    SHARED_LEVEL,
    STRICT_LEVEL,
    VERIFIED_LEVEL,
)
from tidings.core.limits import (
    BYTES_MAX,
    OFFSET_MAX,
    PRODUCER_EPOCH_MAX,
    PRODUCER_ID_MAX,
    RECORD_COUNT_MAX,
    SEQUENCE_MAX,
    TIMESTAMP_MS_MAX,
    is_place,
)
from tidings.core.pages import InEntry
from tidings.core.partition import Partition, in_entry
from tidings.core.producers import PlacedBatch, SequenceVerdict, is_later
from tidings.core.results import Done, Placed, Reason, Refused, Result
from tidings.core.transactions import Status
from tidings.types import Slot, TopicPartition

_CHANGED = Refused(Reason.CHANGED)

_REFUSALS = {
    SequenceVerdict.FENCED: Refused(Reason.FENCED),
    SequenceVerdict.OUT_OF_ORDER: Refused(Reason.OUT_OF_ORDER_SEQUENCE),
}


_RECORD_COUNT_MAX, _EPOCH_MAX, _SEQUENCE_MAX = RECORD_COUNT_MAX, PRODUCER_EPOCH_MAX, SEQUENCE_MAX
_TIMESTAMP_MS_MAX, _PRODUCER_ID_MAX = TIMESTAMP_MS_MAX, PRODUCER_ID_MAX
_OFFSET_MAX, _BYTES_MAX, _ANY_OFFSET = OFFSET_MAX, BYTES_MAX, ANY_OFFSET
_FENCED_LEVEL, _EXACT_LEVEL = FENCED_LEVEL, EXACT_LEVEL
"""The compiled module keeps these as C integers."""


def append_consecutive(
    state: Contents, operations: list[Operation], slot: Slot, submission: int, results: list[Result]
) -> None:
    """Apply the next operations of a submission, up to the first that is not an append.

    `results` has those of the earlier operations. It gains each batch's base offset, or the reason
    for refusing the batch.
    """
    run = _Run.__new__(_Run)  # Compiled, this is no Python call.
    run.begin(state, slot, submission)
    for position in range(len(results), len(operations)):
        operation = operations[position]
        if type(operation) is not Append:
            break
        results.append(run.append(operation, position))
    state.note_batches(run.names, run.size_bytes, run.inline_bytes)


class _Run:
    """Consecutive appends, which share their lookups in the state and are counted together."""

    def begin(self, state: Contents, slot: Slot, submission: int) -> None:
        self._state, self._slot, self._submission = state, slot, submission
        self._level, self._now_ms, self._history = state.level, state.now_ms, state.history
        self._partitions = state.partitions
        # The topic of the previous batch as it was named, and the number of partitions it has.
        self._topic: str | None = None
        self._topic_id = ANY_TOPIC
        self._partition_count = 0
        # The partition of each appended batch, the size of all, and that of the inline ones.
        self.names: list[TopicPartition] = []
        self.size_bytes = self.inline_bytes = 0

    def append(self, operation: Append, position: int) -> Result:
        name, count, payload, producer, time_ms, topic_id, claim, expected = astuple(operation)
        if not _is_within_limits(count, payload, producer, time_ms, expected):
            return INVALID
        if not self._has_partition(name, topic_id):
            return UNKNOWN
        where: InEntry | InBlob | None
        if is_inline := type(payload) is Inline:
            where = in_entry(self._slot, self._submission, position, payload.data, self._history)
        else:
            where = self._in_blob(payload)
        if where is None:
            return INVALID
        partition = self._partitions.get(name)
        if partition is None:
            partition = self._partitions[name] = Partition()
        end_offset, end_bytes = partition.end_offset, partition.end_bytes
        record_count, size_bytes = count, where.size_bytes
        if end_offset + record_count > _OFFSET_MAX or end_bytes + size_bytes > _BYTES_MAX:
            return INVALID
        if producer is not None:
            is_new = end_offset == 0 and _FENCED_LEVEL <= self._level < _EXACT_LEVEL
            found = partition.producers.check(producer, record_count, is_new)
            if found is not None:
                return _result_of(self._state, operation, partition, found)
        if expected != _ANY_OFFSET and self._level >= SHARED_LEVEL and expected != end_offset:
            return _CHANGED
        if producer is not None:
            if claim is not None:
                if (refused := self._join(name, producer, claim, partition)) is not None:
                    return refused
            elif producer.producer_id in partition.isolation.open_since:
                return Refused(Reason.NO_TRANSACTION)
        base = partition.append(count, self._now_ms, where, time_ms)
        if producer is not None:
            partition.producers.record(producer, record_count, base, self._now_ms)
            if claim is not None:
                partition.isolation.append(producer.producer_id, base)
        self.names.append(name)
        self.size_bytes += size_bytes
        if is_inline:
            self.inline_bytes += size_bytes
        return Placed(base)

    def _has_partition(self, name: TopicPartition, topic_id: bytes) -> bool:
        topic_name = name[0]
        if topic_name != self._topic or topic_id != self._topic_id:
            self._topic, self._topic_id, self._partition_count = topic_name, topic_id, 0
            topic = self._state.topics.get(topic_name)
            if topic is not None and (
                topic_id == topic.topic_id or self._state.is_meant(topic_name, topic_id)
            ):
                self._partition_count = topic.partition_count
        return 0 <= name[1] < self._partition_count

    def _in_blob(self, payload: InBlob) -> InBlob | None:
        """Return the location to store, or None if the submission may not name the blob."""
        if self._state.page_format.has_segments and payload.name != self._state.current_blob:
            return None
        if self._level < VERIFIED_LEVEL:
            return InBlob(payload.name, payload.position, payload.size_bytes)
        return payload

    def _join(
        self,
        name: TopicPartition,
        producer: ProducerStamp,
        claim: InTransaction,
        partition: Partition,
    ) -> Refused | None:
        refused = join_transaction(self._state, claim, name, self._now_ms)
        if refused is None and _is_too_early(self._state, producer, claim, partition):
            return _REFUSALS[SequenceVerdict.OUT_OF_ORDER]
        return refused


def _is_within_limits(
    record_count: int,
    payload: Inline | InBlob,
    producer: ProducerStamp | None,
    max_timestamp_ms: int,
    expected_offset: int,
) -> bool:
    """Whether an append with these fields is valid, without regard to the state."""
    try:
        count, time_ms, expected = record_count, max_timestamp_ms, expected_offset
        producer_id = epoch = sequence = 0
        if producer is not None:
            producer_id, epoch, sequence = astuple(producer)
    except OverflowError:
        # Compiled, the variables are signed 64-bit integers. No limit is beyond their range.
        return False
    return (
        1 <= count <= _RECORD_COUNT_MAX
        and (isinstance(payload, Inline) or is_place(payload))
        and -1 <= time_ms <= _TIMESTAMP_MS_MAX
        and (expected == _ANY_OFFSET or 0 <= expected <= _OFFSET_MAX)
        and 0 <= producer_id <= _PRODUCER_ID_MAX
        and 0 <= epoch <= _EPOCH_MAX
        and 0 <= sequence <= _SEQUENCE_MAX
    )


def _result_of(
    state: Contents, operation: Append, partition: Partition, found: PlacedBatch | SequenceVerdict
) -> Result:
    """Return the result of a batch that does not continue its producer's sequence."""
    if reuses_sequence(state, operation, partition):
        return Refused(Reason.SEQUENCE_REUSED)
    if isinstance(found, PlacedBatch):
        return Placed(found.base_offset, duplicate=True)
    return _REFUSALS[found]


def refusal_of_batches(state: Contents, batches: Sequence[Operation]) -> Refused | None:
    """Return why one of these operations could be refused; None if all will be appended."""
    record_count = size_bytes = 0
    for batch in batches:
        if type(batch) is not Append or not _is_within_limits(
            batch.record_count,
            batch.payload,
            batch.producer,
            batch.max_timestamp_ms,
            batch.expected_offset,
        ):
            return INVALID
        name, payload = batch.partition, batch.payload
        if not (state.has_partition(name) and state.is_meant(name.topic, batch.topic_id)):
            return UNKNOWN
        record_count += batch.record_count
        size_bytes += len(payload.data) if isinstance(payload, Inline) else payload.size_bytes
        partition = state.partitions.get(name) or Partition()
        if (
            (batch.producer, batch.transaction, batch.expected_offset) != (None, None, ANY_OFFSET)
            or partition.end_offset + record_count > OFFSET_MAX
            or partition.end_bytes + size_bytes > BYTES_MAX
            or (
                isinstance(payload, InBlob)
                and state.page_format.has_segments
                and payload.name != state.current_blob
            )
        ):
            return INVALID
    return None


def reuses_sequence(state: Contents, batch: Append, partition: Partition) -> bool:
    """Whether a transaction before the open one has used a batch's sequence number (T9).

    Such a batch changes nothing at any format level. Only its result depends on this function.
    """
    stamp, claim = batch.producer, batch.transaction
    if stamp is None or claim is None:
        return False
    holder = state.transactions.by_id.get(claim.transactional_id)
    producer = partition.producers.known.get(stamp.producer_id)
    if (
        holder is None
        or producer is None
        or holder.status is not Status.OPEN
        or holder.identity != (stamp.producer_id, stamp.epoch)
        or producer.epoch != stamp.epoch
    ):
        return False
    open_since = partition.isolation.open_since.get(stamp.producer_id, partition.end_offset)
    return any(
        placed.base_offset < open_since and not is_later(stamp.base_sequence, placed.last_sequence)
        for placed in producer.recent
    )


def _is_too_early(
    state: Contents, producer: ProducerStamp, claim: InTransaction, partition: Partition
) -> bool:
    """Whether an earlier batch of this transaction was refused, and will be sent again (R4).

    Producers that add partitions implicitly begin with sequence 0 in each transaction.
    """
    return (
        claim.joins
        and producer.base_sequence != 0
        and producer.producer_id not in partition.producers.known
        and state.level >= STRICT_LEVEL
    )


def expire_producers(state: Contents, before_ms: int) -> Result:
    """Forget the producers that have been idle since before this time."""
    if state.level < VERIFIED_LEVEL:
        return INVALID
    state.idle_producers.forget(state.partitions, state.touched, before_ms)
    return Done()
