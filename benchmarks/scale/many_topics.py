"""Measures many topics: creation, a full metadata request, and a restart."""

import asyncio
import resource
from functools import partial
from pathlib import Path

from admin_requests import WAIT_TIMEOUT_S, Target, connected, count_topics, create_topics
from costs import BrokerRunner, MeasuredBroker
from sizes import Sizes

TOPICS_PER_REQUEST = 100
"""Topics in one request."""

POLL_INTERVAL_S = 0.5

KAFKA = "kafka"
KAFKA_MAPS_PER_PARTITION = 2
"""Kafka needs this many memory maps for each partition, and one open file."""

KAFKA_RESERVE = 1500
"""The open files and memory maps that Kafka needs for other purposes."""


def run(runner: BrokerRunner, sizes: Sizes) -> None:
    """Create as many topics as Kafka supports on this machine, and then the selected number."""
    supported = min(sizes.topics, kafka_partitions_max() // sizes.partitions)
    counts = [count for count in sorted({supported, sizes.topics}) if count > 0]
    if runner.name == KAFKA and supported < sizes.topics:
        counts.remove(sizes.topics)
        runner.add_note(
            f"{sizes.topics:,} topics", "exceeds the limit on open files or memory maps"
        )
    with runner.running() as broker:
        existing = 0
        for count in counts:
            title = f"{count:,} topics of {sizes.partitions} partitions"
            asyncio.run(_create(broker, title, range(existing, count), sizes.partitions))
            existing = count
    runner.measure_restart(
        f"start with {existing:,} topics", partial(_await_topics, count=existing)
    )


def kafka_partitions_max() -> int:
    """Return how many partitions Kafka can have with the limits of this machine."""
    files_max, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    maps_max = int(Path("/proc/sys/vm/max_map_count").read_text(encoding="ascii"))
    return max(
        0, min(files_max - KAFKA_RESERVE, (maps_max - KAFKA_RESERVE) // KAFKA_MAPS_PER_PARTITION)
    )


async def _create(broker: MeasuredBroker, title: str, numbers: range, partitions: int) -> None:
    names = [f"topic-{number:05}" for number in numbers]
    async with connected(broker.target) as connection:
        with broker.step(f"{title}: create"):
            for begin in range(0, len(names), TOPICS_PER_REQUEST):
                await create_topics(
                    connection, names[begin : begin + TOPICS_PER_REQUEST], partitions
                )
            # Kafka responds before the partitions exist, and creates them one at a time.
            await _await_topics(broker.target, numbers.stop)
        with broker.step(f"{title}: describe all"):
            await count_topics(connection)


async def _await_topics(target: Target, count: int) -> None:
    """Wait until the broker lists the given number of topics."""
    async with connected(target) as connection, asyncio.timeout(WAIT_TIMEOUT_S):
        while await count_topics(connection) < count:  # noqa: ASYNC110 -- no event to await
            await asyncio.sleep(POLL_INTERVAL_S)
