"""Measures a broker after a year's worth of writes, commits, retention and compaction.

The application writes events that are retained for a week, keeps the latest state of each key, and
commits its offsets. The record timestamps span a year.
"""

import asyncio
import time
from collections.abc import Iterator

from admin_requests import (
    LATEST,
    Target,
    await_coordinators,
    connected,
    count_topics,
    create_topic,
    offsets_at,
    produce,
)
from batches import small_batch, with_timestamp
from costs import BrokerRunner, MeasuredBroker
from sizes import Sizes

from tidings.client.connection import Connection
from tidings.client.errors import check
from tidings.clock import SystemClock

EVENTS, STATES = "events", "states"
GROUP = "readers"
PARTITIONS = range(10)
KEYS = 1000

WEEK_MS = 7 * 24 * 3_600_000
YEAR_MS = 365 * 24 * 3_600_000

CONCURRENCY = 10
"""Requests in flight. Each has one event and one state update for every partition."""

BATCHES_PER_REQUEST = 2 * len(PARTITIONS)

SETTLE_S = 15.0
"""The time for retention and compaction after the last write."""


def run(runner: BrokerRunner, sizes: Sizes) -> None:
    """Write a year of records, then restart the broker."""
    title = f"a year of {sizes.writes:,} writes"
    with runner.running() as broker:
        asyncio.run(_write_year(broker, title, max(1, sizes.writes // BATCHES_PER_REQUEST)))
        time.sleep(SETTLE_S)
        runner.add_note(f"{title}: left on the disk", f"{runner.folder_mb():,.0f} MB")
    runner.measure_restart(f"{title}: start", _first_requests)


async def _write_year(broker: MeasuredBroker, title: str, requests: int) -> None:
    event = small_batch()
    states = [small_batch(b"%08d" % key) for key in range(KEYS)]
    begin_ms = SystemClock().now_ms() - YEAR_MS

    async def send_requests(numbers: Iterator[int]) -> None:
        async with connected(broker.target) as connection:
            for number in numbers:
                now_ms = begin_ms + YEAR_MS * number // requests
                first = number * len(PARTITIONS)
                changes = {
                    index: with_timestamp(states[(first + index) % KEYS], now_ms)
                    for index in PARTITIONS
                }
                events = dict.fromkeys(PARTITIONS, with_timestamp(event, now_ms))
                await produce(connection, {EVENTS: events, STATES: changes})
                await _commit(connection, number)

    await await_coordinators(broker.target, [GROUP])
    async with connected(broker.target) as connection:
        retention = {"retention.ms": str(WEEK_MS)}
        await create_topic(connection, EVENTS, len(PARTITIONS), retention)
        await create_topic(connection, STATES, len(PARTITIONS), {"cleanup.policy": "compact"})
        with broker.step(f"{title}: write"):
            numbers = iter(range(requests))
            async with asyncio.TaskGroup() as tasks:
                for _ in range(CONCURRENCY):
                    tasks.create_task(send_requests(numbers))
        for topic in (EVENTS, STATES):
            ends = await offsets_at(connection, topic, PARTITIONS, LATEST)
            assert ends == [requests] * len(PARTITIONS), f"{topic} ends at {ends}"


async def _commit(connection: Connection, offset: int) -> None:
    """Commit the offsets of all partitions."""
    partitions = [
        {"partition_index": index, "committed_offset": offset, "committed_metadata": ""}
        for index in PARTITIONS
    ]
    response = await connection.ask(
        "offset_commit",
        group_id=GROUP,
        generation_id_or_member_epoch=-1,
        member_id="",
        topics=[{"name": EVENTS, "partitions": partitions}],
    )
    check("commit", response.topics[0].partitions[0].error_code)


async def _first_requests(target: Target) -> None:
    async with connected(target) as connection:
        await count_topics(connection)
