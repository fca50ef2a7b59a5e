"""ListOffsets: a partition's start offset, end offset, or offset for a timestamp.

Negative timestamps are special: -1 is the end, -2 the start, -3 the record with the highest
timestamp, and -4 the start of the local log (here: the whole log). -5 is the end of the tiered
data, and -6 the first offset pending upload (here: none).

v0 returns a list of offsets from which a consumer can read without missing any record at or after
the timestamp. Kafka lists segment starts. Here the list has the exact offset, or the end if all
records are older.

Since v2 a request has an isolation level. For `read_committed`, a partition ends at the last stable
offset.
"""

import asyncio
from collections.abc import AsyncIterator, Container, Iterable
from typing import TYPE_CHECKING

import msgspec
from kio.schema.errors import ErrorCode

from tidings.engine.calls.base import cursors_of
from tidings.engine.log import Log
from tidings.errors import TidingsError
from tidings.kafka.broker import Broker, Context
from tidings.kafka.errors import code_of
from tidings.kafka.partitions import NO_LEADER_EPOCH, check_leader_epoch
from tidings.kafka.security.rights import DESCRIBE_TOPIC
from tidings.pacing import slices
from tidings.protocol.batches.record_batch import LEADER_EPOCH
from tidings.topics.offsets_by_time import NOTHING, TimeLookup, first_at, newest
from tidings.types import TopicPartition

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        ListOffsetsRequest,
        ListOffsetsRequestPartition,
        ListOffsetsRequestTopic,
        ListOffsetsResponse,
        ListOffsetsResponsePartition,
    )

LATEST = -1
EARLIEST = -2
MAX_TIMESTAMP = -3
EARLIEST_LOCAL = -4
LATEST_TIERED = -5
EARLIEST_PENDING_UPLOAD = -6

_BEGINNINGS = (EARLIEST, EARLIEST_LOCAL)

_READ_COMMITTED = 1

_VERSION_MIN = {
    LATEST: 0,
    EARLIEST: 0,
    MAX_TIMESTAMP: 7,
    EARLIEST_LOCAL: 8,
    LATEST_TIERED: 9,
    EARLIEST_PENDING_UPLOAD: 11,
}
"""The first version that supports each special timestamp."""


async def list_offsets(
    broker: Broker, context: Context, request: ListOffsetsRequest
) -> ListOffsetsResponse:
    """Return an offset for each requested partition. Duplicate partitions are rejected."""
    outage = await _barrier_error(broker.log)
    is_committed = getattr(request, "isolation_level", 0) == _READ_COMMITTED
    twice = await _named_twice(request.topics)
    query = _Query(broker, context, twice, outage, is_committed, searched={})
    await _search_by_time(query, request.topics)
    return {
        "topics": (
            {
                "name": topic.name,
                "partitions": _answers(query, topic),
            }
            for topic in request.topics
        )
    }


async def _named_twice(topics: Iterable[ListOffsetsRequestTopic]) -> set[tuple[str, int]]:
    seen: dict[str, set[int]] = {}
    duplicates: set[tuple[str, int]] = set()
    partitions = (
        (topic.name, partition.partition_index)
        for topic in topics
        for partition in topic.partitions
    )
    async for chunk in slices(partitions):
        for name, index in chunk:
            indexes = seen.setdefault(name, set())
            if index in indexes:
                duplicates.add((name, index))
            indexes.add(index)
    return duplicates


class _Query(msgspec.Struct, frozen=True):
    """The state that all partitions of a request share."""

    broker: Broker
    context: Context
    twice: Container[tuple[str, int]]
    outage: TidingsError | None
    is_committed: bool
    searched: dict[tuple[str, int], ListOffsetsResponsePartition]
    """The results of `_search_by_time`."""


async def _search_by_time(query: _Query, topics: Iterable[ListOffsetsRequestTopic]) -> None:
    """Search by time in advance, so that partitions share the index pages that they need."""
    log, allows = query.broker.log, query.context.allows_silently

    async def search(item: tuple[str, ListOffsetsRequestPartition]) -> None:
        topic, partition = item
        query.searched[topic, partition.partition_index] = await _answer(query, topic, partition)
        # A search that finds nothing may not have suspended.
        await asyncio.sleep(0)

    def time_of(item: tuple[str, ListOffsetsRequestPartition]) -> tuple[TopicPartition, int] | None:
        topic, partition = item
        if query.outage is None and partition.timestamp >= 0 and allows(DESCRIBE_TOPIC, topic):
            return TopicPartition(topic, partition.partition_index), partition.timestamp
        return None

    by_time: list[tuple[str, ListOffsetsRequestPartition]] = []
    async for chunk in slices((topic.name, each) for topic in topics for each in topic.partitions):
        by_time += [
            (topic, partition)
            for topic, partition in chunk
            if partition.timestamp >= 0 or partition.timestamp == MAX_TIMESTAMP
        ]
    await cursors_of(log).search_by_time(by_time, time_of, search)


async def _answers(
    query: _Query, topic: ListOffsetsRequestTopic
) -> AsyncIterator[ListOffsetsResponsePartition]:
    for partition in topic.partitions:
        result = query.searched.pop((topic.name, partition.partition_index), None)
        yield result or await _answer(query, topic.name, partition)


async def _barrier_error(log: Log) -> TidingsError | None:
    """Run one barrier for the whole request, and return its error, if any."""
    try:
        await log.barrier()
    except TidingsError as error:
        return error
    return None


async def _answer(
    query: _Query, topic: str, partition: ListOffsetsRequestPartition
) -> ListOffsetsResponsePartition:
    try:
        error_code, result = await _find(query, topic, partition)
        stable = query.broker.log.state.stable_offset(
            TopicPartition(topic, partition.partition_index)
        )
        # The start offset does not depend on whether later records are committed.
        if (
            query.is_committed
            and result.offset >= stable
            and partition.timestamp not in _BEGINNINGS
        ):
            result = TimeLookup(stable) if partition.timestamp == LATEST else NOTHING
    except TidingsError as error:
        error_code, result = code_of(error), NOTHING
    wants_list = getattr(partition, "max_num_offsets", 0) > 0
    return {
        "partition_index": partition.partition_index,
        "error_code": error_code,
        "timestamp": result.timestamp_ms,
        "offset": result.offset,
        "old_style_offsets": [result.offset] if result != NOTHING and wants_list else [],
        "leader_epoch": NO_LEADER_EPOCH if result == NOTHING else LEADER_EPOCH,
    }


async def _find(
    query: _Query, topic: str, partition: ListOffsetsRequestPartition
) -> tuple[ErrorCode, TimeLookup]:
    log, context = query.broker.log, query.context
    if not context.allows(DESCRIBE_TOPIC, topic):
        return DESCRIBE_TOPIC.refusal, NOTHING
    if (topic, partition.partition_index) in query.twice:
        return ErrorCode.invalid_request, NOTHING
    version = context.api_version
    name = TopicPartition(topic, partition.partition_index)
    timestamp_ms = partition.timestamp
    if timestamp_ms < 0 and version < _VERSION_MIN.get(timestamp_ms, version + 1):
        return ErrorCode.unsupported_version, NOTHING
    if query.outage is not None:
        raise query.outage
    if not log.state.has_partition(name):
        return ErrorCode.unknown_topic_or_partition, NOTHING
    epoch = getattr(partition, "current_leader_epoch", NO_LEADER_EPOCH)
    epoch_code = check_leader_epoch(epoch)
    if epoch_code != ErrorCode.none:
        return epoch_code, NOTHING
    # The end is read before the search, so that v0 skips no record that arrives meanwhile.
    end = TimeLookup(log.state.end_offset(name))
    result = await _offset(query.broker, name, timestamp_ms)
    return ErrorCode.none, end if version == 0 and result == NOTHING else result


async def _offset(broker: Broker, name: TopicPartition, timestamp_ms: int) -> TimeLookup:
    log = broker.log
    match timestamp_ms:
        case -1:
            return TimeLookup(log.state.end_offset(name))
        case -2 | -4:
            return TimeLookup(log.state.log_start_offset(name))
        case -3:
            return await newest(log, broker.workers, name)
        case -5 | -6:
            return NOTHING
        case _:
            return await first_at(log, name, timestamp_ms, broker.workers)
