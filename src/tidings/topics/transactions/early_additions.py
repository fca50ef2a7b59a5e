"""Lets producers go on before the journal has the partitions that they add to a transaction.

Older clients name a partition with AddPartitionsToTxn, and then send records for it. Both would
wait for the disk, one after the other. If no other broker writes to the journal, this one answers
the first at once, and writes the addition in front of the records, in the same submission.

Each batch takes its addition along until the journal has that, so the first one may be refused. An
addition without records is written by `write_all`.

A broker that has restarted does not know what it has answered. So until the transaction of a
producer ends, it takes all partitions for added. No request from before the restart can come late:
its connection has ended.
"""

import logging
from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from tidings.core.entry import ANY_TRANSACTION, AddToTransaction, InTransaction
from tidings.core.transactions import Identity, Status, TransactionalProducer
from tidings.engine.log import Log, NewBatch
from tidings.errors import (
    Indeterminate,
    ProducerFenced,
    TidingsError,
    Unavailable,
    UnknownProducer,
    UnknownTopicOrPartition,
)
from tidings.types import TopicPartition

logger = logging.getLogger(__name__)

PARTITIONS_MAX = 1000
"""More partitions of a transaction are written before they are answered."""


class EarlyAdditions:
    """The partitions whose addition was answered, and that the journal may not have yet."""

    def __init__(self, log: Log) -> None:
        self._log = log
        # By transactional id: the claim, which names the transaction by its number, and partitions.
        self._waiting: dict[str, tuple[InTransaction, dict[TopicPartition, None]]] = {}
        # The transactional ids whose transaction has begun since this broker started.
        self._known: dict[str, None] = {}

    def take(self, claim: InTransaction, partitions: Sequence[TopicPartition]) -> bool:
        """Take an addition over; return False if it must be written before it is answered."""
        name = claim.transactional_id
        if (
            claim.number == ANY_TRANSACTION
            or not self._log.journal.store.is_exclusive
            or self._log.is_short_of_space
        ):
            return False
        former, waiting = self._waiting.get(name, (None, {}))
        added = {**(waiting if former == claim else {}), **dict.fromkeys(partitions)}
        if len(added) > PARTITIONS_MAX:
            return False
        self._waiting[name] = claim, added
        return True

    def begin(self, transactional_id: str) -> None:
        """Note that a producer has no transaction now: what it adds from now on is known."""
        self._known[transactional_id] = None

    def end(self, transactional_id: str, holder: Identity) -> bool:
        """Forget what waits of a producer's transaction, which ends; return whether it was all."""
        claim, _ = self._waiting.get(transactional_id, (None, None))
        if claim is not None and (claim.producer_id, claim.epoch) == holder:
            del self._waiting[transactional_id]
        return self._is_known(transactional_id)

    def _is_known(self, transactional_id: str) -> bool:
        """Whether this broker knows all that it has answered of a transaction."""
        return transactional_id in self._known or not self._log.journal.store.is_exclusive

    def forget(self, transactional_id: str) -> None:
        """Forget a transactional id that does not exist any more."""
        self._known.pop(transactional_id, None)

    def before(self, batches: Sequence[NewBatch]) -> list[AddToTransaction]:
        """Return the additions that must be written in front of batches."""
        found = []
        for batch in batches:
            claim = batch.transaction
            if claim is not None and not claim.joins:
                addition = self._before(batch.partition, claim)
                if addition is not None:
                    found.append(AddToTransaction(addition, [batch.partition]))
        return found

    def _before(self, partition: TopicPartition, claim: InTransaction) -> InTransaction | None:
        """Return the claim by which a partition is added, if that was answered and not written."""
        name = claim.transactional_id
        known = self._log.state.transactions.by_id.get(name)
        if known is None or known.identity != (claim.producer_id, claim.epoch):
            return None
        addition, partitions = self._waiting.get(name, (None, {}))
        if partition not in partitions and self._is_known(name):
            return None
        if addition is None:
            addition = replace(claim, joins=True)
            addition = replace(addition, number=known.number_for(addition))
        is_needed = not (_is_over(known, addition) or _has_all(known, addition, [partition]))
        return addition if is_needed else None

    async def write(self, transactional_id: str) -> None:
        """Write what waits of a transaction; begin it, even if all its partitions are gone.

        Raises:
            Unavailable, Indeterminate: It waits still.
            ProducerFenced, UnknownProducer: The transactional id is not this producer's any more.
        """
        while (waiting := self._waiting.get(transactional_id)) is not None:
            claim, partitions = waiting
            state = self._log.state
            known = state.transactions.by_id.get(transactional_id)
            left = list(filter(state.has_partition, partitions))
            if known is None or _is_over(known, claim) or _has_all(known, claim, left):
                del self._waiting[transactional_id]
                return
            try:
                await self._log.add_to_transaction(claim, left)
            except UnknownTopicOrPartition:
                # A topic was deleted before this was written.
                continue
            except (UnknownProducer, ProducerFenced):
                # The next producer may have added something meanwhile.
                if self._waiting.get(transactional_id) is waiting:
                    del self._waiting[transactional_id]
                raise

    async def write_all(self) -> None:
        """Write what waits, so that others see these transactions and their time runs."""
        for name in list(self._waiting):
            try:
                await self.write(name)
            except (Unavailable, Indeterminate) as error:
                logger.debug("the transaction of %s is not written yet: %s", name, error)
            except TidingsError as error:
                # Its producer hears of it with the next request.
                logger.debug("%s has no transaction: %s", name, error)


def _is_over(known: TransactionalProducer, claim: InTransaction) -> bool:
    """Whether a transaction has ended, or its producer has lost the transactional id."""
    if known.identity != (claim.producer_id, claim.epoch) or known.number > claim.number:
        return True
    return known.number == claim.number and known.status is not Status.OPEN


def _has_all(
    known: TransactionalProducer, claim: InTransaction, partitions: Iterable[TopicPartition]
) -> bool:
    """Whether a transaction that is not over is in the journal, with all these partitions."""
    return known.number == claim.number and all(each in known.partitions for each in partitions)
