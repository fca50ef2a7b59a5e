"""A consumer that waits at the end of its partitions with a long `max_wait_ms` (A14)."""

import asyncio
from collections.abc import Iterable
from random import Random
from typing import TYPE_CHECKING, Final, NamedTuple

from kio.schema.errors import ErrorCode

from tidings.client.consumer import aborted_batches, records_of
from tidings.engine.calls.base import cursors_of
from tidings.protocol.batches.fetched import end_of
from tidings.simulator.brokers.cluster_world import TOPIC, ClusterWorld, SimBroker
from tidings.simulator.clients.pipeline import Disconnected, Pipeline
from tidings.simulator.judges.delivery_judge import RecordId
from tidings.types import Offset, TopicPartition

if TYPE_CHECKING:
    from tidings.client.messages import FetchResponsePartition

MAX_WAIT_S: Final = 10.0

RESPONSE_TIMEOUT_S: Final = MAX_WAIT_S + 2.0

RETRY_BACKOFF_S: Final = 0.3

FETCH_VERSION: Final = 12

NEW_SESSION, NO_SESSION = 0, -1
"""The session epochs of a full fetch request (KIP-227)."""

RETRIABLE: Final = (
    ErrorCode.fetch_session_id_not_found,
    ErrorCode.kafka_storage_error,
    ErrorCode.not_leader_or_follower,
    ErrorCode.offset_not_available,
    ErrorCode.request_timed_out,
    ErrorCode.unknown_topic_or_partition,
)


class FetchOptions(NamedTuple):
    """The configuration of a consumer."""

    wants_session: bool = False
    is_committed: bool = True
    """Whether its isolation level is `read_committed`."""
    bytes_max: int = 1_000_000
    """`fetch.max.bytes`."""


class WaitingConsumer:
    """Reads partitions from their beginning, through any broker."""

    def __init__(
        self, world: ClusterWorld, name: str, partitions: Iterable[int], options: FetchOptions
    ) -> None:
        self.name = name
        self.options = options
        self.positions = dict.fromkeys(partitions, 0)
        self.received: dict[int, list[tuple[int, RecordId]]] = {
            partition: [] for partition in self.positions
        }
        self._world = world
        self._rng = Random(f"{world.plan.seed}/{name}")
        self._session_id = 0
        self._session_epoch = 0
        # The positions cached in the broker's fetch session.
        self._in_session: dict[int, int] = {}

    def backlog(self, broker: SimBroker) -> list[int]:
        """Return the partitions in which a broker has records for this consumer now."""
        if broker.log is None:
            return []
        state = broker.log.state
        end_offset = state.stable_offset if self.options.is_committed else state.end_offset
        return [
            partition
            for partition, position in self.positions.items()
            if position < end_offset(TopicPartition(TOPIC, partition))
        ]

    async def run(self) -> None:
        """Consume until cancelled."""
        while True:
            broker = self._rng.choice(self._world.nodes)
            self._session_id = 0
            try:
                pipeline = await Pipeline.open(broker.node_id)
                try:
                    while await self._fetch(broker, pipeline):
                        pass
                finally:
                    pipeline.close()
            except Disconnected:
                self._world.trace.count("consumer disconnected")
            await asyncio.sleep(RETRY_BACKOFF_S)

    async def _fetch(self, broker: SimBroker, pipeline: Pipeline) -> bool:
        """Fetch once; return False after a retriable error."""
        backlog = self.backlog(broker)
        self._send(pipeline)
        response = await pipeline.receive(RESPONSE_TIMEOUT_S)
        results = [result for topic in response.responses for result in topic.partitions]
        codes = [response.error_code, *(result.error_code for result in results)]
        for code in map(ErrorCode, filter(None, codes)):
            assert code in RETRIABLE, f"{self.name} got the fatal error {code.name} for Fetch"
        if any(codes):
            return False
        is_served = any(result.records for result in results) or self._is_loading(broker, backlog)
        assert not backlog or is_served, (
            f"A14: {self.name} waited for {MAX_WAIT_S:g} s and received nothing, although "
            f"{broker.node_id} had records in partitions {backlog} ({self.options})"
        )
        self._world.trace.count("fetch in a session" if self._session_id else "full fetch")
        self._session_id = response.session_id
        for result in results:
            self._consume(result)
        return True

    def _is_loading(self, broker: SimBroker, partitions: Iterable[int]) -> bool:
        """Whether the broker was waiting for a store, or has stopped since."""
        if broker.log is None:
            return True
        reads = cursors_of(broker.log).background_reads
        return reads is not None and any(
            reads.has_read(TopicPartition(TOPIC, number), Offset(self.positions[number]))
            for number in partitions
        )

    def _send(self, pipeline: Pipeline) -> None:
        if self._session_id:
            self._session_epoch += 1
        else:
            self._session_epoch = NEW_SESSION if self.options.wants_session else NO_SESSION
            self._in_session = {}
        changed = [
            {
                "partition": partition,
                "current_leader_epoch": -1,
                "fetch_offset": position,
                "partition_max_bytes": self.options.bytes_max,
            }
            for partition, position in self.positions.items()
            if self._in_session.get(partition) != position
        ]
        self._in_session = dict(self.positions)
        pipeline.send(
            "fetch",
            FETCH_VERSION,
            replica_id=-1,
            max_wait=round(1000 * MAX_WAIT_S),
            min_bytes=1,
            max_bytes=self.options.bytes_max,
            isolation_level=int(self.options.is_committed),
            session_id=self._session_id,
            session_epoch=self._session_epoch,
            topics=[{"topic": TOPIC, "partitions": changed}] if changed else [],
        )

    def _consume(self, result: FetchResponsePartition) -> None:
        partition, data = result.partition_index, result.records or b""
        transactions = [
            (aborted.first_offset, aborted.producer_id)
            for aborted in result.aborted_transactions or ()
        ]
        self.received[partition] += [
            (record.offset, RecordId.decode(record.fields.value or b""))
            for record in records_of(partition, data, aborted_batches(data, transactions))
        ]
        if (end_offset := end_of(data)) > self.positions[partition]:
            self.positions[partition] = end_offset
            # Without latency, a consumer reads its whole backlog at one instant.
            self._world.loop.note_progress()
