"""Registers transactional producers, and extends and ends their transactions."""

from collections.abc import Sequence

import msgspec

from tidings.core.entry import (
    AddToTransaction,
    EndTransaction,
    ForgetTransactionalIds,
    InTransaction,
    Operation,
    RegisterProducer,
    operation_size,
)
from tidings.core.results import Done, ProducerRegistered, TransactionEnded
from tidings.engine.calls.base import Calls
from tidings.engine.calls.outcomes import taken
from tidings.types import TopicPartition

FORGOTTEN_BYTES_MAX = 128 * 1024
"""The maximum size of an operation that removes transactional ids (about 1,000 typical ids)."""


class TransactionCalls(Calls):
    """The methods of `Log` for transactions."""

    async def register_producer(
        self, registration: RegisterProducer, abort: EndTransaction | None = None
    ) -> ProducerRegistered:
        """Apply `abort`, then register a client as the only producer for a transactional id.

        Raises:
            ProducerFenced: Another client has since become the producer.
            Unavailable: A transaction is open that `abort` does not name.
        """
        operations: list[Operation] = [msgspec.structs.replace(registration, follows_time=True)]
        if abort is not None:
            operations.insert(0, abort)
        return taken((await self._submitter.submit(operations))[-1], ProducerRegistered)

    async def add_to_transaction(
        self,
        transaction: InTransaction,
        partitions: Sequence[TopicPartition],
        groups: Sequence[str] = (),
    ) -> None:
        """Add partitions and consumer groups (for offset commits) to a transaction.

        Raises:
            UnknownTopicOrPartition: A partition does not exist; nothing was added.
            UnknownProducer, ProducerFenced: The transactional id is not this producer's.
        """
        await self._do(AddToTransaction(transaction, list(partitions), list(groups)), Done)

    async def end_transaction(self, end: EndTransaction) -> TransactionEnded:
        """Commit or abort a transaction, in all its partitions and groups at once.

        Raises:
            UnknownProducer, ProducerFenced: The transactional id is not this producer's.
            NoTransaction: No transaction is open, and the last one had a different outcome.
            Unavailable: A transaction is open that `end` does not name.
        """
        return await self._do(end, TransactionEnded)

    async def forget_transactional_ids(self, producers: Sequence[tuple[str, int, int]]) -> None:
        """Remove the given transactional ids, unless their producer id or epoch has changed."""
        parts: list[list[tuple[str, int, int]]] = []
        room_bytes = 0
        for producer in producers:
            size_bytes = operation_size(ForgetTransactionalIds([producer]))
            if size_bytes > room_bytes:
                parts.append([])
                room_bytes = FORGOTTEN_BYTES_MAX
            parts[-1].append(producer)
            room_bytes -= size_bytes
        for part in parts:
            await self._do(ForgetTransactionalIds(part), Done)
