"""Counts the records in topics.

Not every offset has a record: transaction markers occupy offsets, and compaction leaves gaps. Kafka
has no request for the count, so all batch headers must be read. This is done only for small
partitions, and only once for each batch.
"""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple
from uuid import UUID

from tidings.client.cluster import Cluster
from tidings.client.topics import PartitionKey, TopicSummary, sizes
from tidings.errors import Unavailable
from tidings.protocol.batches.fetched import batches_of
from tidings.protocol.batches.record_batch import read_header

if TYPE_CHECKING:
    from tidings.client.messages import FetchRequestPartition

COUNTED_BYTES_MAX = 256 * 1024
"""The maximum size of a partition whose records are counted exactly. For larger partitions, the
count is estimated from the offsets.
"""

RESPONSE_BYTES_MAX = 4 * 1024 * 1024
"""The maximum number of bytes fetched from a broker in one call. Remaining batches are counted in
later calls.
"""

PARTITIONS_MAX = 100_000
"""The maximum number of cached counts. The cache is cleared when this limit is exceeded."""


class _Counted(NamedTuple):
    """A partition's record count between two offsets."""

    start: int
    end: int
    records: int
    size_bytes: int


class RecordCounts:
    """Cached record counts of partitions."""

    def __init__(self) -> None:
        self._known: dict[tuple[str, UUID | None, int], _Counted] = {}

    async def count(
        self,
        cluster: Cluster,
        topics: Iterable[TopicSummary],
        starts: Mapping[PartitionKey, int],
        ends: Mapping[PartitionKey, int],
        sizes: Mapping[PartitionKey, int],
    ) -> dict[PartitionKey, int]:
        """Return the record count of each partition in `ends`.

        Offsets that have not been read yet count as one record each.

        Raises:
            Unavailable: A broker did not respond.
        """
        partitions = {
            (topic.name, number): (topic, leader)
            for topic in topics
            for number, leader in topic.leaders.items()
            if (topic.name, number) in ends and (topic.name, number) in starts
        }
        if len(self._known) > PARTITIONS_MAX:
            self._known.clear()
        by_leader: dict[int, dict[str, list[FetchRequestPartition]]] = {}
        counts: dict[PartitionKey, _Counted] = {}
        for key, (topic, leader) in partitions.items():
            counted = self._counted(topic, key, starts[key], sizes.get(key, 0))
            counts[key] = counted
            if counted.end < ends[key] and 0 < counted.size_bytes <= COUNTED_BYTES_MAX:
                to_fetch = by_leader.setdefault(leader, {}).setdefault(topic.name, [])
                to_fetch.append(_asked(key[1], counted.end))
        for leader, by_topic in by_leader.items():
            if leader >= 0:
                await _read(cluster, leader, by_topic, counts)
        for key, (topic, _) in partitions.items():
            self._known[topic.name, topic.topic_id, key[1]] = counts[key]
        return {
            counted_key: counted.records + ends[counted_key] - counted.end
            for counted_key, counted in counts.items()
        }

    def _counted(
        self, topic: TopicSummary, key: PartitionKey, start: int, size_bytes: int
    ) -> _Counted:
        """Return a partition's cached count, resetting it if records have since been deleted."""
        cached = self._known.get((topic.name, topic.topic_id, key[1]))
        if cached is None or cached.start != start or size_bytes < cached.size_bytes:
            return _Counted(start, start, 0, size_bytes)
        return cached._replace(size_bytes=size_bytes)


async def records_below(
    cluster: Cluster,
    topic: TopicSummary,
    starts: Mapping[PartitionKey, int],
    ends: Mapping[PartitionKey, int],
    offsets: Mapping[PartitionKey, int],
) -> int:
    """Return how many of a topic's records are below some offsets. The count may be too high."""
    sizes_bytes = await sizes(cluster, [topic]) or {}
    counts = await RecordCounts().count(cluster, [topic], starts, ends, sizes_bytes)
    return sum(max(min(counts[key], offset - starts[key]), 0) for key, offset in offsets.items())


def _asked(number: int, offset: int) -> FetchRequestPartition:
    return {
        "partition": number,
        "current_leader_epoch": -1,
        "fetch_offset": offset,
        "partition_max_bytes": COUNTED_BYTES_MAX,
    }


async def _read(
    cluster: Cluster,
    leader: int,
    by_topic: Mapping[str, list[FetchRequestPartition]],
    counts: dict[PartitionKey, _Counted],
) -> None:
    """Fetch once and count the records. Partitions that the user may not read are skipped."""
    connection = await cluster.broker(leader)
    response = await connection.ask(
        "fetch",
        replica_id=-1,
        max_wait=0,
        min_bytes=0,
        max_bytes=RESPONSE_BYTES_MAX,
        isolation_level=0,
        session_epoch=-1,
        topics=[{"topic": name, "partitions": requested} for name, requested in by_topic.items()],
    )
    for topic in response.responses:
        for partition in topic.partitions:
            if partition.error_code == 0 and partition.records:
                key = (topic.topic, partition.partition_index)
                counts[key] = _continued(counts[key], partition.records)


def _continued(counted: _Counted, data: bytes) -> _Counted:
    """Return `counted`, updated with the records in the fetched batches."""
    end, records = counted.end, counted.records
    try:
        for base_offset, batch in batches_of(data):
            header = read_header(batch)
            stop = base_offset + header.last_offset_delta + 1
            if stop > end:
                # The first batch may begin with records that were deleted.
                records += 0 if header.is_control else min(header.record_count, stop - end)
                end = stop
    except Unavailable:
        # Its format is older than Kafka 0.11, and has neither transactions nor gaps to count.
        return counted
    return counted._replace(end=end, records=records)
