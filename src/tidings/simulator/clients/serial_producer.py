"""A producer without idempotence that has one request in flight, and often loses its connection."""

import asyncio
from contextlib import suppress
from random import Random
from typing import Final

from kio.schema.errors import ErrorCode

from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.simulator.brokers.cluster_world import TOPIC, ClusterWorld
from tidings.simulator.clients.pipeline import Disconnected, Pipeline
from tidings.simulator.clients.pipelining_producer import LARGE_BYTES, RETRIABLE
from tidings.simulator.judges.delivery_judge import DeliveryJudge, RecordId
from tidings.testing.clock import EPOCH_MS

TIMEOUTS_S: Final = (0.002, 0.05, 0.05, 5.0)
"""How long a connection lasts without a response; one is drawn for each attempt."""

PRODUCE_TIMEOUT_MS: Final = 30_000

UNACKNOWLEDGED_SHARE: Final = 0.1
"""The fraction of turns in which a few records are sent with `acks=0`, just before a close."""

WIDE_SHARE: Final = 0.15
"""The fraction of requests that have a batch for every partition."""

RESTART_SHARE: Final = 0.3
"""The fraction of lost connections after which the producer goes on to newer records, as a program
does that was killed and runs again.
"""

_Request = dict[int, tuple[RecordId, bytes]]
"""A record and its batch, by partition."""


class SerialProducer:
    """Sends a request to one broker until it is acknowledged or given up, and then the next."""

    def __init__(self, world: ClusterWorld, judge: DeliveryJudge, name: str) -> None:
        self._world = world
        self._judge = judge
        self._name = name
        self._rng = Random(f"{world.plan.seed}/{name}")
        self._broker = self._rng.choice(world.node_ids)
        self._pipeline: Pipeline | None = None
        # Connections that this producer has given up, although the broker sees them as open.
        self._half_open: list[Pipeline] = []
        self._record_count = 0

    async def run(self) -> None:
        """Produce until the faults end."""
        try:
            while not self._world.is_healed:
                await asyncio.sleep(self._rng.uniform(0, 0.05))
                if self._rng.random() < UNACKNOWLEDGED_SHARE:
                    await self._send_and_close()
                else:
                    await self._deliver(self._new_request(may_be_wide=True))
        finally:
            self._close()
            for pipeline in self._half_open:
                pipeline.close()

    def _new_request(self, *, may_be_wide: bool) -> _Request:
        partitions = range(self._world.plan.partition_count)
        if may_be_wide and self._rng.random() < WIDE_SHARE:
            self._world.trace.count("request for all partitions")
            large = self._rng.choice(partitions)
            return {
                number: self._new_batch(number, is_large=number == large) for number in partitions
            }
        # The first and the last part of a wide request.
        number = self._rng.choice((partitions[0], partitions[-1]))
        return {number: self._new_batch(number, is_large=self._rng.random() < 0.5)}

    def _new_batch(self, partition: int, *, is_large: bool) -> tuple[RecordId, bytes]:
        self._record_count += 1
        record = RecordId(self._name, partition, self._record_count)
        value = record.encode(LARGE_BYTES if is_large else 0)
        return record, encode_batch([RecordFields(EPOCH_MS, None, value, ())], Compression.NONE)

    async def _deliver(self, request: _Request) -> None:
        while request:
            try:
                pipeline = await self._send(request, acks=-1)
                async with asyncio.timeout(self._rng.choice(TIMEOUTS_S)):
                    (topic,) = (await pipeline.receive(PRODUCE_TIMEOUT_MS / 1000)).responses
            except Disconnected, TimeoutError:
                self._lose_connection()
                await asyncio.sleep(self._rng.uniform(0, 0.01))
                if self._rng.random() < RESTART_SHARE:
                    return
                continue
            for result in topic.partition_responses:
                record, _ = request[result.index]
                if (code := ErrorCode(result.error_code)) is ErrorCode.none:
                    self._judge.note_delivery(record, result.base_offset)
                    del request[result.index]
                else:
                    assert code in RETRIABLE, f"{record} got the fatal error {code.name}"

    async def _send_and_close(self) -> None:
        """Act as a short-lived program with `acks=0`. No store refuses a write in these runs."""
        self._close()
        self._world.trace.count("closed without acks")
        with suppress(Disconnected):
            for _ in range(self._rng.randint(1, 4)):
                await self._send(request := self._new_request(may_be_wide=False), acks=0)
                for record, _ in request.values():
                    self._judge.note_delivery(record, None)
        self._close()

    async def _send(self, request: _Request, *, acks: int) -> Pipeline:
        if self._pipeline is None:
            self._pipeline = await Pipeline.open(self._broker)
        data = [{"index": number, "records": batch} for number, (_, batch) in request.items()]
        self._pipeline.send(
            "produce",
            9,
            transactional_id=None,
            acks=acks,
            timeout=PRODUCE_TIMEOUT_MS,
            topic_data=[{"name": TOPIC, "partition_data": data}],
        )
        return self._pipeline

    def _lose_connection(self) -> None:
        if self._pipeline is not None and self._rng.random() < 0.3:
            self._world.trace.count("left half open")
            self._half_open.append(self._pipeline)
            self._pipeline = None
        else:
            self._world.trace.count("closed while waiting")
            self._close()

    def _close(self) -> None:
        if self._pipeline is not None:
            self._pipeline.close()
            self._pipeline = None
