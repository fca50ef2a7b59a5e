"""Isolates clients that earlier tests left open.

Such a client would reconnect after a reset, rejoin its group and take the next test's records. The
broker's address does not change, so the client can be recognized only by its connections. These
therefore stay open across a reset, and a substitute broker serves them from then on.

A client that was disconnected during the reset is recognized by its old member id instead.
"""

import asyncio

from tidings.kafka.broker import Broker
from tidings.kafka.groups.live_groups import document_of
from tidings.kafka.server.request_handler import (
    InlineRequest,
    Peer,
    Pending,
    RequestHandler,
    answer,
)
from tidings.protocol.wire.codec import Buffers, decode

FORMER_MEMBERS_MAX = 10_000
"""The most member ids that are remembered across resets. The oldest are dropped first."""

_MEMBER_APIS = ("heartbeat", "join_group", "leave_group", "offset_commit", "sync_group")


class Quarantine:
    """Routes the requests of leftover clients to a substitute broker."""

    def __init__(self, request_handler: RequestHandler) -> None:
        """`request_handler` handles the requests of all other clients."""
        self._handler = request_handler
        self._current: Broker | None = None
        self._substitute: Broker | None = None
        # Member ids from before a reset, and the new connections that have used one.
        self._former_members: dict[str, None] = {}
        self._strays: list[Peer] = []
        # Requests in progress at the current broker: those with a task, and those without.
        self._scopes: set[asyncio.Timeout] = set()
        self._begun: set[InlineRequest] = set()

    @property
    def request_handler(self) -> RequestHandler:
        """The request handler for all connections."""
        return RequestHandler(self._answer, self._begin, self._allows_rounds)

    def _allows_rounds(self, broker: Broker, peer: Peer) -> bool:
        return (
            broker is self._current
            and not any(peer is stray for stray in self._strays)
            and self._handler.allows_rounds(broker, peer)
        )

    def attach(self, broker: Broker) -> None:
        """Set the broker that serves new connections."""
        self._current = broker

    def detach(self, substitute: Broker) -> None:
        """Hand all existing connections, and their requests in progress, to the substitute."""
        if self._current is not None:
            self._current.deadlines.give_up()
            for stored in self._current.log.state.groups.values():
                members = document_of(stored).members
                self._former_members |= dict.fromkeys(member.member_id for member in members)
        surplus = len(self._former_members) - FORMER_MEMBERS_MAX
        for member_id in list(self._former_members)[: max(surplus, 0)]:
            del self._former_members[member_id]
        self._strays.clear()
        self._current, self._substitute = None, substitute
        now = asyncio.get_running_loop().time()
        for scope in self._scopes:
            scope.reschedule(now)
        for begun in list(self._begun):
            begun.cancel()

    def _begin(self, broker: Broker, peer: Peer, pending: Pending) -> InlineRequest | None:
        if broker is not self._current or self._is_stray(peer, pending):
            return None
        begun = self._handler.begin(broker, peer, pending)
        if begun is not None:
            self._begun.add(begun)
            begun.results.add_done_callback(lambda _: self._begun.discard(begun))
        return begun

    async def _answer(
        self, broker: Broker, peer: Peer, pending: Pending, answer_bytes_max: int
    ) -> Buffers:
        if broker is self._current and not self._is_stray(peer, pending):
            scope = asyncio.timeout(None)
            self._scopes.add(scope)
            try:
                async with scope:
                    return await self._handler.answer(broker, peer, pending, answer_bytes_max)
            except TimeoutError:
                if not scope.expired():
                    raise
            finally:
                self._scopes.discard(scope)
        substitute = self._substitute
        assert substitute is not None, "detach sets the substitute"
        return await answer(substitute, peer, pending, answer_bytes_max)

    def _is_stray(self, peer: Peer, pending: Pending) -> bool:
        """Whether a request comes from a client of an earlier test, over a new connection."""
        if any(peer is stray for stray in self._strays):
            return True
        if not self._former_members or pending.api.module not in _MEMBER_APIS:
            return False
        request = decode(pending.api.module, pending.prefix.api_version, pending.frame).body
        claims = getattr(request, "members", (request,))
        if not any(getattr(claim, "member_id", "") in self._former_members for claim in claims):
            return False
        self._strays.append(peer)
        return True
