"""Fetch requests: the offsets that they read, and how long they wait.

A client that waits for records sends nothing else on that connection, not even a fetch for a newly
assigned partition. `fetch.max.wait.ms` is an upper bound, so under trouble the broker responds
sooner, which keeps runs short.
"""

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING

from tidings.core.state import State
from tidings.engine.log import Log
from tidings.trouble.wire.messages import (
    REQUEST_LAYOUTS,
    ClientRequest,
    Layout,
    partitions_of,
)
from tidings.types import Offset, TopicPartition

if TYPE_CHECKING:
    from tidings.kafka.messages import FetchRequest

WAIT_MAX_S = 0.05
"""The maximum time that a fetch waits for records."""

_READ_COMMITTED = 1


def fetch_offsets(state: State, body: FetchRequest) -> Iterator[tuple[TopicPartition, Offset]]:
    """Yield the existing partitions of a request, each with its fetch offset."""
    for partition, entry in partitions_of(state, body, REQUEST_LAYOUTS["fetch"]):
        if state.has_partition(partition):
            yield partition, entry.fetch_offset


def partitions_read(state: State, request: ClientRequest) -> list[TopicPartition]:
    """Return the existing partitions of a Fetch or ShareFetch request; none for other APIs."""
    if request.module == "fetch":
        return [partition for partition, _ in fetch_offsets(state, request.body)]
    if request.module != "share_fetch":
        return []
    entries = partitions_of(state, request.body, Layout())
    return [partition for partition, _ in entries if state.has_partition(partition)]


def is_read_committed(body: FetchRequest) -> bool:
    """Whether the client has `isolation.level=read_committed`."""
    return body.isolation_level == _READ_COMMITTED


def readable_end(state: State, body: FetchRequest, partition: TopicPartition) -> Offset:
    """Return the last stable offset or the end offset, depending on the isolation level."""
    if is_read_committed(body):
        return state.stable_offset(partition)
    return state.end_offset(partition)


def offsets_with_records(state: State, body: FetchRequest) -> list[tuple[TopicPartition, Offset]]:
    """Return the partitions of a request that have records to read, each with its fetch offset."""
    return [
        (partition, offset)
        for partition, offset in fetch_offsets(state, body)
        if offset < readable_end(state, body, partition)
    ]


async def wait_for_records(log: Log, body: FetchRequest) -> bool:
    """Wait up to `WAIT_MAX_S` for records to read; return whether there are any."""
    offsets = dict(fetch_offsets(log.state, body))
    wait_s = min(WAIT_MAX_S, body.max_wait.total_seconds())
    with suppress(TimeoutError), log.watch(list(offsets)) as watch:
        async with asyncio.timeout(wait_s):
            while all(
                readable_end(log.state, body, partition) <= offset
                for partition, offset in offsets.items()
            ):
                await watch.wait()
            return True
    return False
