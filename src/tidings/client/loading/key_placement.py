"""Finds out which partitioner has placed the recent keys of a topic."""

import asyncio
from collections.abc import Collection, Mapping
from itertools import islice
from math import comb
from typing import NamedTuple

from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.consumer import fetch
from tidings.client.errors import BrokerRefused
from tidings.client.producer import record_bytes
from tidings.errors import TidingsError
from tidings.protocol.batches.fetched import batches_of
from tidings.protocol.batches.partitioning import JAVA, PARTITIONERS, partition_by
from tidings.protocol.batches.record_batch import read_header
from tidings.protocol.batches.records import decode_batch

PARTITIONS_MAX = 16
OFFSETS_MAX = 32
KEY_BYTES_MAX = 1024
"""The sample is the end of some partitions. Longer keys are left out, because hashing is slow."""

SAMPLE_BYTES = 1024 * 1024
SAMPLE_TIMEOUT_S = 1.0
"""The cost of a sample. Brokers return whole batches, so the last batch may exceed the size."""

FITTING_SHARE = 0.9
"""A few keys may be elsewhere, because a producer can name a partition."""

CHANCE_MAX = 1e-4
"""A partitioner is recommended only if an unrelated one would fit as well at most this often."""

_PlacedKey = tuple[bytes, int]


class Partitioning(NamedTuple):
    """The partitioner for some records."""

    partitioner: str
    doubt: str | None = None
    """How the topic's keys contradict the partitioner, unless the user has chosen it."""


class Placement(NamedTuple):
    """How well the common partitioners explain the recent keys of a topic."""

    topic: str
    key_count: int = 0
    matches: Mapping[str, int] = {}
    """The number of keys that are where a partitioner puts them."""
    recommended: str | None = None
    """The partitioner that explains most of the keys, unless chance can explain that."""
    has_timed_out: bool = False

    @property
    def best(self) -> str:
        """The recommended partitioner, or else Java's."""
        return self.recommended or JAVA

    @property
    def partitioning(self) -> Partitioning:
        """The choice for a user who names no partitioner."""
        return Partitioning(self.best, self.objection(self.best))

    def objection(self, partitioner: str) -> str | None:
        """Return how the keys contradict a partitioner, or None if they do not."""
        name = f"{partitioner.removesuffix('_random')}_random"
        matches = self.matches.get(name, self.key_count)
        if matches >= FITTING_SHARE * self.key_count:
            return None
        fact = (
            f"{self.key_count - matches} of {self.key_count} recent keys of {self.topic} are not "
            f"where the partitioner {partitioner} puts them, so a key may end up in two partitions."
        )
        if self.recommended not in (None, name):
            return f"{fact} The keys fit {self.best}, the default of {PARTITIONERS[self.best]}."
        if max(self.matches.values()) >= FITTING_SHARE * self.key_count:
            return f"{fact} These keys are too few to identify their partitioner."
        return f"{fact} No common partitioner fits better. Partitions may have been added."


async def placement_of(cluster: Cluster, topic: str, leaders: Mapping[int, int]) -> Placement:
    """Sample the keys of a topic. The result has no keys if the user cannot read the topic.

    After a timeout, the result has the keys so far. `cluster` is closed if a late response or a
    quota would hold up its next request.
    """
    if len(leaders) == 1:
        return Placement(topic)
    keys: set[_PlacedKey] = set()
    timeout = asyncio.timeout(SAMPLE_TIMEOUT_S)
    try:
        async with timeout:
            await _sample(cluster, topic, leaders, keys)
    except* TimeoutError, TidingsError, BrokerRefused:
        pass  # A producer need not be allowed to read.
    if timeout.expired() or cluster.is_throttled:
        cluster.close()
    loop = asyncio.get_running_loop()
    placement = await loop.run_in_executor(None, placement_of_keys, topic, keys, len(leaders))
    return placement._replace(has_timed_out=timeout.expired())


async def _sample(
    cluster: Cluster, topic: str, leaders: Mapping[int, int], keys: set[_PlacedKey]
) -> None:
    """Add to `keys`, one partition at a time, because any response may have an oversized batch."""
    loop = asyncio.get_running_loop()
    starts = await admin.offsets(cluster, topic, leaders, admin.EARLIEST)
    ends = await admin.offsets(cluster, topic, leaders, admin.LATEST)
    filled = [number for number in leaders if ends[number] > starts[number]][:PARTITIONS_MAX]
    left_bytes = SAMPLE_BYTES
    for number in filled:
        first = max(starts[number], ends[number] - OFFSETS_MAX)
        share_bytes = SAMPLE_BYTES // len(filled)
        for fetched in await fetch(
            cluster, topic, leaders, {number: first}, partition_bytes=share_bytes, max_wait_ms=0
        ):
            new_keys, size = await loop.run_in_executor(None, _keys_in, fetched.data, first)
            keys.update((key, number) for key in new_keys)
            left_bytes -= size
            if left_bytes < size:
                return


def _keys_in(data: bytes, first: int) -> tuple[list[bytes], int]:
    """Return the keys from an offset on, and the bytes that were fetched or decompressed."""
    records = (
        fields
        for base_offset, batch in batches_of(data)
        if not read_header(batch).is_control
        for delta, fields in decode_batch(batch, max(first - base_offset, 0))
        if base_offset + delta >= first
    )
    keys, size = [], 0
    for record in islice(records, OFFSETS_MAX):
        if record.key and len(record.key) <= KEY_BYTES_MAX:
            keys.append(record.key)
        size += record_bytes(record)
        if size > SAMPLE_BYTES:
            break
    return keys, max(size, len(data))


def placement_of_keys(topic: str, keys: Collection[_PlacedKey], partition_count: int) -> Placement:
    """Compare distinct pairs of a key and its partition with the common partitioners."""
    matches = {
        name: sum(partition_by(name, key, partition_count) == partition for key, partition in keys)
        for name in PARTITIONERS
    }
    best, count = max(matches, key=matches.__getitem__), len(keys)
    fits = 2 * matches[best] > count and _chance(matches[best], count, partition_count) < CHANCE_MAX
    return Placement(topic, count, matches, best if fits else None)


def _chance(matches: int, key_count: int, partition_count: int) -> float:
    """Return the probability that random partitions are right for at least `matches` keys."""
    hit = 1 / partition_count
    return sum(
        comb(key_count, hits) * hit**hits * (1 - hit) ** (key_count - hits)
        for hits in range(matches, key_count + 1)
    )
