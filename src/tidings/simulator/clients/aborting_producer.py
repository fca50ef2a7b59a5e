"""A transactional producer that gives up on slow batches, aborts, and begins again at once.

Its batches go to one broker, and its other requests to any. So a batch is often still pending on
the leader when another broker begins the next transaction.
"""

import asyncio
from typing import Final

from kio.schema.errors import ErrorCode

from tidings.simulator.brokers.cluster_world import ClusterWorld
from tidings.simulator.clients.pipeline import Disconnected, Pipeline
from tidings.simulator.clients.pipelining_producer import (
    PRODUCE_TIMEOUT_MS,
    RETRIABLE,
    Batch,
    Mode,
    PipeliningProducer,
)
from tidings.simulator.judges.delivery_judge import DeliveryJudge

TIMEOUTS_S: Final = (0.01, 0.1, 5.0, 5.0)
"""How long a connection lasts without a response; one is drawn for each attempt."""

RESEND_SHARE: Final = 0.4
"""The fraction of failed attempts after which the batch is sent again."""


class AbortingProducer(PipeliningProducer):
    """Commits a transaction only if all its batches were acknowledged."""

    def __init__(self, world: ClusterWorld, judge: DeliveryJudge, name: str, mode: Mode) -> None:
        super().__init__(world, judge, name, mode)
        self._leader_id = self._rng.choice(world.node_ids)
        self._leader: Pipeline | None = None
        self._opened: list[Pipeline] = []
        self._needs_epoch = False

    async def run_until_healed(self) -> None:
        """Run transactions until the faults end, or until the producer needs a new epoch."""
        try:
            await self._init_producer_id()
            while not self._world.is_healed and await self._try_transaction():
                pass
        finally:
            self._disconnect()
            for pipeline in self._opened:
                pipeline.close()

    async def _try_transaction(self) -> bool:
        """Run one transaction; return whether the producer can safely begin another."""
        partitions = [self._rng.randrange(2) for _ in range(self._rng.randint(1, 3))]
        if self._mode is Mode.TRANSACTIONS_V1:
            await self._add_partitions(partitions)
        batches: list[Batch] = []
        is_commit = True
        for partition in partitions:
            batches.append(self._new_batch(partition))
            if not (is_commit := await self._try_batch(batches[-1])):
                self._world.trace.count("batch given up")
                # As librdkafka does, although the batch may be stored.
                self._sequences[partition] -= 1
                break
        may_continue = await self._end([batch.record for batch in batches], is_commit=is_commit)
        return may_continue and not self._needs_epoch

    async def _try_batch(self, batch: Batch) -> bool:
        """Send a batch until it is acknowledged; return False if the producer gives up."""
        while (code := await self._send(batch)) is not ErrorCode.none:
            if code is ErrorCode.unknown_producer_id:
                self._world.trace.count("sequence reused")
                self._needs_epoch = True
                return False
            assert code in RETRIABLE, f"A13: {batch.record} got the fatal error {code.name}"
            if self._rng.random() >= RESEND_SHARE:
                return False
        return True

    async def _send(self, batch: Batch) -> ErrorCode:
        try:
            if self._leader is None:
                self._leader = await Pipeline.open(self._leader_id)
                self._opened.append(self._leader)
            self._send_request(self._leader, {batch.record.partition: batch})
            async with asyncio.timeout(self._rng.choice(TIMEOUTS_S)):
                (topic,) = (await self._leader.receive(10 * PRODUCE_TIMEOUT_MS / 1000)).responses
        except Disconnected, TimeoutError:
            # Otherwise the connection still looks open to the broker.
            if self._leader is not None and self._rng.random() < 0.5:
                self._leader.close()
            self._leader = None
            return ErrorCode.request_timed_out
        (result,) = topic.partition_responses
        if not result.error_code:
            self._judge.note_delivery(batch.record, result.base_offset)
        return ErrorCode(result.error_code)
