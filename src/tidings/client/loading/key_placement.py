"""Finds out which partitioner has placed the recent keys of a topic."""

import asyncio
from collections.abc import Collection, Mapping
from typing import NamedTuple

from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused
from tidings.client.topic_search import records_at
from tidings.errors import TidingsError
from tidings.protocol.batches.partitioning import JAVA, PARTITIONERS, partition_by

PARTITIONS_MAX = 16
OFFSETS_MAX = 32
KEY_BYTES_MAX = 1024
"""The sample is the end of some partitions. Longer keys are left out, because hashing is slow."""

FITTING_SHARE = 0.9
"""A few keys may be elsewhere, because a producer can name a partition."""


class Placement(NamedTuple):
    """How well the common partitioners explain the recent keys of a topic."""

    topic: str
    key_count: int = 0
    matches: Mapping[str, int] = {}
    """The number of keys that are where a partitioner puts them."""

    @property
    def best(self) -> str:
        """The partitioner that explains most of the keys, or else Java's."""
        best = max(self.matches, key=self.matches.__getitem__, default=JAVA)
        return best if 2 * self.matches.get(best, 0) > self.key_count else JAVA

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
        if self.matches[self.best] > matches:
            return f"{fact} The keys fit {self.best}, the default of {PARTITIONERS[self.best]}."
        return f"{fact} No common partitioner fits better. Partitions may have been added."


async def placement_of(cluster: Cluster, topic: str, leaders: Mapping[int, int]) -> Placement:
    """Sample the keys of a topic. The result has no keys if the user cannot read the topic."""
    if len(leaders) == 1:
        return Placement(topic)
    records = []
    try:
        starts = await admin.offsets(cluster, topic, leaders, admin.EARLIEST)
        ends = await admin.offsets(cluster, topic, leaders, admin.LATEST)
        filled = [number for number in leaders if ends[number] > starts[number]][:PARTITIONS_MAX]
        if filled:
            offsets = {number: range(ends[number] - OFFSETS_MAX, ends[number]) for number in filled}
            records = await records_at(cluster, topic, offsets)
    except* (TidingsError, BrokerRefused):
        pass  # A producer need not be allowed to read.
    keys = {
        (key, record.partition)
        for record in records
        if (key := record.fields.key) and len(key) <= KEY_BYTES_MAX
    }
    matches = await asyncio.get_running_loop().run_in_executor(None, _matches, keys, len(leaders))
    return Placement(topic, len(keys), matches)


def _matches(keys: Collection[tuple[bytes, int]], partition_count: int) -> dict[str, int]:
    return {
        name: sum(partition_by(name, key, partition_count) == partition for key, partition in keys)
        for name in PARTITIONERS
    }
