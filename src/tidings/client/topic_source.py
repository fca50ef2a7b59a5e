"""Exposes a cluster's topics to SQL queries; see `tidings.data.sql.source`."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from uuid import UUID

from kio.schema.errors import ErrorCode

from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.consumer import fetch
from tidings.client.errors import BrokerRefused
from tidings.data.sql.source import Part
from tidings.errors import InvalidRequest
from tidings.inputs.type_hints import TYPES_CONFIG


@contextmanager
def _refusals() -> Iterator[None]:
    """Convert broker errors to InvalidRequest, keeping the message."""
    try:
        yield
    except BrokerRefused as error:
        raise InvalidRequest(str(error)) from error
    except ExceptionGroup as group:
        # Requests to several brokers ran concurrently.
        first = group.exceptions[0]
        if isinstance(first, BrokerRefused):
            raise InvalidRequest(str(first)) from group
        raise first from group


class ClusterSource:
    """A query source that reads topics as the authenticated user."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._leaders: dict[str, dict[int, int]] = {}

    async def topics(self) -> Sequence[str]:
        """See `Source`."""
        with _refusals():
            return list(await admin.topics(self._cluster))

    async def topic_id(self, topic: str) -> str:
        """See `Source`."""
        with _refusals():
            (metadata,) = (await self._cluster.metadata([topic])).topics
        topic_id: UUID | None = getattr(metadata, "topic_id", None)
        return "" if topic_id is None else topic_id.hex

    async def type_hints(self, topic: str) -> str:
        """See `Source`."""
        try:
            configs = await admin.topic_configs(self._cluster, topic)
        except (BrokerRefused, InvalidRequest):
            return ""  # Some services that speak Kafka's protocol do not describe configs.
        return (configs or {}).get(TYPES_CONFIG, "")

    async def spans(self, topic: str) -> Mapping[int, tuple[int, int]]:
        """See `Source`."""
        with _refusals():
            leaders = self._leaders[topic] = await self._cluster.leaders(topic)
            starts = await admin.offsets(self._cluster, topic, leaders, admin.EARLIEST)
            ends = await admin.offsets(self._cluster, topic, leaders, admin.LATEST, committed=True)
        return {number: (starts[number], ends[number]) for number in leaders}

    async def offsets_at(self, topic: str, time_ms: int) -> Mapping[int, int]:
        """See `Source`."""
        with _refusals():
            offsets = await admin.offsets(self._cluster, topic, self._leaders[topic], time_ms)
        return {number: offset for number, offset in offsets.items() if offset >= 0}

    async def read(self, topic: str, positions: Mapping[int, int], size: int) -> Sequence[Part]:
        """See `Source`."""
        with _refusals():
            try:
                return await self._read(topic, positions, size)
            except* BrokerRefused as group:
                if not all(_is_retriable(error) for error in group.exceptions):
                    raise
            # The first requested records were deleted meanwhile, or the partition leaders changed.
            self._leaders[topic] = await self._cluster.leaders(topic)
            leaders = {number: self._leaders[topic][number] for number in positions}
            starts = await admin.offsets(self._cluster, topic, leaders, admin.EARLIEST)
            left = {number: max(offset, starts[number]) for number, offset in positions.items()}
            return await self._read(topic, left, size)

    async def _read(self, topic: str, positions: Mapping[int, int], size: int) -> Sequence[Part]:
        leaders = self._leaders[topic]
        partitions = await fetch(
            self._cluster, topic, leaders, positions, committed=True, partition_bytes=size
        )
        return [Part(*partition) for partition in partitions]


_RETRIABLE = (
    ErrorCode.offset_out_of_range,
    ErrorCode.not_leader_or_follower,
    ErrorCode.leader_not_available,
)


def _is_retriable(error: BaseException) -> bool:
    return isinstance(error, BrokerRefused) and error.code in _RETRIABLE
