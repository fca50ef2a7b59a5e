"""Begins, extends and ends transactions, with their markers and pending offsets."""

from tidings.core.entry import (
    AddToTransaction,
    CommitOffsets,
    EndTransaction,
    ForgetTransactionalIds,
    InTransaction,
    RegisterProducer,
)
from tidings.core.fold.contents import INVALID, UNKNOWN, Contents, JournalPosition
from tidings.core.levels import EXACT_LEVEL, STRICT_LEVEL, TRANSACTIONS_LEVEL
from tidings.core.partition import in_entry
from tidings.core.results import Done, Reason, Refused, Result, TransactionEnded
from tidings.core.transactions import ANY_GROUP, TransactionalProducer
from tidings.types import TopicPartition


def apply_to_transaction(
    state: Contents,
    operation: RegisterProducer | AddToTransaction | EndTransaction | ForgetTransactionalIds,
    place: JournalPosition,
    now_ms: int,
) -> Result:
    """Apply an operation on a transactional id."""
    if state.level < TRANSACTIONS_LEVEL:
        return INVALID
    match operation:
        case AddToTransaction():
            return _add_to_transaction(state, operation, now_ms)
        case EndTransaction():
            return _end_transaction(state, operation, place, now_ms)
        case RegisterProducer(follows_time=follows_time):
            if follows_time and state.level >= EXACT_LEVEL:
                state.follow_time()
            return state.transactions.register(operation, now_ms)
        case ForgetTransactionalIds(producers):
            return Done(state.transactions.forget(producers))


def _add_to_transaction(state: Contents, operation: AddToTransaction, now_ms: int) -> Result:
    if not all(map(state.has_partition, operation.partitions)):
        return UNKNOWN
    found = _enter(state, operation.transaction, now_ms)
    if isinstance(found, Refused):
        return found
    name = operation.transaction.transactional_id
    state.transactions.add(name, operation.partitions, operation.groups)
    return Done()


def _enter(state: Contents, claim: InTransaction, now_ms: int) -> TransactionalProducer | Refused:
    return state.transactions.enter(claim, now_ms, is_exact=state.level >= EXACT_LEVEL)


def join_transaction(
    state: Contents, claim: InTransaction, partition: TopicPartition, now_ms: int
) -> Refused | None:
    """Add a partition to its producer's transaction, or return why that is refused."""
    if state.level < TRANSACTIONS_LEVEL:
        return INVALID
    found = _enter(state, claim, now_ms)
    if isinstance(found, Refused):
        return found
    if partition not in found.partitions:
        if not claim.joins:
            return Refused(Reason.NO_TRANSACTION)
        state.transactions.add(claim.transactional_id, [partition])
    return None


def commit_in_transaction(
    state: Contents, operation: CommitOffsets, claim: InTransaction, now_ms: int
) -> Result:
    """Keep the offsets pending until the transaction ends."""
    if state.level < TRANSACTIONS_LEVEL:
        return INVALID
    if state.group_table.is_outdated(operation):
        return Refused(Reason.FENCED)
    found = _enter(state, claim, now_ms)
    if isinstance(found, Refused):
        return found
    if not (claim.joins or operation.group in found.groups or ANY_GROUP in found.groups):
        return Refused(Reason.NO_TRANSACTION)
    if operation.group not in found.groups:
        state.transactions.add(claim.transactional_id, groups=[operation.group])
    is_ordered = state.level >= STRICT_LEVEL
    state.group_table.keep(operation, claim.producer_id, now_ms, is_ordered=is_ordered)
    return Done()


def _end_transaction(
    state: Contents, operation: EndTransaction, place: JournalPosition, now_ms: int
) -> Result:
    """Append the transaction's markers, and apply or discard its pending offsets."""
    found = state.transactions.check_end(operation)
    if isinstance(found, Refused):
        return found
    known = state.transactions.by_id[operation.transactional_id]
    if found is None:
        return TransactionEnded(known.producer_id, known.epoch)
    # Since level 7, a topic that the transaction wrote to may have been deleted.
    partitions = tuple(filter(state.has_partition, found.partitions))
    groups = tuple(found.groups)
    epoch = operation.epoch + 1 if operation.raises_epoch else operation.epoch
    where = in_entry(*place, operation.marker.data, state.history)
    for name in partitions:
        partition = state.partition_of(name)
        marker_offset = partition.append(1, now_ms, where)
        if operation.raises_epoch or state.level < EXACT_LEVEL:
            partition.producers.end_transaction(operation.producer_id, epoch, now_ms)
        partition.isolation.end(operation.producer_id, marker_offset, is_commit=operation.is_commit)
    size_bytes = where.size_bytes * len(partitions)
    state.note_batches(partitions, size_bytes, size_bytes)
    is_ordered = state.level >= STRICT_LEVEL
    for group in groups:
        state.group_table.end(
            group, operation.producer_id, is_commit=operation.is_commit, is_ordered=is_ordered
        )
    is_exact = state.level >= EXACT_LEVEL
    known = state.transactions.end(operation, now_ms, is_exact=is_exact)
    return TransactionEnded(known.producer_id, known.epoch, partitions)
