"""Producers that have several batches in flight, and interpret responses as real clients do.

A partition accepts any first sequence number from an unknown producer, so the first batches of a
producer are the most vulnerable ones. Each producer therefore sends only a few.
"""

import asyncio
from collections.abc import Mapping, Sequence
from enum import Enum
from random import Random
from typing import Final, NamedTuple

from kio.schema.errors import ErrorCode

from tidings.protocol.batches.record_batch import TRANSACTIONAL, Compression
from tidings.protocol.batches.records import NO_PRODUCER, RecordFields, encode_batch
from tidings.protocol.wire.schema import Entity
from tidings.simulator.brokers.cluster_world import TOPIC, ClusterWorld
from tidings.simulator.clients.pipeline import Disconnected, Pipeline
from tidings.simulator.judges.delivery_judge import DeliveryJudge, RecordId
from tidings.testing.clock import EPOCH_MS

IN_FLIGHT_MAX: Final = 5
"""`max.in.flight.requests.per.connection`."""

SEND_GAPS_S: Final = (0.0, 0.0, 0.0, 0.001, 0.02, 0.3, 1.5)
"""The longest pause between two requests in flight; one is drawn for each attempt."""

RETRY_BACKOFF_S: Final = 0.3

PRODUCE_TIMEOUT_MS: Final = 1_000

TRANSACTION_TIMEOUT_MS: Final = 900_000
"""Longer than any run, so that the broker has no reason to abort a transaction."""

LARGE_BYTES: Final = 300
"""The size of a large record. In most runs it needs a blob, and a small one does not."""

LARGE_SHARE: Final = 0.3

COMMIT_SHARE: Final = 0.8

RETRIABLE: Final = (
    ErrorCode.kafka_storage_error,
    ErrorCode.not_enough_replicas,
    ErrorCode.not_leader_or_follower,
    ErrorCode.request_timed_out,
    ErrorCode.unknown_topic_or_partition,
)
"""The errors after which clients send a batch again."""

COORDINATOR_RETRIABLE: Final = (
    ErrorCode.concurrent_transactions,
    ErrorCode.coordinator_load_in_progress,
    ErrorCode.coordinator_not_available,
    ErrorCode.not_coordinator,
    ErrorCode.operation_not_attempted,
    ErrorCode.unknown_topic_or_partition,
)


class Mode(Enum):
    """How a producer is configured."""

    PLAIN = "without idempotence or retries"
    IDEMPOTENT = "idempotent"
    TRANSACTIONS_V1 = "transactional, with AddPartitionsToTxn"
    TRANSACTIONS_V2 = "transactional, with a new epoch for each transaction (KIP-890)"


class Library(Enum):
    """The client library whose response handling a producer imitates."""

    LIBRDKAFKA = "librdkafka"
    """Reports the earlier batches of a partition as delivered when a later one succeeds."""
    JAVA = "Java"
    """Retries each batch until that batch is acknowledged."""


class Batch(NamedTuple):
    """A batch with one record."""

    record: RecordId
    data: bytes


class PipeliningProducer:
    """A producer that retries until every batch is delivered, except in `Mode.PLAIN`."""

    def __init__(self, world: ClusterWorld, judge: DeliveryJudge, name: str, mode: Mode) -> None:
        self._world = world
        self._judge = judge
        self._name = name
        self._mode = mode
        self._rng = Random(f"{world.plan.seed}/{name}")
        self._library = self._rng.choice(list(Library))
        self._pipeline: Pipeline | None = None
        self._transactional_id: str | None = None
        self._producer_id, self._epoch, _ = NO_PRODUCER
        self._record_count = 0
        self._sequences: dict[int, int] = {}
        # The batches that are not delivered yet, by partition, in sequence order.
        self._pending: dict[int, list[Batch]] = {}

    async def run(self, rounds: Sequence[Sequence[int]], *, may_abort: bool = True) -> None:
        """Send one batch for each partition number in `rounds`; a round is one transaction."""
        try:
            if self._mode is not Mode.PLAIN:
                await self._init_producer_id()
            for partitions in rounds:
                if self._transactional_id is None:
                    await self._deliver(partitions)
                    continue
                is_commit = not may_abort or self._rng.random() < COMMIT_SHARE
                if not await self._transact(partitions, is_commit=is_commit):
                    return
        finally:
            self._disconnect()

    # Connections --------------------------------------------------------------------------------

    async def _connection(self) -> Pipeline:
        if self._pipeline is None:
            self._pipeline = await Pipeline.open(self._rng.choice(self._world.node_ids))
        return self._pipeline

    def _disconnect(self) -> None:
        if self._pipeline is not None:
            self._pipeline.close()
            self._pipeline = None

    async def _back_off(self) -> None:
        """Pause before a retry, which may go to another broker."""
        if self._rng.random() < 0.5:
            self._disconnect()
        await asyncio.sleep(self._rng.uniform(0, 2 * RETRY_BACKOFF_S))

    async def _call(self, api: str, version: int, **fields: object) -> Entity | None:
        """Send one request; return None if no response arrives."""
        try:
            pipeline = await self._connection()
            pipeline.send(api, version, transactional_id=self._transactional_id, **fields)
            return await pipeline.receive(self._world.plan.client_timeout_s)
        except Disconnected:
            self._disconnect()
            return None

    def _is_success(self, api: str, codes: Sequence[int]) -> bool:
        for code in map(ErrorCode, codes):
            assert code is ErrorCode.none or code in COORDINATOR_RETRIABLE, (
                f"{self._name} ({self._mode.value}) got the fatal error {code.name} for {api}"
            )
        return not any(codes)

    # Transactions -------------------------------------------------------------------------------

    async def _init_producer_id(self) -> None:
        while True:
            if self._mode is not Mode.IDEMPOTENT:
                # A new id for each attempt: a delayed request would fence the producer.
                self._transactional_id = f"{self._name}/{self._rng.getrandbits(32):08x}"
            response = await self._call(
                "init_producer_id", 2, transaction_timeout=TRANSACTION_TIMEOUT_MS
            )
            if response and self._is_success("InitProducerId", [response.error_code]):
                self._producer_id, self._epoch = response.producer_id, response.producer_epoch
                return
            await self._back_off()

    async def _transact(self, partitions: Sequence[int], *, is_commit: bool) -> bool:
        """Run one transaction; return whether the producer can safely begin another."""
        if self._mode is Mode.TRANSACTIONS_V1:
            await self._add_partitions(partitions)
        return await self._end(await self._deliver(partitions), is_commit=is_commit)

    async def _end(self, records: Sequence[RecordId], *, is_commit: bool) -> bool:
        """End the transaction with these records; return what `_transact` returns."""
        is_v2 = self._mode is Mode.TRANSACTIONS_V2
        was_retried = False
        while True:
            response = await self._call(
                "end_txn",
                5 if is_v2 else 3,
                producer_id=self._producer_id,
                producer_epoch=self._epoch,
                committed=is_commit,
            )
            if response and self._is_success("EndTxn", [response.error_code]):
                break
            was_retried = True
            await self._back_off()
        self._world.trace.count("transaction committed" if is_commit else "transaction aborted")
        if not is_commit:
            self._judge.note_abort(records)
        if is_v2:
            self._producer_id, self._epoch = response.producer_id, response.producer_epoch
            self._sequences.clear()
        # Without a new epoch, a delayed EndTxn ends the next transaction, as it does in Kafka.
        return is_v2 or not was_retried

    async def _add_partitions(self, partitions: Sequence[int]) -> None:
        while True:
            response = await self._call(
                "add_partitions_to_txn",
                3,
                v3_and_below_transactional_id=self._transactional_id,
                v3_and_below_producer_id=self._producer_id,
                v3_and_below_producer_epoch=self._epoch,
                v3_and_below_topics=[{"name": TOPIC, "partitions": [*dict.fromkeys(partitions)]}],
            )
            if response:
                (topic,) = response.results_by_topic_v3_and_below
                codes = [result.partition_error_code for result in topic.results_by_partition]
                if self._is_success("AddPartitionsToTxn", codes):
                    return
            await self._back_off()

    # Batches ------------------------------------------------------------------------------------

    async def _deliver(self, partitions: Sequence[int]) -> list[RecordId]:
        """Send one batch for each item of `partitions`, and retry until all are delivered."""
        batches = [self._new_batch(partition) for partition in partitions]
        for batch in batches:
            self._pending.setdefault(batch.record.partition, []).append(batch)
        while True:
            try:
                await self._attempt()
            except Disconnected:
                self._disconnect()
            if self._mode is Mode.PLAIN and self._pending:
                # Take a new name, because later records are unordered relative to abandoned ones.
                self._pending.clear()
                self._name += "+"
            if not self._pending:
                return [batch.record for batch in batches]
            self._world.trace.count("batch sent again")
            await self._back_off()

    def _new_batch(self, partition: int) -> Batch:
        self._record_count += 1
        record = RecordId(self._name, partition, self._record_count)
        value = record.encode(LARGE_BYTES if self._rng.random() < LARGE_SHARE else 0)
        sequence = self._sequences.get(partition, 0)
        self._sequences[partition] = sequence + 1
        data = encode_batch(
            [RecordFields(EPOCH_MS, None, value, ())],
            Compression.NONE,
            NO_PRODUCER if self._mode is Mode.PLAIN else (self._producer_id, self._epoch, sequence),
            TRANSACTIONAL if self._transactional_id else 0,
        )
        return Batch(record, data)

    async def _attempt(self) -> None:
        """Fill the pipeline with the oldest batches of each partition, and read all responses."""
        pipeline = await self._connection()
        depth = min(IN_FLIGHT_MAX, max(map(len, self._pending.values())))
        requests = [
            {number: queue[index] for number, queue in self._pending.items() if index < len(queue)}
            for index in range(depth)
        ]
        gap_s = 0.0 if self._world.is_healed else self._rng.choice(SEND_GAPS_S)
        for request in requests:
            self._send_request(pipeline, request)
            if gap_s and request is not requests[-1]:
                await asyncio.sleep(self._rng.uniform(0, gap_s))
        for request in requests:
            (topic,) = (await pipeline.receive(self._world.plan.client_timeout_s)).responses
            for result in topic.partition_responses:
                self._handle(
                    request[result.index], ErrorCode(result.error_code), result.base_offset
                )

    def _send_request(self, pipeline: Pipeline, batches: Mapping[int, Batch]) -> None:
        data = [{"index": number, "records": batch.data} for number, batch in batches.items()]
        pipeline.send(
            "produce",
            12 if self._mode is Mode.TRANSACTIONS_V2 else 9,
            transactional_id=self._transactional_id,
            acks=-1,
            timeout=PRODUCE_TIMEOUT_MS,
            topic_data=[{"name": TOPIC, "partition_data": data}],
        )

    def _handle(self, batch: Batch, code: ErrorCode, offset: int) -> None:
        """Handle the response for one batch as the imitated client library would."""
        queue = self._pending[batch.record.partition]
        earlier = queue[: queue.index(batch)]
        if code is not ErrorCode.none:
            self._world.trace.count(f"produce error {code.name}")
            self._world.trace.add(self._name, code.name, batch.record)
            # After a sequence error, clients abort their transaction or begin a new epoch (R6).
            assert code in RETRIABLE, (
                f"A13: {self._library.value} ({self._mode.value}) got the fatal error {code.name}"
                f" for {batch.record}"
            )
            return
        if self._library is Library.LIBRDKAFKA and self._mode is not Mode.PLAIN:
            for inferred in earlier:
                self._judge.note_delivery(inferred.record, None)
                queue.remove(inferred)
        self._judge.note_delivery(batch.record, offset)
        queue.remove(batch)
        if not queue:
            del self._pending[batch.record.partition]
