"""Share sessions: the partitions that members of share groups fetch from this broker (KIP-932).

With a session, a client need not name all partitions in each request. The epoch increases with each
request, so that lost requests are detected. A member's locks end with its session.
"""

import asyncio
from collections.abc import Collection, Iterator
from typing import NamedTuple

from kio.schema.errors import ErrorCode

from tidings.core.membership.assignors import TopicIdPartition
from tidings.kafka.groups.live_share_partition import LiveSharePartition
from tidings.protocol.security.principal import Client

BEGINS, ENDS = 0, -1
"""Epochs that open and close a session."""

MEMBER_ID_LENGTH_MAX = 36
"""As in Kafka, the length of a UUID."""

_EPOCH_MAX = 2**31 - 1


class SessionKey(NamedTuple):
    """The group and member of a session."""

    group_id: str
    member_id: str


class ShareSession:
    """One session."""

    def __init__(self, key: SessionKey, client: Client, client_id: str, now_ms: int) -> None:
        """`client` is an object whose identity distinguishes the connection."""
        self.key = key
        self.client = client
        self.client_id = client_id
        # The epoch that the next request must have.
        self.next_epoch = 1
        # In the order in which the next fetch reads them.
        self.partitions: dict[TopicIdPartition, None] = {}
        self.used_ms = now_ms
        self.is_open = True
        """False once the session has ended, or its client has disconnected."""
        self.wakeup: asyncio.Event | None = None
        """What the current fetch waits on."""
        self.was_member = False
        """Whether the group has been seen with this member."""
        self.is_missed = False
        """Whether the group lacked this member at the last look."""
        self._holding: dict[LiveSharePartition, None] = {}

    def requeue(self, served: Collection[TopicIdPartition]) -> None:
        """Let the next fetch begin after the partitions that were served, so that none starves."""
        names = [*self.partitions]
        if last := next((name for name in reversed([*served]) if name in self.partitions), None):
            place = names.index(last)
            # The last one goes before the others, or it could get the remainder in every round.
            for name in last, *names[:place]:
                self.partitions[name] = self.partitions.pop(name)

    def advance(self) -> None:
        """Increment the expected epoch."""
        self.next_epoch = 1 if self.next_epoch == _EPOCH_MAX else self.next_epoch + 1

    def restart(self, now_ms: int) -> None:
        """Begin again without partitions. The locks stay."""
        self.next_epoch, self.partitions, self.used_ms = 1, {}, now_ms

    def close(self) -> None:
        """Deliver nothing more, and end the wait of a fetch."""
        self.is_open = False
        if self.wakeup is not None:
            self.wakeup.set()

    def note_acquired(self, live: LiveSharePartition) -> None:
        """Record that the member holds records of a partition."""
        self._holding[live] = None

    def holding(self) -> list[LiveSharePartition]:
        """Return the partitions in which the member has locks."""
        member_id = self.key.member_id
        self._holding = {
            live: None
            for live in self._holding
            if not live.is_given_up and live.partition.locks_of(member_id)
        }
        return list(self._holding)

    def held_count(self) -> int:
        """Return the number of records that the member holds in the partitions that it fetches."""
        count = 0
        for live in self.holding():
            if live.key[1:] in self.partitions and not live.is_outdated:
                locks = live.partition.locks_of(self.key.member_id)
                count += sum(run.last - run.first + 1 for run in locks)
        return count


class ShareSessions:
    """All sessions of a broker."""

    def __init__(self, count_max: int) -> None:
        self._count_max = count_max
        self._sessions: dict[SessionKey, ShareSession] = {}
        # By the identity of their client.
        self._of_client: dict[int, dict[SessionKey, ShareSession]] = {}
        self._has_any = asyncio.Event()

    def __iter__(self) -> Iterator[ShareSession]:
        """Iterate over a snapshot of the sessions."""
        return iter(list(self._sessions.values()))

    async def until_any(self) -> None:
        """Wait until there is a session. That may be now."""
        if not self._sessions:
            self._has_any.clear()
            await self._has_any.wait()

    def get(self, key: SessionKey) -> ShareSession | None:
        """Return a member's session, if it has one."""
        return self._sessions.get(key)

    def of(self, client: Client) -> list[ShareSession]:
        """Return the sessions of a connection."""
        return list(self._of_client.get(id(client), {}).values())

    def add(self, session: ShareSession) -> bool:
        """Add the session of a member that has none. Return False if there are too many."""
        if len(self._sessions) >= self._count_max:
            return False
        self._sessions[session.key] = session
        self._of_client.setdefault(id(session.client), {})[session.key] = session
        self._has_any.set()
        return True

    def find(self, key: SessionKey, epoch: int, now_ms: int) -> ShareSession | ErrorCode:
        """Return a request's session, or an error code.

        The request's epoch must match the session's, unless the request closes the session.
        """
        session = self._sessions.get(key)
        if session is None:
            return ErrorCode.share_session_not_found
        if epoch not in (ENDS, session.next_epoch):
            return ErrorCode.invalid_share_session_epoch
        session.used_ms = now_ms
        session.advance()
        return session

    def remove(self, session: ShareSession) -> bool:
        """Close a session, and return whether it was still there."""
        if self._sessions.get(session.key) is not session:
            return False
        session.close()
        of_client = self._of_client[id(session.client)]
        del self._sessions[session.key], of_client[session.key]
        if not of_client:
            del self._of_client[id(session.client)]
        return True
