"""Measures a cluster's throughput and latency, and the store requests that it makes."""

from dataclasses import dataclass

import clients
import measures
from measures import Figures, latencies

from cluster import store_baselines
from cluster.brokers import Brokers
from cluster.load_monitor import PARTITIONS, monitor_load
from cluster.stacks import Stack

CONNECTIONS = 200
STEADY_CONNECTIONS = 20
STEADY_RATE = 10.0


@dataclass(frozen=True, slots=True)
class Load:
    """The size of each measurement."""

    seconds: float = 5.0
    """The duration of timed measurements."""
    small: int = 200_000
    """Records of 100 B."""
    medium: int = 50_000
    """Records of 1 KiB."""
    bulk: int = 100_000
    """Records of 10 kB, through a distant S3 server."""
    singles: int = 400
    """Batches that are produced synchronously. Large batches use a quarter of this number."""
    kills: int = 3
    """The number of broker kills per round."""
    histories: tuple[int, ...] = (1_000, 100_000, 1_000_000)
    """The journal sizes, in batches, at which startup is measured."""


QUICK = Load(
    bulk=40_000,
    seconds=2.0,
    small=50_000,
    medium=10_000,
    singles=100,
    kills=1,
    histories=(1_000, 100_000),
)

TINY = Load(bulk=500, seconds=0.3, small=500, medium=500, singles=20, kills=1, histories=(1_000,))
"""The sizes for the smoke test."""


@dataclass(frozen=True, slots=True)
class Results:
    """The results for one cluster size. Each field fills one table."""

    performance: Figures
    """Throughput and latencies."""
    cores: Figures
    """CPU use by component at full load."""
    store_requests: Figures
    """Store requests per 1,000 batches at full load."""


def measure(stack: Stack, brokers: Brokers, load: Load) -> Results:
    """Produce to all brokers: at full load, at a steady rate, synchronously, and in bulk."""
    topic = brokers.new_topic(PARTITIONS)
    address = brokers.address
    clients.warm_up_partitions(address, topic, PARTITIONS)
    full_load = monitor_load(stack, brokers, topic, connections=CONNECTIONS, seconds=load.seconds)
    steady = measures.generate_load(
        address,
        topic,
        connections=STEADY_CONNECTIONS,
        seconds=load.seconds,
        rate=STEADY_RATE,
        partitions=PARTITIONS,
    )
    single_s = clients.produce_synchronously(address, topic, load.singles)
    large_s = clients.produce_synchronously(
        address, topic, load.singles // 4, store_baselines.LARGE_BYTES
    )
    small_s = clients.produce(address, topic, load.small, 100)
    medium_s = clients.produce(address, topic, load.medium, 1024)
    performance = {
        f"{CONNECTIONS} connections, batches/s of 100 B": full_load.output["requests_per_s"],
        f"{CONNECTIONS} connections, p50 ms": full_load.output["p50_ms"],
        f"{CONNECTIONS} connections, p99 ms": full_load.output["p99_ms"],
        "200 batches/s of 100 B, p50 ms": steady["p50_ms"],
        "200 batches/s of 100 B, p99 ms": steady["p99_ms"],
        **latencies(store_baselines.SINGLE, single_s),
        **latencies(store_baselines.LARGE, large_s),
        "librdkafka 100 B, records/s": load.small / small_s,
        "librdkafka 1 KiB, MB/s": load.medium * 1024 / medium_s / 1e6,
    }
    return Results(performance, full_load.cores, full_load.store_requests)
