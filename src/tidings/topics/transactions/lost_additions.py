"""Recovers transaction partitions that an older broker version acknowledged but did not persist.

A single broker of such a version answered AddPartitionsToTxn before it stored the addition. After
an upgrade, the producer's next batch would be rejected, and librdkafka treats that as fatal. So the
transaction that each producer had in progress at the start may add a partition by writing to it.
No request for an earlier transaction can arrive late, because its connection has ended.
"""

import logging

from msgspec.structs import replace

from tidings.core.entry import InTransaction
from tidings.core.levels import EXACT_LEVEL
from tidings.core.transactions import TransactionalProducer
from tidings.engine.log import Log
from tidings.errors import TidingsError
from tidings.types import TopicPartition

PENDING_MAX = 1000
"""The maximum number of partitions added per round. The rest are added when producers retry."""

logger = logging.getLogger(__name__)


class LostAdditions:
    """Partitions acknowledged by AddPartitionsToTxn but missing from the journal."""

    def __init__(self, log: Log) -> None:
        self._log = log
        self._at_start: dict[str, TransactionalProducer] = {}
        self._pending: dict[InTransaction, dict[TopicPartition, None]] = {}

    def start(self) -> None:
        """Record the producers found at recovery.

        Does nothing in a cluster, where added partitions were always persisted.
        """
        if self._log.is_exclusive and self._log.state.level >= EXACT_LEVEL:
            self._at_start = dict(self._log.state.transactions.by_id)

    def expire(self) -> None:
        """Forget the recovered producers. Call this after the maximum transaction timeout."""
        self._at_start = {}

    def note(self, claim: InTransaction, partition: TopicPartition) -> bool:
        """Queue a rejected batch's partition to be added; return whether a retry can succeed."""
        before = self._at_start.get(claim.transactional_id)
        now = self._log.state.transactions.by_id.get(claim.transactional_id)
        if before is None or now is None:
            return False
        addition = replace(claim, joins=True)
        number = before.number_for(addition)
        holder = claim.producer_id, claim.epoch
        if not before.identity == now.identity == holder or now.number_for(addition) != number:
            return False
        if sum(map(len, self._pending.values())) < PENDING_MAX:
            self._pending.setdefault(replace(addition, number=number), {})[partition] = None
        return True

    async def write(self) -> None:
        """Add the queued partitions to their transactions.

        If this fails, the next rejected batch queues its partition again.
        """
        pending, self._pending = self._pending, {}
        for addition, partitions in pending.items():
            try:
                await self._log.add_to_transaction(addition, list(partitions))
            except TidingsError as error:
                logger.debug("cannot add partitions for %s: %s", addition.transactional_id, error)
