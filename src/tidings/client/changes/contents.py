"""Reads a small topic, so that a question can say exactly what a config would delete."""

import math
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass

from tidings.client.cluster import Cluster
from tidings.client.consumer import consume
from tidings.client.errors import BrokerRefused
from tidings.client.topics import PartitionKey, TopicSummary
from tidings.errors import TidingsError
from tidings.pacing import Pace

OFFSETS_MAX = 10_000
BYTES_MAX = 4 * 1024 * 1024
"""The limits of the offsets, and of the keys and values, that are read of one topic."""


@dataclass
class Contents:
    """The counts of some records, including those of open and aborted transactions."""

    records: int = 0
    keyless: int = 0
    replaced: int = 0
    """The records whose key has a later record."""
    tombstones: int = 0
    oldest_ms: float = math.inf


async def read_contents(
    cluster: Cluster,
    topic: TopicSummary,
    starts: Mapping[PartitionKey, int],
    ends: Mapping[PartitionKey, int],
) -> Contents | None:
    """Count the records in a range. Return None if there are too many, or they cannot be read."""
    if sum(ends[key] - start for key, start in starts.items()) > OFFSETS_MAX:
        return None
    positions, stops = (
        {number: each[topic.name, number] for _, number in starts} for each in (starts, ends)
    )
    with suppress(BrokerRefused, TidingsError):
        return await _count(cluster, topic, positions, stops)
    return None


async def _count(
    cluster: Cluster, topic: TopicSummary, positions: dict[int, int], ends: Mapping[int, int]
) -> Contents | None:
    contents, size_bytes, pace = Contents(), 0, Pace()
    keys: set[tuple[int, bytes]] = set()
    async for partition, _, fields, *_ in consume(
        cluster, topic.name, topic.leaders, positions, ends
    ):
        size_bytes += len(fields.key or b"") + len(fields.value or b"")
        if size_bytes > BYTES_MAX:
            return None
        contents.records += 1
        contents.oldest_ms = min(contents.oldest_ms, fields.timestamp_ms)
        if fields.key is None:
            contents.keyless += 1
        else:
            contents.replaced += (partition, fields.key) in keys
            contents.tombstones += fields.value is None
            keys.add((partition, fields.key))
        await pace.step()
    return contents
