"""DeleteRecords, v0 to v2: moves log start offsets forward (KIP-107).

v2 is the first flexible version; nothing else has changed.
"""

import asyncio
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.engine.log import Log
from tidings.errors import OffsetOutOfRange, TidingsError
from tidings.kafka.broker import Broker, Context
from tidings.kafka.errors import code_of
from tidings.kafka.handlers.concurrency import together
from tidings.kafka.security.rights import DELETE_TOPIC
from tidings.types import Offset, TopicPartition

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        DeleteRecordsRequest,
        DeleteRecordsRequestPartition,
        DeleteRecordsResponse,
        DeleteRecordsResponsePartition,
    )

TO_HIGH_WATERMARK = -1
"""The special offset that means the high watermark, and so deletes all records."""

TIMEOUT_S_MIN = 5.0
"""The minimum timeout of a deletion.

Kafka applies the client's timeout only to the wait for followers, so clients may send 0.
"""

_NO_OFFSET = -1


async def delete_records(
    broker: Broker, context: Context, request: DeleteRecordsRequest
) -> DeleteRecordsResponse:
    """Delete the records below an offset, for each partition of the request."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + max(request.timeout.total_seconds(), TIMEOUT_S_MIN)
    outage = await _barrier_error(broker.log, deadline)
    delete = partial(_answer, broker, context, deadline, outage)
    requested = (
        (topic.name, partition) for topic in request.topics for partition in topic.partitions
    )
    results = iter(await together(delete, requested))
    return {
        "topics": (
            {"name": topic.name, "partitions": islice(results, len(topic.partitions))}
            for topic in request.topics
        )
    }


async def _barrier_error(log: Log, deadline: float) -> ErrorCode:
    try:
        async with asyncio.timeout_at(deadline):
            await log.barrier()
    except TimeoutError:
        return ErrorCode.request_timed_out
    except TidingsError as error:
        return code_of(error)
    return ErrorCode.none


async def _answer(
    broker: Broker,
    context: Context,
    deadline: float,
    outage: ErrorCode,
    requested: tuple[str, DeleteRecordsRequestPartition],
) -> DeleteRecordsResponsePartition:
    topic, partition = requested
    name = TopicPartition(topic, partition.partition_index)
    if not context.allows(DELETE_TOPIC, topic):
        return _answered(partition, DELETE_TOPIC.refusal)
    low_watermark = _NO_OFFSET
    error_code = outage or _check(broker, name)
    try:
        if error_code == ErrorCode.none:
            async with asyncio.timeout_at(deadline):
                low_watermark = await _delete(broker.log, name, partition.offset)
    except TimeoutError:
        error_code = ErrorCode.request_timed_out
    except TidingsError as error:
        error_code = code_of(error)
    return _answered(partition, error_code, low_watermark)


def _answered(
    partition: DeleteRecordsRequestPartition, error_code: ErrorCode, low_watermark: int = _NO_OFFSET
) -> DeleteRecordsResponsePartition:
    return {
        "partition_index": partition.partition_index,
        "low_watermark": low_watermark,
        "error_code": error_code,
    }


def _check(broker: Broker, name: TopicPartition) -> ErrorCode:
    state = broker.log.state
    if not state.has_partition(name):
        return ErrorCode.unknown_topic_or_partition
    config = broker.log.config_of(state.topics[name.topic])
    if config.compacts and not config.deletes:
        return ErrorCode.policy_violation
    return ErrorCode.none


async def _delete(log: Log, name: TopicPartition, offset: int) -> Offset:
    """Delete the records of a partition below an offset; return the new log start offset."""
    if offset < TO_HIGH_WATERMARK:
        raise OffsetOutOfRange(f"offset {offset} does not exist")
    end = log.state.end_offset(name)
    before = end if offset == TO_HIGH_WATERMARK else Offset(offset)
    if before > end:
        raise OffsetOutOfRange(f"offset {before} is beyond the log end offset {end}")
    return await log.delete_records(name, before, topic_id=log.state.topics[name.topic].topic_id)
