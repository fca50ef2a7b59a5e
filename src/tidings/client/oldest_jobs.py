"""Finds out how long the unfinished records of a share group have been waiting."""

from collections.abc import Sequence
from contextlib import suppress

from tidings.client.cluster import Cluster
from tidings.client.consumer import fetch
from tidings.client.errors import BrokerRefused
from tidings.client.group_details import GroupOffset
from tidings.client.topics import PartitionKey
from tidings.errors import TidingsError
from tidings.protocol.batches.fetched import batches_of
from tidings.protocol.batches.record_batch import read_header

PARTITIONS_MAX = 100
"""Each partition takes one fetch. Those with the highest lag are examined."""


async def oldest_ages_ms(
    cluster: Cluster, offsets: Sequence[GroupOffset], now_ms: int
) -> dict[PartitionKey, int]:
    """Return the age of the first unfinished batch of each partition, by its newest timestamp.

    The partitions of a topic that the client may not read are left out.
    """
    lagging = sorted((each for each in offsets if each.lag), key=lambda each: -each.lag)
    by_topic: dict[str, dict[int, int]] = {}
    for each in lagging[:PARTITIONS_MAX]:
        by_topic.setdefault(each.topic, {})[each.partition] = max(each.committed or 0, each.start)
    ages_ms: dict[PartitionKey, int] = {}
    for topic, positions in by_topic.items():
        with suppress(TidingsError, BrokerRefused, ExceptionGroup):
            leaders = await cluster.leaders(topic)
            for number, offset in positions.items():
                # A broker exceeds the size only for the first batch of a response.
                (fetched,) = await fetch(
                    cluster, topic, leaders, {number: offset}, partition_bytes=1, max_wait_ms=0
                )
                _, batch = next(iter(batches_of(fetched.data)), (0, None))
                if batch and (time_ms := read_header(batch).max_timestamp_ms) >= 0:
                    ages_ms[topic, number] = max(now_ms - time_ms, 0)
    return ages_ms
