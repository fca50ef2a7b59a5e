"""Measures one large topic: writing, offset lookups, deleting half of it, and a restart."""

import asyncio
from collections.abc import Iterator
from random import Random

from admin_requests import (
    EARLIEST,
    LATEST,
    WAIT_TIMEOUT_S,
    Target,
    connected,
    create_topic,
    fetch,
    offsets_at,
    produce,
)
from batches import RECORD_BYTES, RECORDS, large_batch, with_timestamp
from costs import BrokerRunner, MeasuredBroker
from sizes import Sizes

from tidings.client.connection import Connection
from tidings.client.errors import check
from tidings.clock import SystemClock

TOPIC = "large"
PARTITIONS = range(10)

SEGMENTS = 8
"""Segments per partition. Kafka deletes whole segments, so it needs several to delete half."""

SEGMENT_BYTES_MIN = 1024 * 1024

CONCURRENCY = 4
"""Requests in flight, each with a batch for every partition."""

SPAN_MS = 10 * 24 * 3_600_000
"""The record timestamps span the last ten days."""

LOOKUPS = 100

POLL_INTERVAL_S = 0.1

GB = 1e9


def run(runner: BrokerRunner, sizes: Sizes) -> None:
    """Run all steps on a topic of the selected size."""
    title = f"a topic of {sizes.gigabytes:g} GB"
    with runner.running() as broker:
        asyncio.run(_fill(broker, title, sizes))
        runner.add_note(f"{title}: on the disk", f"{runner.folder_mb():,.0f} MB")
        asyncio.run(_measure_reads(broker, title))
        asyncio.run(_expire_half(broker, title))
    runner.measure_restart(f"{title}: start on the other half", _fetch_last)


async def _fill(broker: MeasuredBroker, title: str, sizes: Sizes) -> None:
    batch = large_batch()
    rounds = max(2, round(sizes.gigabytes * GB / (RECORDS * RECORD_BYTES * len(PARTITIONS))))
    begin_ms = SystemClock().now_ms() - SPAN_MS

    async def send(numbers: Iterator[int]) -> None:
        async with connected(broker.target) as connection:
            for number in numbers:
                data = with_timestamp(batch, begin_ms + SPAN_MS * number // (rounds - 1))
                await produce(connection, {TOPIC: dict.fromkeys(PARTITIONS, data)})

    async with connected(broker.target) as connection:
        segment_bytes = max(SEGMENT_BYTES_MIN, rounds * len(batch) // SEGMENTS)
        configs = {"retention.ms": "-1", "segment.bytes": str(segment_bytes)}
        await create_topic(connection, TOPIC, len(PARTITIONS), configs)
    with broker.step(f"{title}: write"):
        numbers = iter(range(rounds))
        async with asyncio.TaskGroup() as tasks:
            for _ in range(CONCURRENCY):
                tasks.create_task(send(numbers))


async def _measure_reads(broker: MeasuredBroker, title: str) -> None:
    rng = Random(1)
    now_ms = SystemClock().now_ms()
    async with connected(broker.target) as connection:
        with broker.step(f"{title}: read the first record"):
            await fetch(connection, TOPIC, 0, 0)
        with broker.step(f"{title}: read the last record"):
            (end,) = await offsets_at(connection, TOPIC, [0], LATEST)
            await fetch(connection, TOPIC, 0, end - 1)
        with broker.step(f"{title}: find {LOOKUPS} times"):
            for _ in range(LOOKUPS):
                time_ms = now_ms - rng.randrange(SPAN_MS // 100, SPAN_MS)
                (offset,) = await offsets_at(connection, TOPIC, [0], time_ms)
                assert 0 <= offset < end, "the timestamp lookup returned an offset out of range"


async def _fetch_last(target: Target) -> None:
    async with connected(target) as connection:
        (end,) = await offsets_at(connection, TOPIC, [0], LATEST)
        await fetch(connection, TOPIC, 0, end - 1)


async def _expire_half(broker: MeasuredBroker, title: str) -> None:
    """Lower retention.ms, and wait until the older half of the topic is deleted."""
    async with connected(broker.target) as connection:
        ends = await offsets_at(connection, TOPIC, PARTITIONS, LATEST)
        with broker.step(f"{title}: retention deletes a half"):
            await _set_retention(connection, SPAN_MS // 2)
            async with asyncio.timeout(WAIT_TIMEOUT_S):
                while True:
                    starts = await offsets_at(connection, TOPIC, PARTITIONS, EARLIEST)
                    # Kafka keeps a segment until all of its records have expired.
                    if all(start > end * 0.3 for start, end in zip(starts, ends, strict=True)):
                        return
                    await asyncio.sleep(POLL_INTERVAL_S)


async def _set_retention(connection: Connection, age_ms: int) -> None:
    config = {"name": "retention.ms", "config_operation": 0, "value": str(age_ms)}
    resource = {"resource_type": 2, "resource_name": TOPIC, "configs": [config]}
    response = await connection.ask("incremental_alter_configs", resources=[resource])
    for result in response.responses:
        check(TOPIC, result.error_code)
