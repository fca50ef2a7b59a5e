"""Short wrappers for the Kafka requests that the benchmark sends."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Self

from kio.schema.errors import ErrorCode

from tidings.client import connection as client_connection
from tidings.client.connection import Connection, connect
from tidings.client.errors import BrokerRefused, check

WAIT_TIMEOUT_S = 300.0
"""The request timeout. It is longer than a real client's, so that slow responses are measured."""

TIMEOUT_MS = int(1000 * WAIT_TIMEOUT_S)

EARLIEST, LATEST = -2, -1
"""The special timestamps with which `offsets_at` returns the ends of a partition."""

POLL_INTERVAL_S = 0.05

_RETRIABLE_ERRORS = (
    ErrorCode.unknown_topic_or_partition,
    ErrorCode.not_leader_or_follower,
    ErrorCode.leader_not_available,
)

FETCH_BYTES_MAX = 1024 * 1024

client_connection.TIMEOUT_S = WAIT_TIMEOUT_S


@dataclass(frozen=True, slots=True)
class Target:
    """A running broker."""

    host: str
    port: int

    @classmethod
    def of(cls, address: str) -> Self:
        """Return the broker at HOST:PORT."""
        host, _, port = address.rpartition(":")
        return cls(host, int(port))


@contextlib.asynccontextmanager
async def connected(target: Target) -> AsyncIterator[Connection]:
    """Yield a connection to a broker, and close it on exit."""
    connection = await connect(target.host, target.port)
    try:
        yield connection
    finally:
        connection.close()


async def create_topics(
    connection: Connection,
    names: Sequence[str],
    partitions: int,
    configs: Mapping[str, str] | None = None,
) -> None:
    """Create topics with one request."""
    settings = [{"name": name, "value": value} for name, value in (configs or {}).items()]
    topics = [
        {
            "name": name,
            "num_partitions": partitions,
            "replication_factor": 1,
            "assignments": [],
            "configs": settings,
        }
        for name in names
    ]
    response = await connection.ask("create_topics", topics=topics, timeout=TIMEOUT_MS)
    for topic in response.topics:
        check(topic.name, topic.error_code, topic.error_message)


async def create_topic(
    connection: Connection, name: str, partitions: int, configs: Mapping[str, str] | None = None
) -> None:
    """Create a topic if it does not exist, and wait until it accepts records."""
    try:
        await create_topics(connection, [name], partitions, configs)
    except BrokerRefused as error:
        if error.code != ErrorCode.topic_already_exists:
            raise
    while True:
        # Kafka needs a moment to elect the partition leaders.
        try:
            await offsets_at(connection, name, range(partitions), LATEST)
        except BrokerRefused as error:
            if error.code not in _RETRIABLE_ERRORS:
                raise
            await asyncio.sleep(POLL_INTERVAL_S)
        else:
            return


async def count_topics(connection: Connection) -> int:
    """Request the metadata of all topics, and return their number."""
    response = await connection.ask("metadata", topics=None)
    return len(response.topics)


async def produce(connection: Connection, batches: Mapping[str, Mapping[int, bytes]]) -> None:
    """Send batches, keyed by topic and partition, and wait until all are acknowledged."""
    topics = [
        {
            "name": topic,
            "partition_data": [
                {"index": index, "records": data} for index, data in by_partition.items()
            ],
        }
        for topic, by_partition in batches.items()
    ]
    response = await connection.ask("produce", acks=-1, timeout=TIMEOUT_MS, topic_data=topics)
    for topic in response.responses:
        for partition in topic.partition_responses:
            check(topic.name, partition.error_code)


async def offsets_at(
    connection: Connection, topic: str, partitions: Sequence[int], time_ms: int
) -> list[int]:
    """Return the first offset at or after a timestamp for each partition, or -1."""
    queries = [{"partition_index": index, "timestamp": time_ms} for index in partitions]
    response = await connection.ask("list_offsets", topics=[{"name": topic, "partitions": queries}])
    (result,) = response.topics
    for partition in result.partitions:
        check(topic, partition.error_code)
    return [partition.offset for partition in result.partitions]


async def fetch(connection: Connection, topic: str, partition: int, offset: int) -> bytes:
    """Fetch the record batches that start at an existing offset."""
    fetch_partition = {
        "partition": partition,
        "fetch_offset": offset,
        "partition_max_bytes": FETCH_BYTES_MAX,
    }
    response = await connection.ask(
        "fetch",
        max_wait_ms=TIMEOUT_MS,
        min_bytes=1,
        topics=[{"topic": topic, "partitions": [fetch_partition]}],
    )
    (result,) = response.responses[0].partitions
    check(topic, result.error_code)
    return bytes(result.records)


async def await_coordinators(target: Target, groups: Sequence[str]) -> None:
    """Wait for the group coordinators, which Kafka creates when the first group needs one."""
    async with connected(target) as connection:
        for group in groups:
            while True:
                await connection.ask("find_coordinator", key=group, key_type=0)
                query = {"group_id": group, "topics": []}
                response = await connection.ask("offset_fetch", groups=[query])
                if response.groups[0].error_code == ErrorCode.none:
                    break
                await asyncio.sleep(POLL_INTERVAL_S)
