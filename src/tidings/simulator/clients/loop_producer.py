"""The producer of a loop in `transaction_churn`, which acts as an older or a newer client.

A newer client (KIP-890) gets a new epoch at the end of each transaction, and restarts its sequence
numbers at 0. An older client keeps its epoch and sequence numbers, and adds its partitions before
writing to them.
"""

import contextlib
from typing import Final

from tidings.core.entry import EndTransaction, Inline, InTransaction, ProducerStamp
from tidings.core.transactions import ProducerIdentity, Status
from tidings.engine.log import Log, NewBatch
from tidings.errors import Indeterminate, TidingsError
from tidings.ports import Clock
from tidings.topics.transactions.markers import marker
from tidings.topics.transactions.transaction_coordinator import TransactionCoordinator
from tidings.types import Offset, TopicPartition

TRIES: Final = 3
"""The number of attempts for a request whose outcome is unknown."""


def committed_number(log: Log, name: str) -> int:
    """Return a loop's next number, which is its committed offset in this node's state."""
    return int(log.state.committed_offset(name, TopicPartition(name, 0)) or 0)


class LoopProducer:
    """Writes the next numbers of a loop. It must not be reused after any method raises."""

    def __init__(
        self, name: str, identity: ProducerIdentity, next_number: int, *, is_new: bool
    ) -> None:
        self._name = name
        self._partitions = [TopicPartition(name, 0), TopicPartition(name, 1)]
        self._held = identity
        self._next_number = next_number
        self._is_new = is_new
        self._sequence = 0
        # The request that ended the last transaction.
        self._last_end: EndTransaction | None = None

    @classmethod
    async def register(
        cls, log: Log, clock: Clock, name: str, *, is_new: bool, timeout_ms: int
    ) -> LoopProducer:
        """Register a new producer that resumes the loop where the previous one stopped."""
        held = await TransactionCoordinator(log, clock).register(name, timeout_ms)
        # No earlier producer can change the offset from now on.
        await log.barrier()
        identity = held.producer_id, held.epoch
        return cls(name, identity, committed_number(log, name), is_new=is_new)

    async def write(self, log: Log, *, replays_end: bool = False) -> None:
        """Write the next number and commit it as the group's offset, in an open transaction.

        With `replays_end`, the request that ended the previous transaction is delivered again.
        """
        claim = InTransaction(self._name, *self._held, joins=True)
        if not self._is_new:
            await log.add_to_transaction(claim, self._partitions, [self._name])
        stamp = ProducerStamp(*self._held, self._sequence)
        in_transaction = InTransaction(self._name, *self._held, joins=self._is_new)
        for partition in self._partitions:
            data = b"%d" % self._next_number
            batch = NewBatch(partition, data, 1, stamp, transaction=in_transaction)
            await _surely_append(log, batch)
            if replays_end and self._last_end is not None:
                with contextlib.suppress(TidingsError):
                    await log.end_transaction(self._last_end)
        offsets = {self._partitions[0]: Offset(self._next_number + 1)}
        await log.commit_offsets(
            self._name, offsets, may_move_back=True, transaction=in_transaction
        )

    async def end(self, log: Log, clock: Clock, *, is_commit: bool) -> None:
        """End the transaction, and adopt the epoch for the next one."""
        producer = log.state.transactions.by_id.get(self._name)
        if (
            producer is not None
            and producer.status is Status.OPEN
            and producer.identity == self._held
        ):
            data = Inline(marker(*self._held, is_commit=is_commit, now_ms=clock.now_ms()))
            self._last_end = EndTransaction(
                self._name, *self._held, is_commit, data, self._is_new, producer.number
            )
        for attempt in range(TRIES):
            try:
                self._held = await self.ask_to_end(log, clock, is_commit=is_commit)
            except Indeterminate:
                if attempt == TRIES - 1:
                    raise
            else:
                break
        if is_commit:
            self._next_number += 1
        self._sequence = 0 if self._is_new else self._sequence + 1

    async def ask_to_end(self, log: Log, clock: Clock, *, is_commit: bool) -> ProducerIdentity:
        """Send the request that ends the transaction, once."""
        ended = await TransactionCoordinator(log, clock).end(
            self._name, self._held, is_commit=is_commit, raises_epoch=self._is_new
        )
        return ended.producer_id, ended.epoch


async def _surely_append(log: Log, batch: NewBatch) -> None:
    """Append a batch; retry if the outcome is unknown."""
    for attempt in range(TRIES):
        try:
            (outcome,) = await log.append_all([batch])
        except Indeterminate:
            if attempt == TRIES - 1:
                raise
        else:
            if isinstance(outcome, TidingsError):
                raise outcome
            return
