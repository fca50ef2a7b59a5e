"""Transactions: records and committed offsets that take effect together, or not at all (KIP-98).

Kafka needs two phases for that: a coordinator logs its decision, and then sends a marker to the
leader of each partition. Here all partitions share one journal, so a single entry is already atomic
across them. The fold knows every transaction, no coordinator holds state, and any broker can serve
any producer.

A transactional id has one producer at a time, identified by its producer id and epoch. A single
journal entry ends a transaction: it appends a marker to every partition, applies or discards the
pending offsets, and gives the producer its next epoch. So a commit becomes visible atomically, and
there is no state between "open" and "ended".

Records cannot be held back until then, because a Produce response must have their offsets. They
are appended at once, and consumers skip the aborted ones, as with Kafka. The operation that ends a
transaction names it, so a late abort or a repeated EndTxn cannot end the producer's next one.

    T5  a producer id and epoch are assigned once, and a fenced producer cannot change anything;
    T6  a transaction ends once. Its producer may repeat the request that ended it, and gets the
        same response;
    T7  an operation on one transaction changes no other.

`tidings.core.isolation` tracks which records are committed.
"""

from collections.abc import Callable, Iterable, Mapping
from enum import Enum

import msgspec
from msgspec.structs import replace

from tidings.core.entry import (
    ANY_TRANSACTION,
    EndTransaction,
    InTransaction,
    RegisterProducer,
)
from tidings.core.results import ProducerRegistered, Reason, Refused
from tidings.core.table import Snapshot, Table
from tidings.types import TopicPartition

EPOCH_MAX = 2**15 - 2
"""The highest epoch that a client may hold. One more is reserved for fencing markers."""

ANY_GROUP = ""
"""In a transaction's groups, this allows offset commits for any group."""

NO_PRODUCER = (-1, -1)
"""The placeholder for a missing producer id and epoch."""

ProducerIdentity = tuple[int, int]
"""A producer id and its epoch."""


class Status(Enum):
    """The state of the newest transaction of a transactional id."""

    NONE = 0
    OPEN = 1
    COMMITTED = 2
    ABORTED = 3


_OPEN = Status.OPEN
"""Looking up an enum's member takes twice as long as looking up a global."""


class TransactionalProducer(msgspec.Struct, frozen=True, array_like=True):
    """A transactional id with its producer and its latest transaction.

    It is immutable, so code may hold one across an await and still refer to the same transaction.
    """

    producer_id: int
    epoch: int
    timeout_ms: int
    changed_ms: int
    """The wall-clock time of the latest change; ids that stay idle expire."""
    former: ProducerIdentity = NO_PRODUCER
    """The client's previous producer id and epoch, kept in case it missed the new ones."""
    status: Status = Status.NONE
    number: int = 0
    """The number of the latest transaction, incremented for each new one."""
    started_ms: int = -1
    """The time at which the newest transaction began."""
    partitions: Mapping[TopicPartition, None] = {}
    """The partitions of the open transaction, with or without records."""
    groups: Mapping[str, None] = {}
    """The consumer groups whose offsets the open transaction commits."""
    was_overdue: bool = False
    """Whether the latest transaction was aborted because it timed out. Level 7."""

    @property
    def identity(self) -> ProducerIdentity:
        """The producer id and epoch that may write."""
        return self.producer_id, self.epoch

    def number_for(self, claim: InTransaction) -> int:
        """Return the number of the transaction to which this producer's operation refers.

        That is the latest one, or the next if the operation would begin it.
        """
        return self.number + 1 if claim.joins and self.status is not _OPEN else self.number


class Transactions:
    """All transactional ids."""

    def __init__(
        self,
        by_id: dict[str, TransactionalProducer] | None = None,
        *,
        new_producer_id: Callable[[], int],
    ) -> None:
        self._table = Table(by_id)
        self.by_id: Mapping[str, TransactionalProducer] = self._table.rows
        self._new_producer_id = new_producer_id
        # The ids with an open transaction. Grows by `enter`, shrinks by `end`.
        self._open = dict.fromkeys(
            name for name, known in self.by_id.items() if known.status is _OPEN
        )

    @property
    def open(self) -> Iterable[tuple[str, TransactionalProducer]]:
        """All open transactions."""
        return [(name, self.by_id[name]) for name in self._open]

    def snapshot(self) -> Snapshot[TransactionalProducer]:
        """Return all ids in chunks, which may be read across an `await`."""
        return self._table.snapshot()

    def register(self, operation: RegisterProducer, now_ms: int) -> ProducerRegistered | Refused:
        """Give a transactional id's next epoch to a client, fencing all previous holders.

        A client that sends its producer id and epoch gets a new epoch only if they are current
        (KIP-360).
        """
        claimed = (operation.producer_id, operation.epoch)
        known = self.by_id.get(operation.transactional_id)
        if known is None:
            known = TransactionalProducer(self._new_producer_id(), 0, 0, now_ms)
        elif known.status is _OPEN:
            return Refused(Reason.TRANSACTION_OPEN)
        elif claimed == NO_PRODUCER:
            known = replace(self._next_epoch(known), former=NO_PRODUCER)
        elif claimed == known.identity:
            known = self._next_epoch(known)
        elif claimed != known.former:
            return Refused(Reason.PRODUCER_FENCED)
        known = replace(
            known,
            timeout_ms=operation.timeout_ms,
            changed_ms=max(known.changed_ms, now_ms),
            status=Status.NONE,
            was_overdue=False,
        )
        self._table.put(operation.transactional_id, known)
        return ProducerRegistered(*known.identity)

    def enter(
        self, claim: InTransaction, now_ms: int, *, is_exact: bool = True
    ) -> TransactionalProducer | Refused:
        """Return a producer's open transaction, beginning one if the operation allows that.

        With `is_exact`, it must be the transaction whose number the operation names (T7).
        """
        known = self.by_id.get(claim.transactional_id)
        if known is None or known.producer_id != claim.producer_id:
            return Refused(Reason.UNKNOWN_PRODUCER)
        if known.epoch != claim.epoch:
            return Refused(Reason.PRODUCER_FENCED)
        if is_exact and claim.number not in (ANY_TRANSACTION, known.number_for(claim)):
            return Refused(Reason.OTHER_TRANSACTION)
        if known.status is not _OPEN:
            if not claim.joins:
                return Refused(Reason.NO_TRANSACTION)
            began_ms = max(known.changed_ms, now_ms)
            known = replace(
                known,
                status=_OPEN,
                number=known.number + 1,
                started_ms=began_ms,
                changed_ms=began_ms,
                partitions={},
                groups={},
                was_overdue=False,
            )
            self._table.put(claim.transactional_id, known)
            self._open[claim.transactional_id] = None
        return known

    def add(
        self,
        transactional_id: str,
        partitions: Iterable[TopicPartition] = (),
        groups: Iterable[str] = (),
    ) -> None:
        """Add partitions and groups to an open transaction."""
        known = self.by_id[transactional_id]
        known = replace(
            known,
            partitions={**known.partitions, **dict.fromkeys(partitions)},
            groups={**known.groups, **dict.fromkeys(groups)},
        )
        self._table.put(transactional_id, known)

    def check_end(self, operation: EndTransaction) -> TransactionalProducer | Refused | None:
        """Return the transaction to end, or None if the request is a retry (T6)."""
        known = self.by_id.get(operation.transactional_id)
        claimed = (operation.producer_id, operation.epoch)
        if known is None:
            return Refused(Reason.UNKNOWN_PRODUCER)
        if claimed == known.identity:
            return _check_end_of_holder(operation, known)
        if claimed == known.former != NO_PRODUCER and operation.raises_epoch:
            ended = Status.COMMITTED if operation.is_commit else Status.ABORTED
            if known.status is ended:
                return None
            has_ended = known.status in (Status.COMMITTED, Status.ABORTED)
            return Refused(Reason.NO_TRANSACTION if has_ended else Reason.PRODUCER_FENCED)
        is_other = operation.producer_id != known.producer_id
        return Refused(Reason.UNKNOWN_PRODUCER if is_other else Reason.PRODUCER_FENCED)

    def end(
        self, operation: EndTransaction, now_ms: int, *, is_exact: bool = True
    ) -> TransactionalProducer:
        """End a transaction that `check_end` returned, and return the updated producer.

        With `is_exact`, the producer records whether the transaction timed out.
        """
        known = self.by_id[operation.transactional_id]
        self._open.pop(operation.transactional_id, None)
        known = replace(
            known,
            status=Status.COMMITTED if operation.is_commit else Status.ABORTED,
            changed_ms=max(known.changed_ms, now_ms),
            partitions={},
            groups={},
            was_overdue=operation.is_overdue and is_exact,
        )
        if operation.raises_epoch:
            known = self._next_epoch(known)
        self._table.put(operation.transactional_id, known)
        return known

    def forget(self, producers: Iterable[tuple[str, int, int]]) -> bool:
        """Expire each transactional id whose producer id and epoch match, unless it is in use.

        An id is in use while it has an open transaction.
        """
        expired = [
            name
            for name, *identity in producers
            if (known := self.by_id.get(name)) is not None
            and known.identity == tuple(identity)
            and known.status is not _OPEN
        ]
        for name in expired:
            self._table.remove(name)
        return bool(expired)

    def admit_groups(self) -> None:
        """Allow open transactions to commit offsets for any group, even if it was not added."""
        for name in self._open:
            self.add(name, groups=[ANY_GROUP])

    def forget_topic(self, topic: str) -> None:
        """Remove the partitions of a deleted topic from open transactions."""
        for name, producer in self.open:
            left = {
                partition: None for partition in producer.partitions if partition.topic != topic
            }
            self._table.put(name, replace(producer, partitions=left))

    def _next_epoch(self, known: TransactionalProducer) -> TransactionalProducer:
        if known.epoch < EPOCH_MAX:
            return replace(known, epoch=known.epoch + 1, former=known.identity)
        return replace(known, producer_id=self._new_producer_id(), epoch=0, former=known.identity)


def _check_end_of_holder(
    operation: EndTransaction, known: TransactionalProducer
) -> TransactionalProducer | Refused | None:
    """Implement `check_end` for the producer that currently holds the transactional id."""
    is_open = known.status is _OPEN
    if operation.number != ANY_TRANSACTION and not (is_open and operation.number == known.number):
        return Refused(Reason.OTHER_TRANSACTION)
    if is_open:
        return known
    if operation.raises_epoch:
        # The client may abort without knowing whether its transaction began.
        return Refused(Reason.NO_TRANSACTION) if operation.is_commit else known
    ended = Status.COMMITTED if operation.is_commit else Status.ABORTED
    return None if known.status is ended else Refused(Reason.NO_TRANSACTION)
