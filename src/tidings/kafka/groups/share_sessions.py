"""Share sessions: the partitions that members of share groups fetch from this broker (KIP-932).

With a session, a client need not name all partitions in each request. The epoch increases with each
request, so that lost requests are detected.
"""

from collections.abc import Collection
from typing import NamedTuple

from kio.schema.errors import ErrorCode

from tidings.core.membership.assignors import TopicIdPartition
from tidings.protocol.security.principal import Client

BEGINS, ENDS = 0, -1
"""Epochs that open and close a session."""

_EPOCH_MAX = 2**31 - 1


class SessionKey(NamedTuple):
    """The group and member of a session."""

    group_id: str
    member_id: str


class ShareSession:
    """One session."""

    def __init__(self, client: Client, client_id: str) -> None:
        """`client` is an object whose identity distinguishes the connection."""
        self.client = client
        self.client_id = client_id
        # The epoch that the next request must have.
        self.next_epoch = 1
        # In the order in which the next fetch reads them.
        self.partitions: dict[TopicIdPartition, None] = {}
        self.used_ms = 0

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


class ShareSessions:
    """All sessions of a broker."""

    def __init__(self, count_max: int) -> None:
        self._count_max = count_max
        self._sessions: dict[SessionKey, ShareSession] = {}

    def __contains__(self, key: SessionKey) -> bool:
        return key in self._sessions

    def get(self, key: SessionKey) -> ShareSession | None:
        """Return a member's session, if it is open."""
        return self._sessions.get(key)

    def is_of(self, key: SessionKey, client: Client) -> bool:
        """Whether a member has a session on this connection."""
        session = self._sessions.get(key)
        return session is not None and session.client is client

    def begin(
        self, key: SessionKey, client: Client, now_ms: int, client_id: str = ""
    ) -> ShareSession | ErrorCode:
        """Open a session, replacing the member's previous session if there is one."""
        self._sessions.pop(key, None)
        if len(self._sessions) >= self._count_max:
            return ErrorCode.share_session_limit_reached
        session = self._sessions[key] = ShareSession(client, client_id)
        session.used_ms = now_ms
        return session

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

    def end(self, key: SessionKey) -> None:
        """Close a session, if it is open."""
        self._sessions.pop(key, None)

    def of(self, client: Client) -> list[SessionKey]:
        """Return the sessions of a connection."""
        return [key for key, session in self._sessions.items() if session.client is client]

    def last_uses(self) -> list[tuple[SessionKey, int]]:
        """Return each session's key, with the time of its last request in ms."""
        return [(key, session.used_ms) for key, session in self._sessions.items()]
