"""Appends a batch to a partition, unless it is a duplicate or its producer may not.

A producer may keep its epoch when it aborts. librdkafka then numbers its next batches like those
that it gave up on, although one of them may have been stored.

    T9  a batch is never reported as the duplicate of one from an earlier transaction.
"""

from collections.abc import Sequence

from tidings.core.entry import (
    ANY_OFFSET,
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
from tidings.core.limits import BYTES_MAX, OFFSET_MAX, is_append_within_limits
from tidings.core.pages import InEntry
from tidings.core.partition import START, Partition
from tidings.core.producers import PlacedBatch, SequenceVerdict, is_later
from tidings.core.results import Done, Placed, Reason, Refused, Result
from tidings.core.transactions import Status
from tidings.types import Slot

_CHANGED = Refused(Reason.CHANGED)

_REFUSALS = {
    SequenceVerdict.FENCED: Refused(Reason.FENCED),
    SequenceVerdict.OUT_OF_ORDER: Refused(Reason.OUT_OF_ORDER_SEQUENCE),
}


def append(
    state: Contents, operation: Append, slot: Slot, submission: int, position: int
) -> Result:
    """Append a batch, and return its base offset or the reason for refusing it."""
    if not is_append_within_limits(operation):
        return INVALID
    name, count = operation.partition, operation.record_count
    topic = state.topics.get(name.topic)
    if topic is None or not 0 <= name.partition < topic.partition_count:
        return UNKNOWN
    if operation.topic_id != topic.topic_id and not state.is_meant(name.topic, operation.topic_id):
        return UNKNOWN
    now_ms, payload = state.now_ms, operation.payload
    where: InEntry | InBlob
    if isinstance(payload, Inline):
        where = state.in_entry(slot, submission, position, payload.data)
    elif state.page_format.has_segments and payload.name != state.current_blob:
        return INVALID
    elif state.level < VERIFIED_LEVEL:
        where = InBlob(payload.name, payload.position, payload.size_bytes)
    else:
        where = payload
    partition = state.partitions.get(name)
    if partition is None:
        partition = state.partitions[name] = Partition()
    if (
        partition.end_offset + count > OFFSET_MAX
        or partition.end_bytes + where.size_bytes > BYTES_MAX
    ):
        return INVALID
    producer = operation.producer
    if producer is not None:
        is_new = partition.end_offset == START and FENCED_LEVEL <= state.level < EXACT_LEVEL
        found = partition.producers.check(producer, count, is_new)
        if found is not None:
            if reuses_sequence(state, operation, partition):
                return Refused(Reason.SEQUENCE_REUSED)
            if isinstance(found, PlacedBatch):
                return Placed(found.base_offset, duplicate=True)
            return _REFUSALS[found]
    expected = operation.expected_offset
    if expected != ANY_OFFSET and state.level >= SHARED_LEVEL and expected != partition.end_offset:
        return _CHANGED
    if producer is not None:
        if operation.transaction is not None:
            refused = join_transaction(state, operation.transaction, name, now_ms)
            if refused is not None:
                return refused
            if _is_too_early(state, producer, operation.transaction, partition):
                return _REFUSALS[SequenceVerdict.OUT_OF_ORDER]
        elif producer.producer_id in partition.isolation.open_since:
            return Refused(Reason.NO_TRANSACTION)
    base = partition.append(count, now_ms, where, operation.max_timestamp_ms)
    if producer is not None:
        partition.producers.record(producer, count, base, now_ms)
        if operation.transaction is not None:
            partition.isolation.append(producer.producer_id, base)
    state.note_batch(name, where)
    return Placed(base)


def refusal_of_batches(state: Contents, batches: Sequence[Operation]) -> Refused | None:
    """Return why one of these operations could be refused; None if `append` takes all of them."""
    record_count = size_bytes = 0
    for batch in batches:
        if type(batch) is not Append or not is_append_within_limits(batch):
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
