"""Decides whether a Fetch request has reached its `min_bytes`, or waits for more records.

The decision depends on the bytes in the log, not on those in the response. A response consists of
whole batches, so it stays below the client's limits, which may equal its minimum.

As in Kafka, each partition counts up to its `partition_max_bytes`, and a consumer that is more than
`segment.bytes` behind does not wait.
"""

import math
from collections.abc import Container, Sequence

from tidings.engine.log import Log
from tidings.kafka.state.fetch_sessions import SessionPartition
from tidings.pacing import slices
from tidings.protocol.wire.fetch_response import FetchedPartition
from tidings.types import TopicPartition


class MinBytes:
    """The minimum of one request, and the bytes that are available in its partitions."""

    def __init__(self, log: Log, min_bytes: int, wait_s: float, *, is_committed: bool) -> None:
        self.wait_s = wait_s
        """How long the request may wait for its minimum."""
        self._log = log
        self._min_bytes = min_bytes
        self._is_committed = is_committed
        # By the partition's index in the request.
        self._available_bytes: dict[int, float] = {}

    async def is_met_by(
        self, items: Sequence[SessionPartition], fetched: Sequence[FetchedPartition]
    ) -> bool:
        """Whether the results for `items` should be sent now."""
        size_bytes = 0
        async for chunk in slices(fetched):
            for partition in chunk:
                if partition.error_code:
                    return True
                size_bytes += partition.size_bytes
        if size_bytes >= self._min_bytes:
            return True
        if self._min_bytes == 1:
            return False
        # Without any records, the available ones are still being read in the background.
        return await self.is_available(items) and size_bytes > 0

    async def is_available(
        self, items: Sequence[SessionPartition], changed: Container[TopicPartition] | None = None
    ) -> bool:
        """Whether the log may have enough bytes. `changed` limits the partitions to count again."""
        if self._min_bytes == 1:
            # Reading is as cheap as counting.
            return True
        async for chunk in slices(enumerate(items)):
            for place, item in chunk:
                if changed is None or item.name in changed:
                    self._available_bytes[place] = self._count(item)
        return sum(self._available_bytes.values()) >= self._min_bytes

    def _count(self, item: SessionPartition) -> float:
        log = self._log
        size_bytes = log.backlog_bytes(item.name, item.offset, is_committed=self._is_committed)
        if not size_bytes:
            return 0
        topic = log.state.topics.get(item.name.topic)
        if topic is None or size_bytes > log.config_of(topic).segment_bytes:
            return math.inf
        return min(size_bytes, item.size_bytes_max)
