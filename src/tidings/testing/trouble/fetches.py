"""Fetch requests: where they read, and how long they wait.

A client that waits for records asks for nothing else on that connection, also not for those of a
partition that it gets meanwhile. `fetch.max.wait.ms` is an upper bound, so with trouble the broker
answers sooner.
"""

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from tidings.core.state import State
from tidings.engine.log import Log
from tidings.kafka.partitions import named_topic
from tidings.protocol.wire.codec import field
from tidings.types import Offset, TopicPartition

WAIT_MAX_S = 0.05
"""The longest time for which a client waits for records."""

_READ_COMMITTED = 1


def places(state: State, request: Any) -> Iterator[tuple[TopicPartition, Offset]]:  # noqa: ANN401
    """Yield the partitions in a request that exist, and from where they are read."""
    for topic in request.topics:
        known = named_topic(state, topic, "topic").name
        for data in topic.partitions:
            name = TopicPartition(known, data.partition)
            if state.has_partition(name):
                yield name, data.fetch_offset


def end_of(state: State, request: Any, name: TopicPartition) -> Offset:  # noqa: ANN401
    """Return the offset up to which a client may read: transactions may be open behind it."""
    sees_stable = field(request, "isolation_level", 0) == _READ_COMMITTED
    return state.stable_offset(name) if sees_stable else state.end_offset(name)


async def wait_for_records(log: Log, request: Any) -> bool:  # noqa: ANN401 -- as above
    """Wait until there is something to read, as long as the client wants to, or nearly.

    Return whether there is.
    """
    asked = dict(places(log.state, request))
    wait_s = min(WAIT_MAX_S, request.max_wait.total_seconds())
    with suppress(TimeoutError), log.watch(list(asked)) as watch:
        async with asyncio.timeout(wait_s):
            while all(end_of(log.state, request, name) <= at for name, at in asked.items()):
                await watch.wait()
            return True
    return False
