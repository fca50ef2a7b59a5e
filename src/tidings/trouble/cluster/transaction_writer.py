"""Writes a transaction directly to the log, on behalf of a producer that trouble makes up."""

from tidings.core.entry import InTransaction, ProducerStamp
from tidings.engine.log import NewBatch
from tidings.kafka.broker import Broker
from tidings.protocol.batches.record_batch import read_header
from tidings.types import TopicPartition

TIMEOUT_MS = 60_000


class TransactionWriter:
    """One transaction with at most one batch. Its transactional id is deleted when it ends."""

    def __init__(self, broker: Broker, partition: TopicPartition) -> None:
        self._broker = broker
        self._partition = partition
        self._transactional_id = broker.coordinator.new_member_id("trouble")
        self._transaction: InTransaction

    async def begin(self) -> tuple[int, int, int]:
        """Begin the transaction; return the producer id, epoch and sequence for its batch."""
        name = self._transactional_id
        producer = await self._broker.transactions.register(name, TIMEOUT_MS)
        self._transaction = InTransaction(name, producer.producer_id, producer.epoch, joins=True)
        await self._broker.log.add_to_transaction(self._transaction, [self._partition], ())
        return producer.producer_id, producer.epoch, 0

    async def append(self, data: bytes) -> None:
        """Append the only batch of the transaction."""
        header = read_header(data)
        batch = NewBatch(
            self._partition,
            data,
            header.last_offset_delta + 1,
            ProducerStamp(header.producer_id, header.producer_epoch, header.base_sequence),
            header.max_timestamp_ms,
            self._transaction,
        )
        await self._broker.log.append_all([batch])

    async def end(self, *, is_commit: bool) -> None:
        """Commit or abort. The partition gets a marker even if it got no batch."""
        name = self._transactional_id
        identity = self._transaction.producer_id, self._transaction.epoch
        ended = await self._broker.transactions.end(name, identity, is_commit=is_commit)
        await self._broker.log.forget_transactional_ids([(name, ended.producer_id, ended.epoch)])
