"""Decides the order in which a Fetch request reads its partitions, and where a response ends.

Partitions are read in the order of the request. As on Kafka, a client that fills its own limit must
change that order, so that no partition starves (KIP-74). The broker keeps a *queue* instead, in
which the partitions that got records go last, in three cases:

- The client has a session, and so sends no order (KIP-227).
- The broker left partitions out although the client's limit had room for them. The client has no
  reason to expect that.
- The response had `RESPONSE_BYTES`. librdkafka fills its default limit, and then rotates its order
  by only one partition.

The partitions of a backlog thus advance together, and need the same index pages at the same time.
The log prefetches the next response, and lets the next partitions share their search of the index.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import chain
from typing import NamedTuple

from tidings.engine.calls.base import cursors_of
from tidings.engine.log import Log
from tidings.engine.read.cursor import Position
from tidings.engine.settings import KIB, MIB
from tidings.kafka.state.fetch_sessions import FetchSession, SessionPartition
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

CONNECTION_QUEUE_MAX = 20_000
"""The maximum length of a queue without a session. Beyond it, the order of the request applies."""


WIDTH_MIN = 32
WIDTH_GROWTH = 4
"""A request in a session checks at least `WIDTH_MIN` partitions with records. If the response has
room for all of them, the next request checks `WIDTH_GROWTH` times as many.
"""


class Plan(NamedTuple):
    """The order of the next request."""

    waiting: Sequence[TopicPartition]
    """The partitions that have records, and got none."""
    served: Sequence[TopicPartition]
    """The partitions that go last."""
    served_count: int
    is_uneven: bool
    """Whether any partition got less than its share, so that the order matters."""
    is_full: bool
    """Whether the limits of the response kept records out."""
    is_client_full: bool
    """Whether a small limit of the client did."""

    async def queue_without_session(self) -> Mapping[TopicPartition, int]:
        """Return the partitions that the next request reads first, each with its rank."""
        queue: dict[TopicPartition, int] = {}
        if self.is_uneven and not self.is_client_full:
            async for names in slices([*self.waiting, *self.served]):
                for name in names:
                    queue.setdefault(name, len(queue))
        return queue if len(queue) <= CONNECTION_QUEUE_MAX else {}

    def apply_to(self, session: FetchSession, *, is_partial: bool, loading_count: int) -> None:
        """Order a session's queue. `is_partial` means that the request did not check all of it.

        `loading_count` is the number of the request's reads of a remote store.
        """
        session.requeue(self.served)
        if self.is_uneven and self.served_count:
            # Those reads must run concurrently, unless the client is the limit.
            count = max(self.served_count, 0 if self.is_full else loading_count)
            session.width = max(WIDTH_MIN, 2 * count)
        elif is_partial and session.width:
            session.width *= WIDTH_GROWTH
        else:
            session.width = None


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


def ends_response(result: FetchedPartition, size_bytes: int, partition_count: int) -> bool:
    """Whether a response of `size_bytes` is full after the result of a partition with a backlog."""
    if not result.records:
        # Its batch does not fit. It must begin the next response, before the others get more.
        return not result.error_code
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
    unchecked: Callable[[], Iterable[SessionPartition]],
) -> Plan:
    """Prefetch the next response, and return the order of its partitions.

    `results` are in the order in which they were read. `size_bytes_max` was the limit of the
    response, and `client_bytes_max` is the limit that the client has asked for. `unchecked` returns
    the partitions in the queue that have no result.
    """
    cursors = cursors_of(log)
    waiting: list[Position] = []
    short: list[Position] = []
    served: list[Position] = []
    finished: list[TopicPartition] = []
    sent_bytes = count = 0
    is_client_full = has_exceeded = False
    async for chunk in slices(results):
        for item, result in chunk:
            offset = item.offset
            if result.records:
                offset, count = Offset(result.next_offset), count + 1
                has_exceeded |= result.size_bytes > item.size_bytes_max
                cursors.note_sent(item.name, item.offset, offset)
            left_bytes = size_bytes_max - sent_bytes
            had_room = sent_bytes + item.size_bytes_max <= client_bytes_max
            sent_bytes += result.size_bytes
            if result.error_code or offset >= result.end_offset(is_committed=is_committed):
                if result.error_code or result.records:
                    finished.append(item.name)
                continue
            fetch = Position(item.name, offset, min(item.size_bytes_max, size_bytes_max))
            if had_share(result, item.size_bytes_max, left_bytes, size_bytes_max):
                served.append(fetch)
            else:
                (short if result.records else waiting).append(fetch)
                is_client_full |= not had_room
    # The last partition goes before the others, or it could get the remainder in every round.
    served = [*short[-1:], *served, *short[:-1]]
    # The next response is likely to hold as many partitions as this one.
    await cursors.expect(
        lambda: chain(waiting, (item.position for item in unchecked()), served), count
    )
    return Plan(
        [fetch.name for fetch in waiting],
        [fetch.name for fetch in served] + finished,
        count,
        is_uneven=bool(waiting or short),
        is_full=has_exceeded or 2 * sent_bytes >= size_bytes_max,
        is_client_full=is_client_full and sent_bytes < RESPONSE_BYTES,
    )
