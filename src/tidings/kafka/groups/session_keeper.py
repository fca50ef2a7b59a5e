"""Opens and ends share sessions, and so decides how long a member keeps its locks.

    H8  a lock lasts its full duration while its holder is a connected member. It ends early if the
        holder closes its session, disconnects, leaves its group, misses its heartbeats, or has
        dropped its acknowledgement.

A member that works on a job sends only heartbeats, and perhaps to another broker. So the leader of
a partition reads the members from the group's document, which the coordinator saves before it
admits a member, and after it has removed one. A client may also fetch without being a member. Its
session ends once it has been idle for the session timeout.
"""

import asyncio
from collections.abc import Container

from kio.schema.errors import ErrorCode

from tidings.core.membership.assignors import TopicIdPartition
from tidings.engine.log import Log
from tidings.kafka.configs.group_configs import GroupConfigs
from tidings.kafka.groups.live_group import loop_now_ms
from tidings.kafka.groups.live_share_partition import LiveSharePartition
from tidings.kafka.groups.share_clients import stored_members
from tidings.kafka.groups.share_sessions import SessionKey, ShareSession, ShareSessions
from tidings.pacing import slices
from tidings.protocol.security.principal import Client
from tidings.topics.workers import Workers

CHECK_INTERVAL_S = 1.0
"""How often the sessions are compared with their groups.

A member must be missing twice, because its last acknowledgements may arrive just after it has left.
"""


class SessionKeeper:
    """Keeps each session for as long as its member is there."""

    def __init__(self, log: Log, configs: GroupConfigs, workers: Workers) -> None:
        self._log = log
        self._configs = configs
        self._workers = workers
        self.sessions = ShareSessions(configs.share_sessions_max)
        # The version of the document, and the member ids, of each group that has a session.
        self._members: dict[str, tuple[int, frozenset[str]]] = {}
        self._is_stopping = False

    async def begin(
        self, key: SessionKey, client: Client, client_id: str = ""
    ) -> ShareSession | ErrorCode:
        """Open a session. If the member has one on the same connection, it keeps its locks."""
        is_member = key.member_id in await self._members_of(key.group_id)
        session = self.sessions.get(key)
        if session is not None and session.client is client:
            session.restart(loop_now_ms())
        else:
            if session is not None:
                self.end(session, is_lost=True)
            if not self.sessions.add(
                session := ShareSession(key, client, client_id, loop_now_ms())
            ):
                if not any(other.key.group_id == key.group_id for other in self.sessions):
                    self._members.pop(key.group_id, None)
                return ErrorCode.share_session_limit_reached
        session.was_member |= is_member
        if self._is_stopping:
            session.close()
        return session

    def stop_deliveries(self) -> None:
        """Deliver nothing more. Call this before the broker closes its connections.

        Otherwise the records of each closed connection would go to a member that is still
        connected, and use up their attempts.
        """
        self._is_stopping = True
        for session in self.sessions:
            session.close()

    def end(self, session: ShareSession, *, is_lost: bool) -> None:
        """Close a session, and unlock its records. `is_lost` means that the member did not ask."""
        if self.sessions.remove(session):
            self._release(session, session.holding(), is_lost=is_lost)

    def note_dropped(self, session: ShareSession, names: Container[TopicIdPartition]) -> None:
        """Unlock a member's records in partitions whose acknowledgements its client has dropped.

        Clients do so if they are told of another leader, or begin a session again.
        """
        dropped = [live for live in session.holding() if live.key[1:] in names]
        self._release(session, dropped, is_lost=True)

    def _release(
        self, session: ShareSession, partitions: list[LiveSharePartition], *, is_lost: bool
    ) -> None:
        group_id, member_id = session.key
        for live in partitions:
            rules = self._configs.of(group_id).sharing
            live.partition.release(member_id, loop_now_ms(), rules, is_lost=is_lost)
            live.note_change()

    def note_disconnect(self, client: Client) -> None:
        """Deliver nothing more to a connection. Its last requests may still acknowledge records."""
        for session in self.sessions.of(client):
            session.close()

    def note_departure(self, client: Client) -> None:
        """End the sessions of a connection whose last request is done."""
        for session in self.sessions.of(client):
            self.end(session, is_lost=True)

    def holds_records(self, client: Client) -> bool:
        """Whether a member has locks that would end with this connection."""
        return any(session.holding() for session in self.sessions.of(client))

    async def run(self) -> None:
        """End the sessions of members that have gone, until cancelled."""
        while True:
            await self.sessions.until_any()
            await asyncio.sleep(CHECK_INTERVAL_S)
            groups = {session.key.group_id: None for session in self.sessions}
            self._members = {name: kept for name, kept in self._members.items() if name in groups}
            async for sessions in slices(self.sessions):
                for session in sessions:
                    self._check(session, await self._members_of(session.key.group_id))

    def _check(self, session: ShareSession, members: frozenset[str]) -> None:
        group_id, member_id = session.key
        if member_id in members:
            session.was_member, session.is_missed = True, False
        elif session.is_missed:
            self.end(session, is_lost=True)
        elif session.was_member:
            session.is_missed = True
        elif session.wakeup is None and (
            loop_now_ms() - session.used_ms > self._configs.of(group_id).share_session_timeout_ms
        ):
            self.end(session, is_lost=True)

    async def _members_of(self, group_id: str) -> frozenset[str]:
        group = self._log.state.groups.get(group_id)
        if group is None:
            return frozenset()
        version, members = self._members.get(group_id, (0, frozenset()))
        if version != group.version:
            version, stored = group.version, await stored_members(group.document, self._workers)
            members = frozenset(member.member_id for member in stored)
            self._members[group_id] = version, members
        return members
