"""The result for one partition in a Fetch response."""

from collections.abc import Sequence

from kio.schema.errors import ErrorCode

from tidings.core.isolation import AbortedTransaction
from tidings.core.state import State
from tidings.engine.read.cursor import RecordBatch
from tidings.errors import Corrupt
from tidings.kafka.broker import Context
from tidings.kafka.errors import code_of
from tidings.kafka.partitions import (
    NO_LEADER_EPOCH,
    NO_TOPIC_ID,
    NamedTopic,
    check_leader_epoch,
)
from tidings.kafka.security.rights import READ_TOPIC
from tidings.kafka.state.fetch_sessions import SessionPartition
from tidings.protocol.batches.stamping import stamp_batches
from tidings.protocol.wire.fetch_response import NO_ERROR, FetchedPartition
from tidings.types import Offset, TopicPartition


def check_topic(state: State, context: Context, topic: NamedTopic) -> ErrorCode | None:
    """Return the topic-level error code, which applies to all its partitions, or None."""
    is_by_id = topic.topic_id != NO_TOPIC_ID or topic.unknown is ErrorCode.unknown_topic_id
    if is_by_id and state.topic_ids.get(topic.topic_id) != topic.name:
        # Topic ids are not secret, so unauthorized clients also learn that this one is unknown.
        return ErrorCode.unknown_topic_id
    if not context.allows(READ_TOPIC, topic.name):
        return READ_TOPIC.refusal
    return None


def look_at(
    state: State,
    item: SessionPartition,
    refusal: ErrorCode | None,
    *,
    is_committed: bool,
    is_full: bool = False,
) -> FetchedPartition | None:
    """Return a partition's result if no records have to be read for it, otherwise None.

    `refusal` is the error of its topic, if there is one. `is_full` means that the response takes no
    further records.
    """
    error_code = refusal or _check(state, item)
    if error_code is not None:
        return FetchedPartition(item.name.partition, error_code)
    end, stable = state.end_offset(item.name), state.stable_offset(item.name)
    if not (is_full or (stable if is_committed else end) <= item.offset <= end):
        return None
    start = state.log_start_offset(item.name)
    return FetchedPartition(item.name.partition, ErrorCode.none, end, stable, start)


def _check(state: State, item: SessionPartition) -> ErrorCode | None:
    """Return the partition-level error code, or None. The topic must already have been checked."""
    if not state.has_partition(item.name):
        return item.topic.unknown
    if item.leader_epoch == NO_LEADER_EPOCH:
        return None
    error_code = check_leader_epoch(item.leader_epoch)
    return None if error_code == ErrorCode.none else error_code


def read_from(
    state: State,
    name: TopicPartition,
    offset: Offset,
    found: Sequence[RecordBatch],
    size_bytes_max: int,
    *,
    may_exceed: bool,
    is_committed: bool,
) -> FetchedPartition:
    """Build a partition's result from the batches that were read at `offset`.

    No batch is included if the first exceeds `size_bytes_max`, unless `may_exceed` is set.
    """
    end, stable = state.end_offset(name), state.stable_offset(name)
    # Records below the last stable offset are permanently committed or aborted.
    readable_end = stable if is_committed else end
    try:
        records, size_bytes, read_end = stamp_batches(found, offset, readable_end, size_bytes_max)
    except Corrupt as error:
        return FetchedPartition(name.partition, code_of(error))
    aborted: Sequence[AbortedTransaction] = ()
    if size_bytes > size_bytes_max and not may_exceed:
        records, size_bytes, read_end = [], 0, offset
    elif is_committed and records:
        aborted = state.aborted_between(name, offset, Offset(read_end))
    start = state.log_start_offset(name)
    return FetchedPartition(
        name.partition, NO_ERROR, end, stable, start, records, size_bytes, aborted, read_end
    )
