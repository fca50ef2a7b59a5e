"""The Fetch fast path, for requests with few partitions and no records to load from storage.

The requested records are either in memory or have not been produced yet, and each partition gets
its share of the response.

`tidings.kafka.handlers.fetch` handles all other requests and every error. It would give the same
responses to these requests, but slower. `tidings.kafka.state.fast_paths` lists the configs that
this path handles.

Consumers that wait at the end of the same partitions send the same request, except for its header.
They share one `SharedFetch`, which watches the partitions and encodes the response once. Each
request has its own timeout, and each client's rights are checked.
"""

import asyncio
from collections.abc import Mapping, Sequence
from itertools import islice

import msgspec

from tidings.core.partition import Partition
from tidings.core.state import State
from tidings.engine.calls.base import cursors_of
from tidings.engine.read.cursor import RecordBatch
from tidings.kafka.broker import Broker
from tidings.kafka.handlers.fetch_partition import read_from
from tidings.kafka.handlers.fetch_planning import had_share
from tidings.kafka.handlers.fetch_redirects import is_from_other_rack
from tidings.kafka.partitions import NO_LEADER_EPOCH, partition_name
from tidings.kafka.security.rights import READ_TOPIC
from tidings.kafka.state.fast_paths import TopicPaths
from tidings.kafka.state.fetch_sessions import NO_EPOCH, OPENS_SESSION, PARTITIONS_MIN
from tidings.kafka.state.large_responses import ITEM_BYTES
from tidings.protocol.batches.record_batch import LEADER_EPOCH
from tidings.protocol.security.principal import Client
from tidings.protocol.wire.codec import FETCH_KEY, Buffers, Prefix, response_head, size_of
from tidings.protocol.wire.fetch_request import (
    REQUEST_BYTES_MAX,
    SmallFetch,
    read_few_partitions,
)
from tidings.protocol.wire.fetch_response import (
    NO_ERROR,
    NO_SESSION,
    FetchedPartition,
    FetchedTopic,
    encode,
)
from tidings.types import Offset, TopicPartition

_LEADER_EPOCHS = (LEADER_EPOCH, NO_LEADER_EPOCH)
"""The valid leader epochs."""

BACKLOG_BYTES_MAX = 8 * 1024 * 1024
"""A larger response from a backlog is left to the general handler, which builds it in steps."""

_READ_COMMITTED = 1

_EVERY_RECORD = 1
"""The `min_bytes` value with which most clients request each record as soon as it arrives."""

_EMPTY = Partition()
"""A partition that has never been written to."""

_Known = dict[TopicPartition, FetchedPartition | None]
"""Maps each partition to its empty result, or to None if it has new records."""

_CLIENT_ID_AT = 10
"""The byte offset of the client id in a request, just after its length prefix."""

_CLIENT_ID_LENGTH = slice(_CLIENT_ID_AT - 2, _CLIENT_ID_AT)

FetchKey = tuple[int, bytes]
"""A request's API version, and the request bytes that follow the client id."""


class _Wanted(msgspec.Struct, frozen=True, gc=False):
    """One partition of a request."""

    paths: TopicPaths
    offset: Offset
    size_bytes_max: int


def begin(
    broker: Broker, client: Client, prefix: Prefix, frame: bytes | memoryview
) -> PendingFetch | None:
    """Start a request on the fast path. If it is not eligible, do nothing and return None."""
    key = _key_of(prefix, frame)
    shared = broker.waiting_fetches.get(key) if key else None
    if not isinstance(shared, SharedFetch):
        shared = _read_request(broker, prefix.api_version, frame, key)
    if shared is None or (broker.authorizer.is_on and not shared.is_readable_by(client)):
        return None
    return PendingFetch(broker, client, prefix.correlation_id, shared)


def _key_of(prefix: Prefix, frame: bytes | memoryview) -> FetchKey | None:
    """Return the key that identical requests share, or None if the header needs full parsing."""
    if not _CLIENT_ID_AT < len(frame) <= REQUEST_BYTES_MAX:
        return None
    data = bytes(frame)
    end = _CLIENT_ID_AT + int.from_bytes(data[_CLIENT_ID_LENGTH])
    is_plain = end < len(data) and data[_CLIENT_ID_AT:end].isascii()
    return (prefix.api_version, data[end:]) if is_plain else None


def _read_request(
    broker: Broker, version: int, frame: bytes | memoryview, key: FetchKey | None
) -> SharedFetch | None:
    request = read_few_partitions(version, frame)
    if request is None or request.min_bytes > _EVERY_RECORD:
        return None
    if request.rack and is_from_other_rack(broker, request.rack):
        return None
    if request.session_id != NO_SESSION or request.session_epoch not in (NO_EPOCH, OPENS_SESSION):
        return None
    state = broker.log.state
    requested: dict[TopicPartition, _Wanted] = {}
    topics: list[str] = []
    count = 0
    for topic_id, partitions in request.topics.items():
        topic = state.topic_ids.get(topic_id)
        if topic is None or not partitions:
            return None
        paths = broker.fast_paths.of(state.topics[topic])
        if not paths.fetch:
            return None
        topics.append(topic)
        partition_count = paths.topic.partition_count
        for partition, leader_epoch, offset, _, _, size_bytes_max, _ in partitions:
            if not 0 <= partition < partition_count or leader_epoch not in _LEADER_EPOCHS:
                return None
            name = partition_name(topic, partition)
            requested[name] = _Wanted(paths, Offset(offset), size_bytes_max)
        count += len(partitions)
    # The count is lower if a partition is listed twice.
    if not 0 < len(requested) == count:
        return None
    if count >= PARTITIONS_MIN and request.session_epoch == OPENS_SESSION:
        return None
    return SharedFetch(broker, version, request, topics, requested, key)


class PendingFetch:
    """A Fetch request that waits for records without an asyncio task."""

    __slots__ = ("_broker", "_client", "_correlation_id", "_shared", "_timer", "results")

    def __init__(
        self, broker: Broker, client: Client, correlation_id: int, shared: SharedFetch
    ) -> None:
        """Start waiting for records, unless the response can be sent immediately."""
        self._broker = broker
        self._client = client
        self._correlation_id = correlation_id
        self._shared = shared
        self._timer: asyncio.TimerHandle | None = None
        loop = broker.deadlines.loop
        # Done when there is something to read, or after `max_wait_ms`.
        self.results: asyncio.Future[None] = loop.create_future()
        if shared.wait_s:
            shared.add(self.results)
            self._timer = loop.call_later(shared.wait_s, _wake, self.results)
        else:
            self.results.set_result(None)

    def cancel(self) -> None:
        """Stop waiting."""
        self.results.cancel()

    def answer(self) -> Buffers | None:
        """See `Begun`."""
        broker, shared = self._broker, self._shared
        if self._timer is not None:
            self._timer.cancel()
            shared.remove(self.results)
        # A quota may have been set during the wait.
        if self.results.cancelled() or broker.quotas.concerns(self._client):
            return None
        if broker.authorizer.is_on and not (shared.wait_s or shared.is_readable_by(self._client)):
            return None
        body = shared.body()
        if body is None:
            return None
        head = response_head(
            FETCH_KEY,
            flexible=True,
            correlation_id=self._correlation_id,
            body_bytes=shared.body_bytes,
        )
        return (head, *body)


def _wake(results: asyncio.Future[None]) -> None:
    if not results.done():
        results.set_result(None)


class SharedFetch:
    """The partitions and response that one or more identical Fetch requests share."""

    __slots__ = (
        "_asked",
        "_body",
        "_broker",
        "_is_committed",
        "_key",
        "_known",
        "_slot",
        "_topics",
        "_version",
        "_waiting",
        "_wanted",
        "body_bytes",
        "wait_s",
    )

    def __init__(
        self,
        broker: Broker,
        version: int,
        request: SmallFetch,
        topics: Sequence[str],
        requested: Mapping[TopicPartition, _Wanted],
        key: FetchKey | None,
    ) -> None:
        """Record the partitions' current state, and decide whether to wait."""
        self._broker = broker
        self._version = version
        self._asked = request
        self._wanted = requested
        self._key = key
        state = broker.log.state
        self._topics = topics
        self._is_committed = request.isolation_level == _READ_COMMITTED
        self._known: _Known = {}
        self._look_at_all(state)
        self._waiting: dict[asyncio.Future[None], None] = {}
        self._body: Buffers | None = None
        # The state's next slot when all of `_known` was last renewed.
        self._slot = state.next_slot
        self.body_bytes = 0
        """The size of the most recently encoded body."""
        is_due = request.min_bytes <= 0 or request.max_wait_ms <= 0 or None in self._known.values()
        self.wait_s = 0.0 if is_due else request.max_wait_ms / 1000
        """How long a request waits; 0 once there is something to return."""

    def is_readable_by(self, client: Client) -> bool:
        """Whether a client is authorized to read all of the requested topics."""
        authorizer = self._broker.authorizer
        return all(authorizer.allows_silently(client, READ_TOPIC, topic) for topic in self._topics)

    def add(self, results: asyncio.Future[None]) -> None:
        """Register a future to complete when there is something to return."""
        broker = self._broker
        if not self._waiting:
            broker.large_answers.memory.hold(len(self._wanted) * ITEM_BYTES)
            broker.log.watchers.add(self, self._wanted)
            if self._key is not None:
                broker.waiting_fetches[self._key] = self
        elif self._slot != (state := broker.log.state).next_slot:
            # A move of the log start offset does not wake up waiters.
            self._slot, self._body = state.next_slot, None
            self._look_at_all(state)
        self._waiting[results] = None

    def remove(self, results: asyncio.Future[None]) -> None:
        """Undo `add`."""
        del self._waiting[results]
        if not self._waiting:
            self._close()
            self._broker.log.watchers.remove(self, self._wanted)
            self._broker.large_answers.memory.release(len(self._wanted) * ITEM_BYTES)

    def _close(self) -> None:
        """Stop sharing this fetch with new requests."""
        if self._key is not None:
            del self._broker.waiting_fetches[self._key]
            self._key = None

    def _look_at_all(self, state: State) -> None:
        for name in self._wanted:
            self._known[name] = self._look(state, name)

    def _look(self, state: State, name: TopicPartition) -> FetchedPartition | None:
        """Return a partition's empty result if the client is caught up, otherwise None."""
        requested = self._wanted[name]
        partition = state.partitions.get(name, _EMPTY)
        end, stable = partition.end_offset, partition.stable_offset
        if not (stable if self._is_committed else end) <= requested.offset <= end:
            return None
        if state.topics.get(name.topic) is not requested.paths.topic:
            # The topic was altered, or deleted and recreated.
            return None
        start = partition.log_start_offset
        return FetchedPartition(name.partition, NO_ERROR, end, stable, start)

    def stir(self, name: TopicPartition, /) -> None:
        """See `Waiter`."""
        self._known[name] = result = self._look(self._broker.log.state, name)
        self._body = None
        if result is None and self.wait_s:
            self.wait_s = 0.0
            self._close()
            for results in self._waiting:
                _wake(results)

    def body(self) -> Buffers | None:
        """Return the response body; None if a topic changed or records are not in memory."""
        broker = self._broker
        if self._body is None or self.body_bytes > broker.large_answers.memory.answer_bytes_max:
            results = self._read()
            if results is None:
                return None
            left = iter(results)
            topics = [
                FetchedTopic("", topic_id, list(islice(left, len(partitions))))
                for topic_id, partitions in self._asked.topics.items()
            ]
            self._body = encode(self._version, topics, lists_aborted=self._is_committed)
            self.body_bytes = size_of(self._body)
        return self._body

    def _read(self) -> list[FetchedPartition] | None:
        """Return all partition results; None if a topic changed or records are not in memory."""
        broker = self._broker
        state, cursors = broker.log.state, cursors_of(broker.log)
        # Nothing is awaited until the response is sent, so its records need not be counted.
        left_bytes = min(self._asked.size_bytes_max, broker.large_answers.memory.answer_bytes_max)
        limit_bytes, has_batch = left_bytes, False
        lagging: tuple[tuple[TopicPartition, Offset, int], ...] = ()
        results: list[FetchedPartition] = []
        for name, known in self._known.items():
            result = known
            if result is None:
                requested = self._wanted[name]
                paths = requested.paths
                if not paths.fetch or state.topics.get(name.topic) is not paths.topic:
                    return None
                size_bytes_max = min(requested.size_bytes_max, left_bytes)
                batches: Sequence[RecordBatch] | None = ()
                if size_bytes_max > 0 or not has_batch:
                    batches = cursors.held(name, requested.offset, size_bytes_max)
                if batches is None:
                    return None
                result = read_from(
                    state,
                    name,
                    requested.offset,
                    batches,
                    size_bytes_max,
                    may_exceed=not has_batch,
                    is_committed=self._is_committed,
                )
                if result.next_offset < (
                    result.last_stable_offset if self._is_committed else result.high_watermark
                ):
                    if not self._suits_backlog(requested, result, left_bytes, limit_bytes):
                        return None
                    # Until half of the batches are taken, they also serve the next fetch.
                    if batches and batches[len(batches) // 2].base_offset <= result.next_offset:
                        lagging += ((name, Offset(result.next_offset), size_bytes_max),)
                if result.records:
                    left_bytes -= result.size_bytes
                    has_batch = True
            results.append(result)
        for next_fetch in lagging:
            # The response is sent first.
            broker.deadlines.loop.call_soon(cursors.prefetch, *next_fetch)
        return results

    def _suits_backlog(
        self, requested: _Wanted, result: FetchedPartition, left_bytes: int, limit_bytes: int
    ) -> bool:
        """Whether this path may respond although a partition has further records.

        Only the general handler plans the response after a full one.
        """
        is_small = len(self._wanted) * requested.size_bytes_max <= BACKLOG_BYTES_MAX
        return is_small and had_share(result, requested.size_bytes_max, left_bytes, limit_bytes)
