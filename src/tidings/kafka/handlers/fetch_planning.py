"""Decides where a Fetch response from a backlog ends, and has the log prefetch the next one.

If a response is full, the next one begins with the first partition that did not get its share. As
in Kafka, the partitions of a backlog thus advance together. They then need the same index pages at
the same time.
"""

from collections.abc import Sequence
from itertools import chain

from tidings.engine.calls.base import reader_of
from tidings.engine.log import Log
from tidings.engine.settings import KIB, MIB
from tidings.kafka.state.fetch_sessions import SessionPartition
from tidings.pacing import slices
from tidings.protocol.wire.fetch_response import FetchedPartition
from tidings.types import Offset, TopicPartition

RESPONSE_BYTES = 16 * MIB
"""A response that waits for its reads ends at this size. A larger one needs more memory, and is no
faster.
"""

BYTES_PER_PARTITION = 32 * KIB
"""A response may also have this size for each of its partitions, which every request must check."""

READING_S_MAX = 2.0
"""A response that waits for its reads ends after this time, or the client might keep timing out."""


def ends_response(
    result: FetchedPartition, size_bytes: int, partition_count: int, *, lacked_room: bool
) -> bool:
    """Whether a response of `size_bytes` is full after a partition's result.

    `lacked_room` means that the response had less room than the partition's own limit.
    """
    if not result.records:
        # Otherwise a batch of each remaining partition would be read and discarded.
        return lacked_room and not result.error_code
    is_large = size_bytes >= RESPONSE_BYTES and size_bytes >= BYTES_PER_PARTITION * partition_count
    return is_large and result.next_offset < result.last_stable_offset


def had_share(
    result: FetchedPartition, partition_bytes_max: int, left_bytes: int, size_bytes_max: int
) -> bool:
    """Whether a partition got as much as it would at the start of a response.

    `left_bytes` is what the partitions before it have left of the response's `size_bytes_max`.
    """
    is_first = left_bytes == size_bytes_max
    return is_first or (bool(result.records) and partition_bytes_max <= left_bytes)


async def plan_next_fetch(
    log: Log,
    items: Sequence[SessionPartition],
    fetched: Sequence[FetchedPartition],
    first: int,
    size_bytes_max: int,
    *,
    is_committed: bool,
) -> TopicPartition | None:
    """Return the partition with which the next response should begin; None if all had their share.

    `fetched` has the result of each item, in a response that began at index `first`.
    """
    served: list[tuple[SessionPartition, Offset]] = []
    postponed: list[tuple[SessionPartition, Offset]] = []
    left_bytes, count = size_bytes_max, 0
    async for places in slices(chain(range(first, len(items)), range(first))):
        for place in places:
            item, result = items[place], fetched[place]
            offset = item.offset
            if result.records:
                offset, count = Offset(result.next_offset), count + 1
                reader_of(log).note_sent(item.name, item.offset, offset)
            if not result.error_code and offset < result.end_offset(is_committed=is_committed):
                is_served = had_share(result, item.size_bytes_max, left_bytes, size_bytes_max)
                (served if is_served and not postponed else postponed).append((item, offset))
            left_bytes -= result.size_bytes
    # The next response is likely to hold as many partitions as this one.
    async for upcoming in slices((postponed + served)[:count]):
        for item, offset in upcoming:
            reader_of(log).prefetch(item.name, offset, min(item.size_bytes_max, size_bytes_max))
    return postponed[0][0].name if postponed else None
