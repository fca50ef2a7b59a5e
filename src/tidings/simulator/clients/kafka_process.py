"""A Kafka client that acts as one process of the kafka workload and tracks its own offsets.

Half of the processes are idempotent producers: after a timeout or a retriable error they resend the
batch to any broker until it is acknowledged. The others try once.
"""

import asyncio
from random import Random
from typing import TYPE_CHECKING, Final

from kio.schema.errors import ErrorCode

from tidings.challenge.workbench.operations import Completion, WorkloadOperation
from tidings.client.consumer import records_of
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import NO_PRODUCER, RecordFields, encode_batch
from tidings.simulator.brokers.cluster_world import TOPIC, ClusterWorld
from tidings.simulator.clients.kafka_caller import KafkaCaller, NoResponse
from tidings.types import Json

if TYPE_CHECKING:
    from tidings.client.messages import FetchRequestPartition

RETRY_S: Final = 0.1

GIVE_UP_S: Final = 8.0
"""How long an idempotent producer tries to send a record."""

PRODUCE_TIMEOUT_MS: Final = 1_000

PARTITION_BYTES_MAX: Final = 2_000

PREFERRED_SHARE: Final = 0.7
"""The fraction of requests that go to the leader; any broker must accept them."""

NOT_DONE: Final = (
    ErrorCode.kafka_storage_error,
    ErrorCode.unknown_topic_or_partition,
    ErrorCode.not_leader_or_follower,
    # An earlier batch of the producer was rejected, and must be stored first.
    ErrorCode.not_enough_replicas,
)
"""Errors after which a record is certainly not stored."""

RETRIABLE: Final = (*NOT_DONE, ErrorCode.request_timed_out)


class _Failed(Exception):
    """A failed operation. `definite` means that it certainly had no effect."""

    def __init__(self, text: str, *, definite: bool) -> None:
        super().__init__(text)
        self.definite = definite


class KafkaProcess:
    """A Kafka client that appears as one process in the history."""

    def __init__(
        self, world: ClusterWorld, rng: Random, timeout_s: float, only: str | None = None
    ) -> None:
        """Use only the broker named by `only`, or all brokers if it is None."""
        self._world = world
        self._rng = rng
        self._only = only
        self._calls = KafkaCaller(timeout_s)
        self._is_idempotent = rng.random() < 0.5
        self._producer: tuple[int, int] | None = None
        self._sequences: dict[str, int] = {}
        # The next offset to read for each assigned key.
        self._offsets: dict[str, int] = {}
        # The host of each partition's leader, according to the metadata.
        self._leaders: dict[str, str] = {}

    def close(self) -> None:
        """Close the client's connections."""
        self._calls.close()

    async def perform(self, operation: WorkloadOperation) -> Completion:
        """Perform an operation of the workload and return its outcome."""
        try:
            match operation.f:
                case "send":
                    value = await self._send(operation)
                case "poll":
                    value = await self._poll()
                case "assign":
                    value = self._assign(operation)
                case "crash":
                    return Completion("info", operation.value)
                case unknown:
                    raise AssertionError(f"unknown operation {unknown}")
        except _Failed as failed:
            return Completion("fail" if failed.definite else "info", operation.value, str(failed))
        return Completion("ok", value)

    def _some_broker(self) -> str:
        return self._only or self._rng.choice(self._world.node_ids)

    async def _broker_for(self, key: str) -> str:
        """Return the leader according to the metadata, or another broker."""
        if self._only or self._rng.random() > PREFERRED_SHARE:
            return self._some_broker()
        if key not in self._leaders:
            await self._learn_leaders()
        return self._leaders.get(key) or self._some_broker()

    async def _learn_leaders(self) -> None:
        try:
            metadata = await self._calls.ask(
                self._some_broker(), "metadata", topics=[{"name": TOPIC}]
            )
        except NoResponse:
            return
        hosts = {item.node_id: item.host for item in metadata.brokers}
        self._leaders = {
            str(item.partition_index): hosts[item.leader_id]
            for topic in metadata.topics
            for item in topic.partitions
        }

    # Producing ----------------------------------------------------------------------------------

    async def _send(self, operation: WorkloadOperation) -> Json:
        [[_, key, message]] = operation.value
        if not self._is_idempotent:
            offset = await self._produce(await self._broker_for(key), key, message, NO_PRODUCER)
            return [["send", key, [offset, message]]]
        loop = asyncio.get_running_loop()
        until_s = loop.time() + GIVE_UP_S
        await self._learn_producer_id(until_s)
        assert self._producer is not None, "it was just learned"
        producer = (*self._producer, self._sequences.get(key, 0))
        may_be_done = False
        while True:
            try:
                offset = await self._produce(await self._broker_for(key), key, message, producer)
            except _Failed as failed:
                may_be_done |= not failed.definite
                self._leaders.clear()
                if loop.time() > until_s:
                    raise _Failed(str(failed), definite=not may_be_done) from failed
                self._world.trace.count("batch sent again")
                await asyncio.sleep(RETRY_S)
            else:
                self._sequences[key] = producer[2] + 1
                return [["send", key, [offset, message]]]

    async def _learn_producer_id(self, until_s: float) -> None:
        while self._producer is None:
            try:
                response = await self._calls.ask(
                    self._some_broker(),
                    "init_producer_id",
                    transactional_id=None,
                    transaction_timeout=0,
                )
            except NoResponse as error:
                if asyncio.get_running_loop().time() > until_s:
                    raise _Failed(str(error), definite=True) from error
            else:
                if response.error_code == ErrorCode.none:
                    self._producer = (response.producer_id, response.producer_epoch)
                    return
            await asyncio.sleep(RETRY_S)

    async def _produce(
        self, host: str, key: str, message: Json, producer: tuple[int, int, int]
    ) -> int:
        record = RecordFields(1_700_000_000_000, None, str(message).encode(), ())
        data = encode_batch([record], Compression.NONE, producer)
        try:
            response = await self._calls.ask(
                host,
                "produce",
                acks=-1,
                timeout=PRODUCE_TIMEOUT_MS,
                topic_data=[
                    {"name": TOPIC, "partition_data": [{"index": int(key), "records": data}]}
                ],
            )
        except NoResponse as error:
            raise _Failed(str(error), definite=not error.was_sent) from error
        [[produced]] = [topic.partition_responses for topic in response.responses]
        code = ErrorCode(produced.error_code)
        if code is not ErrorCode.none:
            assert code in RETRIABLE, f"{host} refused message {message} of {key}: {code.name}"
            raise _Failed(code.name, definite=code in NOT_DONE)
        return produced.base_offset

    # Fetching -----------------------------------------------------------------------------------

    def _assign(self, operation: WorkloadOperation) -> Json:
        keys: list[str] = operation.value
        offsets = {} if operation.seek_to_beginning else self._offsets
        self._offsets = {key: offsets.get(key, 0) for key in keys}
        return keys

    async def _poll(self) -> Json:
        if not self._offsets:
            return [["poll", {}]]
        try:
            records = await fetch(self._calls, self._some_broker(), self._offsets)
        except NoResponse as error:
            raise _Failed(str(error), definite=True) from error
        for key, pairs in records.items():
            self._offsets[key] = pairs[-1][0] + 1
        return [["poll", records]]


async def fetch(
    calls: KafkaCaller, host: str, offsets: dict[str, int]
) -> dict[str, list[list[int]]]:
    """Return the next records of each key as [offset, message].

    Raises:
        NoResponse: There was no response, or a retriable error.
    """
    partitions: list[FetchRequestPartition] = [
        {
            "partition": int(key),
            "current_leader_epoch": -1,
            "fetch_offset": offset,
            "partition_max_bytes": PARTITION_BYTES_MAX,
        }
        for key, offset in offsets.items()
    ]
    reply = await calls.ask(
        host,
        "fetch",
        replica_id=-1,
        max_wait=50,
        min_bytes=1,
        max_bytes=20 * PARTITION_BYTES_MAX,
        session_epoch=-1,
        topics=[{"topic": TOPIC, "partitions": partitions}],
    )
    records: dict[str, list[list[int]]] = {}
    for result in [result for response in reply.responses for result in response.partitions]:
        code = ErrorCode(result.error_code)
        if code is not ErrorCode.none:
            assert code in RETRIABLE, (
                f"{host} refused to fetch partition {result.partition_index}: {code.name}"
            )
            raise NoResponse(code.name, was_sent=True)
        key = str(result.partition_index)
        pairs = [
            [record.offset, int(record.fields.value or b"")]
            for record in records_of(result.partition_index, bytes(result.records or b""))
            if record.offset >= offsets[key]
        ]
        if pairs:
            records[key] = pairs
    return records
