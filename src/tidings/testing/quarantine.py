"""Keeps the clients of earlier tests away from the broker of the next one.

A client that a test forgot to close would connect again after a reset, join its group again and
take the next test's records. The new broker has the same address, so only its connections tell such
a client apart. They stay open over a reset, and from then on a separate broker answers on them.

A client without a connection at the time, because a fault had cut it, is recognized by its member
id from the earlier broker.
"""

import asyncio

from tidings.kafka.broker import Broker
from tidings.kafka.groups.live_groups import document_of
from tidings.kafka.server.request_handler import Begun, Peer, Pending, RequestHandler, answer
from tidings.protocol.wire.codec import Buffers, decode, field

FORMER_MEMBERS_MAX = 10_000
"""How many member ids, the newest ones, are remembered after a reset."""

_OF_MEMBERS = ("heartbeat", "join_group", "leave_group", "offset_commit", "sync_group")


class Quarantine:
    """Answers requests to brokers of earlier tests."""

    def __init__(self, request_handler: RequestHandler) -> None:
        """Leave the requests for the present broker to `request_handler`."""
        self._handler = request_handler
        # The broker of the present test, and the one for clients of earlier tests.
        self._present: Broker | None = None
        self._substitute: Broker | None = None
        # Member ids that earlier brokers gave, and connections on which one of them came.
        self._former_members: dict[str, None] = {}
        self._strays: list[Peer] = []
        # Requests to the present broker that are not answered: with a task, and without.
        self._scopes: set[asyncio.Timeout] = set()
        self._begun: set[Begun] = set()

    @property
    def request_handler(self) -> RequestHandler:
        """The request handler for all connections."""
        return RequestHandler(self._answer, self._begin, self._allows_rounds)

    def _allows_rounds(self, broker: Broker, peer: Peer) -> bool:
        return (
            broker is self._present
            and not any(peer is stray for stray in self._strays)
            and self._handler.allows_rounds(broker, peer)
        )

    def begin_life(self, broker: Broker) -> None:
        """Let a broker answer the connections that are made to it."""
        self._present = broker

    def end_life(self, substitute: Broker) -> None:
        """Let another broker answer from now on, including requests in progress."""
        if self._present is not None:
            self._present.deadlines.give_up()
            for stored in self._present.log.state.groups.values():
                members = document_of(stored).members
                self._former_members |= dict.fromkeys(member.member_id for member in members)
        surplus = len(self._former_members) - FORMER_MEMBERS_MAX
        for member_id in list(self._former_members)[: max(surplus, 0)]:
            del self._former_members[member_id]
        self._strays.clear()
        self._present, self._substitute = None, substitute
        now = asyncio.get_running_loop().time()
        for scope in self._scopes:
            scope.reschedule(now)
        for begun in list(self._begun):
            begun.cancel()

    def _begin(self, broker: Broker, peer: Peer, pending: Pending) -> Begun | None:
        if broker is not self._present or self._is_stray(peer, pending):
            return None
        begun = self._handler.begin(broker, peer, pending)
        if begun is not None:
            self._begun.add(begun)
            begun.results.add_done_callback(lambda _: self._begun.discard(begun))
        return begun

    async def _answer(
        self, broker: Broker, peer: Peer, pending: Pending, answer_bytes_max: int
    ) -> Buffers:
        if broker is self._present and not self._is_stray(peer, pending):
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
        assert substitute is not None, "a broker ends only when there is a substitute"
        return await answer(substitute, peer, pending, answer_bytes_max)

    def _is_stray(self, peer: Peer, pending: Pending) -> bool:
        """Whether a request comes from a client of an earlier test, over a new connection."""
        if any(peer is stray for stray in self._strays):
            return True
        if not self._former_members or pending.api.module not in _OF_MEMBERS:
            return False
        request = decode(pending.api.module, pending.prefix.api_version, pending.frame).body
        claims = field(request, "members", (request,))
        if not any(field(claim, "member_id", "") in self._former_members for claim in claims):
            return False
        self._strays.append(peer)
        return True
