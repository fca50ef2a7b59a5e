"""The fast path of Fetch: a few partitions, whose records are in memory or have yet to arrive.

`tidings.kafka.handlers.fetch` handles all other requests and every error. It would give the same
responses to these requests, but slower.
"""

import asyncio
from collections.abc import Mapping, Sequence
from itertools import islice

import msgspec
from kio.schema.errors import ErrorCode

from tidings.core.partition import Partition
from tidings.engine.read.reader import RecordBatch
from tidings.kafka.broker import Broker
from tidings.kafka.handlers.fetch_partition import read_from
from tidings.kafka.partitions import NO_LEADER_EPOCH
from tidings.kafka.security.rights import READ_TOPIC
from tidings.kafka.state.fetch_sessions import NO_EPOCH, OPENS_SESSION, PARTITIONS_MIN
from tidings.kafka.state.large_responses import ITEM_BYTES
from tidings.protocol.batches.record_batch import LEADER_EPOCH
from tidings.protocol.security.principal import Client
from tidings.protocol.wire.codec import FETCH_KEY, Buffers, Prefix, response_head
from tidings.protocol.wire.fetch_request import FewPartitions, read_few_partitions
from tidings.protocol.wire.fetch_response import (
    NO_SESSION,
    FetchedPartition,
    FetchedTopic,
    encode,
)
from tidings.types import Offset, TopicPartition

_LEADER_EPOCHS = (LEADER_EPOCH, NO_LEADER_EPOCH)
"""The right ones."""

_READ_COMMITTED = 1

_EVERY_RECORD = 1
"""The `min_bytes` of clients that want the next record at once, as most do."""

_EMPTY = Partition()
"""A partition to which nobody has written."""

_Known = dict[TopicPartition, FetchedPartition | None]
"""What there is to say of partitions without new records for a client; None for others."""


class _Wanted(msgspec.Struct, frozen=True, gc=False):
    """One partition of a request."""

    topic_id: bytes
    offset: Offset
    size_bytes_max: int


def begin(
    broker: Broker, client: Client, prefix: Prefix, frame: bytes | memoryview
) -> "PendingFetch | None":
    """Begin to handle such a request. For any other, do nothing and return None."""
    asked = read_few_partitions(prefix.api_version, frame)
    if asked is None or asked.min_bytes > _EVERY_RECORD:
        return None
    if asked.session_id != NO_SESSION or asked.session_epoch not in (NO_EPOCH, OPENS_SESSION):
        return None
    state = broker.log.state
    wanted: dict[TopicPartition, _Wanted] = {}
    count = 0
    for topic_id, partitions in asked.topics.items():
        topic = state.topic_ids.get(topic_id)
        if topic is None or not partitions:
            return None
        if not broker.authorizer.shows(client, READ_TOPIC, topic):
            return None
        partition_count = state.topics[topic].partition_count
        for partition, leader_epoch, offset, _, _, size_bytes_max, _ in partitions:
            if not 0 <= partition < partition_count or leader_epoch not in _LEADER_EPOCHS:
                return None
            name = TopicPartition(topic, partition)
            wanted[name] = _Wanted(topic_id, Offset(offset), size_bytes_max)
        count += len(partitions)
    # Fewer are wanted if one was named twice.
    if not 0 < len(wanted) == count:
        return None
    if count >= PARTITIONS_MIN and asked.session_epoch == OPENS_SESSION:
        return None
    return PendingFetch(broker, client, prefix, asked, wanted)


class PendingFetch:
    """A request that waits for records without a task."""

    __slots__ = (
        "_asked",
        "_broker",
        "_client",
        "_is_committed",
        "_known",
        "_prefix",
        "_timer",
        "_wanted",
        "results",
    )

    def __init__(
        self,
        broker: Broker,
        client: Client,
        prefix: Prefix,
        asked: FewPartitions,
        wanted: Mapping[TopicPartition, _Wanted],
    ) -> None:
        """Look at the partitions, and wait if there is nothing to read."""
        self._broker = broker
        self._client = client
        self._prefix = prefix
        self._asked = asked
        self._wanted = wanted
        self._is_committed = asked.isolation_level == _READ_COMMITTED
        self._known: _Known = {name: self._look(name) for name in wanted}
        self._timer: asyncio.TimerHandle | None = None
        loop = broker.deadlines.loop
        # Done when there is something to read, or at the end of the client's patience.
        self.results: asyncio.Future[None] = loop.create_future()
        if asked.min_bytes <= 0 or asked.max_wait_ms <= 0 or None in self._known.values():
            self.results.set_result(None)
        else:
            broker.large_answers.memory.hold(len(wanted) * ITEM_BYTES)
            broker.log.watchers.add(self, wanted)
            self._timer = loop.call_later(asked.max_wait_ms / 1000, self._wake)

    def _look(self, name: TopicPartition) -> FetchedPartition | None:
        """Return the result for a partition whose end the client has reached; None for others."""
        state, wanted = self._broker.log.state, self._wanted[name]
        partition = state.partitions.get(name, _EMPTY)
        end, stable = partition.end_offset, partition.stable_offset
        if not (stable if self._is_committed else end) <= wanted.offset <= end:
            return None
        if state.topic_ids.get(wanted.topic_id) != name.topic:
            # It was deleted, and made again.
            return None
        start = partition.log_start_offset
        return FetchedPartition(name.partition, ErrorCode.none, end, stable, start)

    def _may_read(self, name: TopicPartition) -> bool:
        """Whether the topic is the one that was asked for, and the client has a right to it."""
        broker, topic_id = self._broker, self._wanted[name].topic_id
        return broker.log.state.topic_ids.get(topic_id) == name.topic and (
            broker.authorizer.shows(self._client, READ_TOPIC, name.topic)
        )

    def stir(self, name: TopicPartition, /) -> None:
        """See `Waiter`."""
        self._known[name] = known = self._look(name)
        if known is None:
            self._wake()

    def _wake(self) -> None:
        if not self.results.done():
            self.results.set_result(None)

    def cancel(self) -> None:
        """Stop waiting."""
        self.results.cancel()

    def answer(self) -> Buffers | None:
        """See `Begun`."""
        broker = self._broker
        if self._timer is not None:
            self._timer.cancel()
            broker.log.watchers.remove(self, self._wanted)
            broker.large_answers.memory.release(len(self._wanted) * ITEM_BYTES)
        if self.results.cancelled() or broker.quotas.limits.known:
            return None
        found = self._read()
        if found is None:
            return None
        broker.next_fetch_turn()
        # In the order of the request.
        left = map(found.__getitem__, self._known)
        topics = [
            FetchedTopic("", topic_id, list(islice(left, len(partitions))))
            for topic_id, partitions in self._asked.topics.items()
        ]
        body = encode(self._prefix.api_version, topics, lists_aborted=self._is_committed)
        head = response_head(
            FETCH_KEY,
            flexible=True,
            correlation_id=self._prefix.correlation_id,
            body_bytes=sum(map(len, body)),
        )
        return (head, *body)

    def _read(self) -> dict[TopicPartition, FetchedPartition] | None:
        """Return the results for all partitions; None if something is missing or not in memory."""
        log, state = self._broker.log, self._broker.log.state
        # Nothing is awaited until the response is sent, so its records need not be counted.
        left_bytes = min(
            self._asked.size_bytes_max, self._broker.large_answers.memory.answer_bytes_max
        )
        has_batch = False
        found: dict[TopicPartition, FetchedPartition] = {}
        names = list(self._known)
        first = self._broker.fetch_turn % len(names)
        for name in (*names[first:], *names[:first]):
            known = self._known[name]
            if known is None:
                wanted = self._wanted[name]
                if not self._may_read(name):
                    return None
                size_bytes_max = min(wanted.size_bytes_max, left_bytes)
                batches: Sequence[RecordBatch] | None = ()
                if size_bytes_max > 0 or not has_batch:
                    batches = log.held(name, wanted.offset, max(size_bytes_max, 0))
                if batches is None:
                    return None
                known = read_from(
                    state,
                    name,
                    wanted.offset,
                    batches,
                    size_bytes_max,
                    may_exceed=not has_batch,
                    is_committed=self._is_committed,
                )
                if known.batches:
                    left_bytes -= known.size_bytes
                    has_batch = True
            found[name] = known
        return found
