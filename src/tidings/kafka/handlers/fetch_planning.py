"""Decides the order in which a Fetch request reads its partitions, and where a response ends.

Partitions are read in the order of the request. As on Kafka, a client that fills its own limit must
change that order, so that no partition starves (KIP-74). The broker keeps a *queue* instead, in
which the partitions that got their share go last, in two cases:

- The client has a session, and so sends no order (KIP-227).
- The broker left partitions out although the client's limit had room for them. The client has no
  reason to expect that.

The partitions of a backlog thus advance together, and need the same index pages at the same time.
The log prefetches the next response.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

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

CONNECTION_QUEUE_MAX = 5000
"""The maximum length of a queue without a session. Beyond it, the order of the request applies."""


class Queues(NamedTuple):
    """The partitions that the next request reads first, each with its rank."""

    in_session: Mapping[TopicPartition, int]
    without_session: Mapping[TopicPartition, int]


NO_QUEUES = Queues({}, {})


async def read_order(
    items: Sequence[SessionPartition], queue: Mapping[TopicPartition, int]
) -> Sequence[int]:
    """Return the indexes of `items`, with those of the queued partitions first."""
    if not queue:
        return range(len(items))
    by_rank: list[int | None] = [None] * len(queue)
    others: list[int] = []
    async for chunk in slices(enumerate(items)):
        for place, item in chunk:
            rank = queue.get(item.name)
            if rank is None or by_rank[rank] is not None:
                others.append(place)
            else:
                by_rank[rank] = place
    return [place for place in by_rank if place is not None] + others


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
    return bool(result.records) and (is_first or partition_bytes_max <= left_bytes)


async def plan_next_fetch(
    log: Log,
    results: Iterable[tuple[SessionPartition, FetchedPartition]],
    size_bytes_max: int,
    client_bytes_max: int,
    *,
    is_committed: bool,
) -> Queues:
    """Prefetch the next response, and return the partitions with which it should begin.

    `results` are in the order in which they were read. `size_bytes_max` was the limit of the
    response, and `client_bytes_max` is the limit that the client has asked for.
    """
    served: list[tuple[SessionPartition, Offset]] = []
    waiting: list[tuple[SessionPartition, Offset]] = []
    sent_bytes = count = 0
    is_client_full = False
    async for chunk in slices(results):
        for item, result in chunk:
            offset = item.offset
            if result.records:
                offset, count = Offset(result.next_offset), count + 1
                reader_of(log).note_sent(item.name, item.offset, offset)
            left_bytes = size_bytes_max - sent_bytes
            had_room = sent_bytes + item.size_bytes_max <= client_bytes_max
            sent_bytes += result.size_bytes
            if result.error_code or offset >= result.end_offset(is_committed=is_committed):
                continue
            if had_share(result, item.size_bytes_max, left_bytes, size_bytes_max):
                served.append((item, offset))
            else:
                waiting.append((item, offset))
                is_client_full |= not had_room
    # The next response is likely to hold as many partitions as this one.
    async for upcoming in slices((waiting + served)[:count]):
        for item, offset in upcoming:
            reader_of(log).prefetch(item.name, offset, min(item.size_bytes_max, size_bytes_max))
    if not waiting:
        return NO_QUEUES
    queue: dict[TopicPartition, int] = {}
    async for queued in slices(waiting + served):
        for item, _ in queued:
            queue.setdefault(item.name, len(queue))
    return Queues(queue, {} if is_client_full or len(queue) > CONNECTION_QUEUE_MAX else queue)
