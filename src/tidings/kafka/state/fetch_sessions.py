"""Incremental fetch sessions, in which a client sends only what has changed (KIP-227).

A consumer of a thousand partitions fetches all of them several times a second, although most have
nothing new. In a session, the request lists only the partitions whose fetch offset has changed, and
the response lists only the partitions with new results. The broker checks only partitions that
received records, so an idle partition costs nothing. While responses are full, the broker checks
only the first partitions in the session's queue, so a partition that waits for its turn costs
nothing either.

Sessions are in memory. A client whose session is gone gets an error, and lists all partitions
again.
"""

import asyncio
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from itertools import islice
from random import Random
from typing import NamedTuple

from kio.schema.errors import ErrorCode

from tidings.core.state import State
from tidings.engine.log import Log
from tidings.engine.read.cursor import Position
from tidings.kafka.partitions import NamedTopic, topic_of_id
from tidings.pacing import slices
from tidings.protocol.wire.fetch_response import FetchedPartition
from tidings.types import Offset, TopicPartition

SESSIONS_MAX = 1000
"""The maximum number of sessions, as in Kafka."""

PARTITIONS_PER_TURN = 250
"""The number of partitions that are checked per event loop iteration."""

PARTITIONS_MIN = 20
"""The minimum number of partitions for a session. Listing fewer is cheaper than tracking them."""

PARTITIONS_MAX = 250_000
"""The maximum number of partitions in all sessions together.

The limit has room for a dozen consumers of 20,000 partitions each, because without a session the
broker must check all of a consumer's partitions in each request.
"""

NAME_MAX = 256
"""The maximum topic name length. A request with a longer, invalid name gets no session."""

IDLE_S = 120.0
"""A session that has been idle for this long may be evicted."""

FULL_SCAN_INTERVAL_S = 30.0
"""How often the broker checks all partitions, including idle ones.

This is the only way to notice that a log start offset has moved.
"""

OPENS_SESSION = 0
"""The epoch with which a client requests a new session."""

NO_EPOCH = -1
"""The epoch with which a client declines or closes a session."""

EPOCH_MAX = 2**31 - 1


class SessionPartition(NamedTuple):
    """A partition in a fetch request."""

    topic: NamedTopic
    name: TopicPartition
    """The partition's key; see `name_in_session`."""
    offset: Offset
    size_bytes_max: int
    leader_epoch: int

    @property
    def position(self) -> Position:
        """What the request reads of this partition."""
        return Position(self.name, self.offset, self.size_bytes_max)


def name_in_session(topic: NamedTopic, partition: int) -> TopicPartition:
    """Return a partition's key in a session. An unknown topic id maps to an invalid topic name."""
    return TopicPartition(topic.name or f"/{topic.topic_id.hex()}", partition)


class FetchSession:
    """A fetch session: a client's partitions, and the last state sent to the client for each."""

    def __init__(self, session_id: int, log: Log, *, has_ids: bool) -> None:
        self.session_id = session_id
        self.has_ids = has_ids
        """Whether the client names topics by their ids."""
        self.epoch = 1
        """The epoch of the next request."""
        self.used_s = _now_s()
        """The time of the last request."""
        self.wanted: dict[TopicPartition, SessionPartition] = {}
        self.width: int | None = None
        """How many partitions with records the next request checks; None if no partition waits."""
        # The partitions that may have changed, in the order of their turns; see `fetch_planning`.
        self._due: dict[TopicPartition, None] = {}
        # High watermark and log start offset that the client knows; None after an error.
        self._last_sent: dict[TopicPartition, tuple[int, int] | None] = {}
        self._looked_s = _now_s()
        self._closing = ExitStack()
        self.watch = self._closing.enter_context(log.watch([]))
        self.watch.offset_of = lambda name: self.wanted[name].offset

    def close(self) -> None:
        """Stop watching the partitions."""
        self._closing.close()

    async def change(
        self, wanted: Sequence[SessionPartition], forgotten: Iterable[TopicPartition] = ()
    ) -> None:
        """Remove the `forgotten` partitions, and add or update the `wanted` partitions."""
        self._change(wanted[:PARTITIONS_PER_TURN], forgotten)
        for start in range(PARTITIONS_PER_TURN, len(wanted), PARTITIONS_PER_TURN):
            await asyncio.sleep(0)
            self._change(wanted[start : start + PARTITIONS_PER_TURN])

    def _change(
        self, partitions: Iterable[SessionPartition], forgotten: Iterable[TopicPartition] = ()
    ) -> None:
        for name in forgotten:
            if self.wanted.pop(name, None) is not None:
                self._due.pop(name, None)
                self._last_sent.pop(name, None)
                self.watch.discard(name)
        for item in partitions:
            if item.name not in self.wanted:
                self.watch.add(item.name)
            self.wanted[item.name] = item
            self._due[item.name] = None

    def due(self, state: State) -> list[SessionPartition]:
        """Return the partitions to check now, in the order of their turns."""
        now_s = _now_s()
        self._due.update({name: None for name in self.watch.take() if name in self.wanted})
        if now_s - self._looked_s >= FULL_SCAN_INTERVAL_S:
            self._looked_s = now_s
            self._due.update(dict.fromkeys(self.wanted))
        items = self._front(state)
        if nameless := [item for item in items if not item.topic.name]:
            for item in nameless:
                if item.topic.topic_id in state.topic_ids:
                    topic = topic_of_id(state, item.topic.topic_id)
                    name = TopicPartition(topic.name, item.name.partition)
                    self._change([item._replace(topic=topic, name=name)], [item.name])
            return self._front(state)
        return items

    def _front(self, state: State) -> list[SessionPartition]:
        if (room := self.width) is None or room >= len(self._due):
            return [*self.queued()]
        items: list[SessionPartition] = []
        for item in self.queued():
            items.append(item)
            room -= item.offset < state.end_offset(item.name)
            if not room:
                break
        return items

    @property
    def due_count(self) -> int:
        """The number of partitions in the queue."""
        return len(self._due)

    def queued(self, skipped_count: int = 0) -> Iterator[SessionPartition]:
        """Iterate over the queue. The session must not change meanwhile."""
        return map(self.wanted.__getitem__, islice(self._due, skipped_count, None))

    def requeue(self, names: Iterable[TopicPartition]) -> None:
        """Move partitions to the end of the queue."""
        for name in names:
            if name in self._due:
                self._due[name] = self._due.pop(name)

    async def wait(self) -> Mapping[TopicPartition, None]:
        """Wait for new records, and return the partitions that received them.

        These partitions stay due until they are fully read.
        """
        names = await self.watch.wait()
        self._due.update({name: None for name in names if name in self.wanted})
        return names

    def woken(self, names: Iterable[TopicPartition]) -> list[SessionPartition]:
        """Return the session's entries for the given partitions, sorted by topic.

        Partitions that are not in the session are ignored.
        """
        return [self.wanted[name] for name in sorted(names) if name in self.wanted]

    def news(
        self,
        items: Sequence[SessionPartition],
        fetched: Sequence[FetchedPartition],
        *,
        is_committed: bool,
    ) -> list[tuple[SessionPartition, FetchedPartition]]:
        """Return the results that the client has not seen yet, and mark them as sent."""
        changes = []
        for item, partition in zip(items, fetched, strict=True):
            is_well = partition.error_code == ErrorCode.none
            position = partition.high_watermark, partition.log_start_offset
            if not is_well or partition.records or self._last_sent.get(item.name) != position:
                changes.append((item, partition))
            self._last_sent[item.name] = position if is_well else None
            end = partition.end_offset(is_committed=is_committed)
            if is_well and not partition.records and item.offset >= end:
                self._due.pop(item.name, None)
        return changes


class FetchSessions:
    """The sessions of a broker."""

    def __init__(self, log: Log, rng: Random) -> None:
        """`rng` generates the session ids, which must be unguessable."""
        self._log = log
        self._rng = rng
        # Least recently used first.
        self._sessions: dict[int, FetchSession] = {}

    async def open(
        self,
        wanted: Sequence[SessionPartition],
        fetched: Sequence[FetchedPartition],
        *,
        is_committed: bool,
        has_ids: bool,
    ) -> FetchSession | None:
        """Open a session for these partitions, given the results of the first response.

        Returns None if a session is not worthwhile, or the limits are reached.
        """
        if len(wanted) < PARTITIONS_MIN or await has_long_name(wanted):
            return None
        if not self._has_room(len(wanted)):
            return None
        session_id = self._rng.randrange(1, 2**31)
        if session_id in self._sessions:
            return None
        session = self._sessions[session_id] = FetchSession(session_id, self._log, has_ids=has_ids)
        await session.change(wanted)
        for start in range(0, len(wanted), PARTITIONS_PER_TURN):
            end = start + PARTITIONS_PER_TURN
            session.news(wanted[start:end], fetched[start:end], is_committed=is_committed)
            if end < len(wanted):
                await asyncio.sleep(0)
        # More records may have arrived since they were checked.
        await session.change(wanted)
        return session

    def _has_room(self, partition_count: int) -> bool:
        now_s = _now_s()
        for session in list(self._sessions.values()):
            if now_s - session.used_s < IDLE_S:
                break
            self.close(session.session_id)
        total = self._partition_count + partition_count
        return len(self._sessions) < SESSIONS_MAX and total <= PARTITIONS_MAX

    @property
    def _partition_count(self) -> int:
        return sum(len(session.wanted) for session in self._sessions.values())

    @property
    def is_full(self) -> bool:
        """Whether the sessions exceed the partition limit."""
        return self._partition_count > PARTITIONS_MAX

    def resume(self, session_id: int, epoch: int, *, has_ids: bool) -> FetchSession | ErrorCode:
        """Return a request's session, or the error that makes the client start over."""
        session = self._sessions.get(session_id)
        if session is None:
            return ErrorCode.fetch_session_id_not_found
        if epoch != session.epoch:
            return ErrorCode.invalid_fetch_session_epoch
        if has_ids != session.has_ids:
            return ErrorCode.fetch_session_topic_id_error
        session.epoch = 1 if epoch == EPOCH_MAX else epoch + 1
        session.used_s = _now_s()
        self._sessions[session_id] = self._sessions.pop(session_id)
        return session

    def close(self, session_id: int) -> None:
        """End a session, if there is one with this id."""
        session = self._sessions.pop(session_id, None)
        if session is not None:
            session.close()


async def has_long_name(partitions: Iterable[SessionPartition]) -> bool:
    """Whether any topic name is too long to be valid. Storing such names would waste memory."""
    async for chunk in slices(partitions):
        if any(len(item.name.topic) > NAME_MAX for item in chunk):
            return True
    return False


def _now_s() -> float:
    return asyncio.get_running_loop().time()
