"""Exposes a cluster's topics to SQL queries; see `tidings.data.sql.source`."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from uuid import UUID

from kio.schema.errors import ErrorCode

from tidings.client import admin
from tidings.client.authorized_operations import may_read
from tidings.client.cluster import Cluster
from tidings.client.consumer import MAX_WAIT_MS
from tidings.client.errors import BrokerRefused
from tidings.client.marked_reader import MarkedReader
from tidings.data.sql.source import ColumnConfigs, Part
from tidings.errors import InvalidRequest
from tidings.inputs.record_formats import FORMATS_CONFIG, RecordFormats, parse_formats
from tidings.inputs.type_hints import TYPES_CONFIG
from tidings.protocol.batches.fetched import end_of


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
        self._readers: dict[str, MarkedReader] = {}

    async def topics(self) -> Sequence[str]:
        """See `Source`."""
        with _refusals():
            return list(await admin.topics(self._cluster))

    async def may_read(self, topic: str) -> bool:
        """See `Source`."""
        # Request the metadata first, which replaces a lost connection.
        await self._cluster.metadata([])
        return await may_read(self._cluster, topic)

    async def topic_id(self, topic: str) -> str:
        """See `Source`."""
        with _refusals():
            (metadata,) = (await self._cluster.metadata([topic])).topics
        topic_id: UUID | None = getattr(metadata, "topic_id", None)
        return "" if topic_id is None else topic_id.hex

    async def column_configs(self, topic: str) -> ColumnConfigs:
        """See `Source`."""
        try:
            configs = await admin.topic_configs(self._cluster, topic) or {}
        except BrokerRefused, InvalidRequest:
            configs = {}  # Some services that speak Kafka's protocol do not describe configs.
        return ColumnConfigs(configs.get(TYPES_CONFIG) or "", configs.get(FORMATS_CONFIG) or "")

    async def spans(self, topic: str) -> Mapping[int, tuple[int, int]]:
        """See `Source`."""
        with _refusals():
            leaders = self._leaders[topic] = await self._cluster.leaders(topic)
            starts = await admin.offsets(self._cluster, topic, leaders, admin.EARLIEST)
            reader = MarkedReader(self._cluster, topic, leaders)
            tails = await reader.take_snapshot()
        self._readers[topic] = reader
        return {number: (starts[number], tails[number].stop) for number in leaders}

    async def offsets_at(self, topic: str, time_ms: int) -> Mapping[int, int]:
        """See `Source`."""
        with _refusals():
            offsets = await admin.offsets(self._cluster, topic, self._leaders[topic], time_ms)
        return {number: offset for number, offset in offsets.items() if offset >= 0}

    async def read(self, topic: str, positions: Mapping[int, int], size: int) -> Sequence[Part]:
        """See `Source`."""
        leaders = {number: self._leaders[topic][number] for number in positions}
        with _refusals():
            try:
                partitions = await self._readers[topic].fetch(
                    positions, partition_bytes=size, max_wait_ms=MAX_WAIT_MS, must_advance=True
                )
            except ExceptionGroup as group:
                if not any(map(_is_out_of_range, group.exceptions)):
                    raise
                starts = await admin.offsets(self._cluster, topic, leaders, admin.EARLIEST)
                deleted = [
                    Part(n, b"", (), at, at) for n, at in starts.items() if at > positions[n]
                ]
                if not deleted:
                    raise
                return deleted
        return [
            Part(number, data, [*states], positions[number], max(positions[number], end_of(data)))
            for number, data, states in partitions
        ]


async def formats_of(cluster: Cluster, topic: str) -> RecordFormats:
    """Return a topic's `record.formats`, which are empty if the user may not describe configs."""
    return parse_formats((await ClusterSource(cluster).column_configs(topic)).formats)


def _is_out_of_range(error: BaseException) -> bool:
    return isinstance(error, BrokerRefused) and error.code == ErrorCode.offset_out_of_range
