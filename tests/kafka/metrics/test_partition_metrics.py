"""Partition metrics, computed from the state of a broker that is not running."""

import random

from tidings.clock import SystemClock
from tidings.core.entry import InBlob
from tidings.core.extents import GATHERED, Extent
from tidings.core.partition import Partition
from tidings.deployment.standalone import NoPeers, new_memory
from tidings.engine.log import Log
from tidings.kafka.broker import Broker
from tidings.kafka.metrics.state import families
from tidings.kafka.server.connections import Connections
from tidings.kafka.settings import BrokerSettings
from tidings.testing.loop import run
from tidings.types import Offset, TopicPartition


def extent(origin: str, last_offset: int) -> Extent:
    return Extent(InBlob(f"{origin}/1", 10, 20), Offset(last_offset), 0, 10)


async def compacted_offsets() -> dict[str, float]:
    """Return the compacted offset by topic. Only topic `a` is compacted, up to offset 5."""
    memory, clock = new_memory("cluster"), SystemClock()
    log = Log(memory.order, memory.blobs, peers=NoPeers("n1"), clock=clock, rng=random.Random(1))
    gathered = extent(f"n1/1{GATHERED}", 9)
    for topic, extents in {"a": (extent("n1/1", 4), gathered), "b": (gathered,)}.items():
        partition = Partition()
        partition.extents = extents
        log.state.partitions[TopicPartition(topic, 0)] = partition
    settings = BrokerSettings()
    exported = families(Broker(log, clock, settings, "cluster"), Connections(settings))
    (samples,) = [
        family.samples for family in exported if family.name == "tidings_partition_compacted_offset"
    ]
    return {sample.labels["topic"]: float(sample.value) for sample in samples}


def test_compacted_offset_excludes_merged_but_uncompacted_extents() -> None:
    assert run(compacted_offsets()) == {"a": 5.0}
