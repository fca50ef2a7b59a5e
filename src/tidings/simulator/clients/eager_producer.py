"""A producer that ends its transaction while its large batch is still queued on the same node.

Small operations may overtake batches that wait for a blob, but the end of a transaction must not:
the transaction would be committed without the batch (A13).
"""

import asyncio
import contextlib
from random import Random
from typing import Final

from tidings.core.entry import InTransaction, ProducerStamp
from tidings.core.results import Reason, Refused
from tidings.engine.log import Log, NewBatch
from tidings.errors import TidingsError
from tidings.simulator.nodes.node_world import EngineNode, NodeWorld
from tidings.topics.transactions.transaction_coordinator import TransactionCoordinator
from tidings.types import TopicPartition

PARTITION: Final = TopicPartition("eager", 0)

TRANSACTIONS_PER_S: Final = 2.0

TRANSACTION_TIMEOUT_MS: Final = 1_000

CALL_TIMEOUT_S: Final = 2.0


async def commit_eagerly(world: NodeWorld) -> None:
    """Commit transactions with a batch still queued, through random nodes, until cancelled."""
    if world.plan.settings.lanes > 1:
        # Ordering is not guaranteed across lanes.
        return
    rng = Random(f"{world.plan.seed}/eager")
    while True:
        node = rng.choice(world.nodes)
        log = await node.turn(rng, TRANSACTIONS_PER_S)
        with contextlib.suppress(TidingsError, TimeoutError):
            async with asyncio.timeout(CALL_TIMEOUT_S):
                await _transact(world, node, log, f"eager-{rng.getrandbits(32):08x}")


async def _transact(world: NodeWorld, node: EngineNode, log: Log, transactional_id: str) -> None:
    if not log.state.has_partition(PARTITION):
        await log.create_topic(PARTITION.topic)
    coordinator = TransactionCoordinator(log, node.clock)
    producer = await coordinator.register(transactional_id, TRANSACTION_TIMEOUT_MS)
    identity = producer.producer_id, producer.epoch
    transaction = InTransaction(transactional_id, *identity, joins=True)
    await log.add_to_transaction(transaction, [PARTITION])
    large = b"1" * (world.storage.inline_bytes_max + 2)
    batch = NewBatch(PARTITION, large, 1, ProducerStamp(*identity, 0), transaction=transaction)
    appended = log.append_soon([batch])
    # Retrieve the error even if the commit fails first; otherwise asyncio would log it.
    appended.add_done_callback(lambda future: future.cancelled() or future.exception())
    await coordinator.end(transactional_id, identity, is_commit=True)
    (result,) = await appended
    assert result not in (Refused(Reason.FENCED), Refused(Reason.NO_TRANSACTION)), (
        f"A13: {transactional_id} was committed ahead of its batch, which got {result}"
    )
    world.trace.count("eager commit")
