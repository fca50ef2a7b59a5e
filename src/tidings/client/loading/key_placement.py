"""Finds out which partitioner has placed the recent keys of a topic."""

import asyncio
from collections.abc import Collection, Mapping
from functools import partial
from itertools import islice
from math import comb
from typing import NamedTuple

from kio.schema.errors import ErrorCode

from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.consumer import fetch
from tidings.client.errors import BrokerRefused
from tidings.client.producer import record_bytes
from tidings.protocol.batches.fetched import batches_of
from tidings.protocol.batches.partitioning import JAVA, PARTITIONERS, partition_by
from tidings.protocol.batches.record_batch import read_header
from tidings.protocol.batches.records import decode_batch

PARTITIONS_MAX = 16
OFFSETS_MAX = 32
"""The sample is the end of some partitions."""

SAMPLE_BYTES = 1024 * 1024
"""The size at which a sample ends, unless its keys still fit several partitioners.

Brokers return whole batches, so the last batch may exceed the size.
"""

FITTING_SHARE = 0.9
"""A few keys may be elsewhere, because a producer can name a partition."""

CHANCE_MAX = 1e-4
"""If no partitioner fits, another than Java's is used only if chance explains it less often."""

_PlacedKey = tuple[bytes, int]


class Partitioning(NamedTuple):
    """The partitioner for some records."""

    partitioner: str
    doubt: str | None = None
    """How the topic's keys contradict the partitioner, unless the user has chosen it."""


class Placement(NamedTuple):
    """How well the common partitioners explain the recent keys of a topic."""

    topic: str
    partition_count: int
    key_count: int = 0
    matches: Mapping[str, int] = dict.fromkeys(PARTITIONERS, 0)
    """The number of keys that are where a partitioner puts them. Java's comes first."""

    @property
    def fitting(self) -> list[str]:
        """The partitioners that the keys do not contradict."""
        return [name for name in self.matches if self._fits(name)]

    @property
    def best(self) -> str:
        """The partitioner that fits best. If none fits, one that has clearly placed most keys."""
        name, count = max(self.matches, key=self.matches.__getitem__), self.key_count
        hits = self.matches[name]
        if self._fits(name):
            return name
        is_clear = 2 * hits > count and _chance(hits, count, self.partition_count) < CHANCE_MAX
        return name if is_clear else JAVA

    def objection(self, partitioner: str) -> str | None:
        """Return how the keys contradict a partitioner, or None if they do not."""
        name = f"{partitioner.removesuffix('_random')}_random"
        if name not in self.matches or self._fits(name):
            return None
        fact = (
            f"{self.key_count - self.matches[name]} of {self.key_count} recent keys of "
            f"{self.topic} are not where the partitioner {partitioner} puts them, so a key may end "
            "up in two partitions."
        )
        if self.fitting:
            return f"{fact} The keys fit {self.best}, the default of {PARTITIONERS[self.best]}."
        return f"{fact} No common partitioner fits. Partitions may have been added."

    def _fits(self, name: str) -> bool:
        return self.matches[name] >= FITTING_SHARE * self.key_count


async def placement_of(cluster: Cluster, topic: str, leaders: Mapping[int, int]) -> Placement:
    """Sample the keys of a topic. The result has no keys if the user may not read the topic.

    Raises:
        TidingsError, BrokerRefused: The keys could not be read for another reason.
    """
    try:
        if len(leaders) > 1:
            return await _sample(cluster, topic, leaders)
    except BrokerRefused as refused:
        if refused.code != ErrorCode.topic_authorization_failed:
            raise
    return Placement(topic, len(leaders))


async def _sample(cluster: Cluster, topic: str, leaders: Mapping[int, int]) -> Placement:
    """Read one partition at a time, because any response may have an oversized batch."""
    in_thread = partial(asyncio.get_running_loop().run_in_executor, None)
    starts = await admin.offsets(cluster, topic, leaders, admin.EARLIEST)
    ends = await admin.offsets(cluster, topic, leaders, admin.LATEST)
    filled = [number for number in leaders if ends[number] > starts[number]][:PARTITIONS_MAX]
    tails = {number: max(starts[number], ends[number] - OFFSETS_MAX) for number in filled}
    # Compaction may have emptied the ends, if their records were tombstones.
    heads = {number: starts[number] for number in filled if starts[number] < tails[number]}
    keys: set[_PlacedKey] = set()
    left_bytes, share_bytes = SAMPLE_BYTES, SAMPLE_BYTES // max(len(filled), 1)
    for positions in (tails, heads):
        for number, first in positions.items():
            data = await _batches_at(cluster, topic, {number: leaders[number]}, first, share_bytes)
            new_keys, size = await in_thread(_keys_in, data, first)
            keys.update((key, number) for key in new_keys)
            left_bytes -= size
            if left_bytes < size:
                placement = await in_thread(placement_of_keys, topic, keys, len(leaders))
                if not keys or len(placement.fitting) < 2:
                    return placement
        if keys:
            break
    return await in_thread(placement_of_keys, topic, keys, len(leaders))


async def _batches_at(
    cluster: Cluster, topic: str, leader: Mapping[int, int], offset: int, size_bytes: int
) -> bytes:
    """Return batches of one partition. Raises the error of the request, and not a group."""
    positions = dict.fromkeys(leader, offset)
    try:
        (fetched,) = await fetch(
            cluster, topic, leader, positions, partition_bytes=size_bytes, must_advance=True
        )
    except ExceptionGroup as group:
        (error,) = group.exceptions
        if isinstance(error, BrokerRefused) and error.code == ErrorCode.offset_out_of_range:
            return b""  # Retention has just deleted these records.
        raise error from None
    return fetched.data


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
        if record.key:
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
    return Placement(topic, partition_count, len(keys), matches)


def _chance(matches: int, key_count: int, partition_count: int) -> float:
    """Return the probability that random partitions are right for at least `matches` keys."""
    hit = 1 / partition_count
    return sum(
        comb(key_count, hits) * hit**hits * (1 - hit) ** (key_count - hits)
        for hits in range(matches, key_count + 1)
    )
