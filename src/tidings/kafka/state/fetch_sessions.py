"""Fetch sessions: what a client fetches, so that it need only say what changes (KIP-227).

A consumer of a thousand partitions asks for all of them several times a second, though most have
nothing new. In a session it names only those whose offset has changed, and is told only of those
with news. The broker looks only where something has arrived since: an idle partition costs nothing.

Sessions are in memory. A client whose session is gone is told so, and lists everything once more.
"""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack
from random import Random
from typing import NamedTuple

from kio.schema.errors import ErrorCode

from tidings.core.state import State
from tidings.engine.log import Log
from tidings.kafka.partitions import NamedTopic, topic_of_id
from tidings.protocol.wire.fetch_response import FetchedPartition
from tidings.protocol.wire.pacing import slices
from tidings.types import Offset, TopicPartition

SESSIONS_MAX = 1000
"""The most sessions; the same as in Kafka."""

PARTITIONS_PER_TURN = 250
"""Partitions that are looked at in one turn of the event loop."""

PARTITIONS_MIN = 20
"""Clients with fewer partitions get no session: to list them costs less than to remember them."""

PARTITIONS_MAX = 100_000
"""The most partitions of all sessions together."""

NAME_MAX = 256
"""Clients that ask for longer names get no session: there are no such topics."""

IDLE_S = 120.0
"""A session that was not used for so long makes room for another."""

LOOK_AT_ALL_S = 30.0
"""How often the broker looks at all partitions, also where nothing has arrived.

Only so it notices a log start offset that has moved.
"""

OPENS_SESSION = 0
"""The epoch in a request for a new session."""

NO_EPOCH = -1
"""The epoch of clients that want no session, or end one."""

EPOCH_MAX = 2**31 - 1


class Wanted(NamedTuple):
    """One partition that a client fetches."""

    topic: NamedTopic
    name: TopicPartition
    """See `name_in_session`."""
    offset: Offset
    size_bytes_max: int
    leader_epoch: int


def name_in_session(topic: NamedTopic, partition: int) -> TopicPartition:
    """Return the name of a partition; of a topic with an unknown id, one that no topic has."""
    return TopicPartition(topic.name or f"/{topic.topic_id.hex()}", partition)


class Session:
    """The partitions of one client, and what it knows of them."""

    def __init__(self, session_id: int, log: Log, *, has_ids: bool) -> None:
        self.session_id = session_id
        self.has_ids = has_ids
        """Whether the client names topics by their ids."""
        self.epoch = 1
        """The epoch of the next request."""
        self.used_s = _now_s()
        """When a request came last."""
        self.wanted: dict[TopicPartition, Wanted] = {}
        # Where there may be something to tell.
        self._due: dict[TopicPartition, None] = {}
        # High watermark and log start offset that the client knows; None after an error.
        self._told: dict[TopicPartition, tuple[int, int] | None] = {}
        self._looked_s = _now_s()
        self._closing = ExitStack()
        self.watch = self._closing.enter_context(log.watch([]))

    def close(self) -> None:
        """Watch the partitions no more."""
        self._closing.close()

    async def change(
        self, wanted: Sequence[Wanted], forgotten: Iterable[TopicPartition] = ()
    ) -> None:
        """Leave out partitions, and add others or change where they are read."""
        self._change(wanted[:PARTITIONS_PER_TURN], forgotten)
        for start in range(PARTITIONS_PER_TURN, len(wanted), PARTITIONS_PER_TURN):
            await asyncio.sleep(0)
            self._change(wanted[start : start + PARTITIONS_PER_TURN])

    def _change(self, wanted: Iterable[Wanted], forgotten: Iterable[TopicPartition] = ()) -> None:
        for name in forgotten:
            if self.wanted.pop(name, None) is not None:
                self._due.pop(name, None)
                self._told.pop(name, None)
                self.watch.discard(name)
        for item in wanted:
            if item.name not in self.wanted:
                self.watch.add(item.name)
            self.wanted[item.name] = item
            self._due[item.name] = None

    def due(self, state: State) -> list[Wanted]:
        """Return the partitions to look at now."""
        now_s = _now_s()
        self._due.update(self.watch.take())
        if now_s - self._looked_s >= LOOK_AT_ALL_S:
            self._looked_s = now_s
            self._due.update(dict.fromkeys(self.wanted))
        for item in [self.wanted[name] for name in self._due if name in self.wanted]:
            if not item.topic.name and item.topic.topic_id in state.topic_ids:
                topic = topic_of_id(state, item.topic.topic_id)
                name = TopicPartition(topic.name, item.name.partition)
                self._change([item._replace(topic=topic, name=name)], [item.name])
        return self.woken(self._due)

    async def wait(self) -> Mapping[TopicPartition, None]:
        """Wait for records; return their partitions, which stay due until `news` finds the end."""
        names = await self.watch.wait()
        self._due.update({name: None for name in names if name in self.wanted})
        return names

    def woken(self, names: Iterable[TopicPartition]) -> list[Wanted]:
        """Return those of these partitions that are in the session, by topic."""
        return [self.wanted[name] for name in sorted(names) if name in self.wanted]

    def news(
        self, items: Sequence[Wanted], fetched: Sequence[FetchedPartition], *, is_committed: bool
    ) -> list[tuple[Wanted, FetchedPartition]]:
        """Return what the client does not know yet, and remember that it is told."""
        found = []
        for item, partition in zip(items, fetched, strict=True):
            is_well = partition.error_code == ErrorCode.none
            position = partition.high_watermark, partition.log_start_offset
            if not is_well or partition.batches or self._told.get(item.name) != position:
                found.append((item, partition))
            self._told[item.name] = position if is_well else None
            end = partition.end_offset(is_committed=is_committed)
            if is_well and not partition.batches and item.offset >= end:
                self._due.pop(item.name, None)
        return found


class FetchSessions:
    """The sessions of a broker."""

    def __init__(self, log: Log, rng: Random) -> None:
        """`rng` makes the ids, which nobody may guess."""
        self._log = log
        self._rng = rng
        # The one that was used longest ago comes first.
        self._sessions: dict[int, Session] = {}

    async def open(
        self,
        wanted: Sequence[Wanted],
        fetched: Sequence[FetchedPartition],
        *,
        is_committed: bool,
        has_ids: bool,
    ) -> Session | None:
        """Begin a session with these partitions, of which the client is told what was fetched.

        None if it is not worth it, or there is no room.
        """
        if len(wanted) < PARTITIONS_MIN or await has_long_name(wanted):
            return None
        if not self._has_room(len(wanted)):
            return None
        session_id = self._rng.randrange(1, 2**31)
        if session_id in self._sessions:
            return None
        session = self._sessions[session_id] = Session(session_id, self._log, has_ids=has_ids)
        await session.change(wanted)
        for start in range(0, len(wanted), PARTITIONS_PER_TURN):
            end = start + PARTITIONS_PER_TURN
            session.news(wanted[start:end], fetched[start:end], is_committed=is_committed)
            if end < len(wanted):
                await asyncio.sleep(0)
        # More may have arrived since they were looked at.
        await session.change(wanted)
        return session

    def _has_room(self, partition_count: int) -> bool:
        now_s = _now_s()
        for session in list(self._sessions.values()):
            if now_s - session.used_s < IDLE_S:
                break
            self.close(session.session_id)
        known = self._partition_count + partition_count
        return len(self._sessions) < SESSIONS_MAX and known <= PARTITIONS_MAX

    @property
    def _partition_count(self) -> int:
        return sum(len(session.wanted) for session in self._sessions.values())

    @property
    def is_full(self) -> bool:
        """Whether the sessions have more partitions than they may."""
        return self._partition_count > PARTITIONS_MAX

    def resume(self, session_id: int, epoch: int, *, has_ids: bool) -> Session | ErrorCode:
        """Return the session of a request, or why the client has to begin again."""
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


async def has_long_name(wanted: Iterable[Wanted]) -> bool:
    """Whether a client asks for a topic that cannot be, and whose name would take much room."""
    async for some in slices(wanted):
        if any(len(item.name.topic) > NAME_MAX for item in some):
            return True
    return False


def _now_s() -> float:
    return asyncio.get_running_loop().time()
