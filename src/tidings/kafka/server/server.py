"""Accepts clients, and keeps their connections until the broker stops."""

import asyncio
import contextlib
import logging
from collections import Counter
from collections.abc import Iterable
from functools import partial
from typing import TYPE_CHECKING

from tidings.engine.calls.base import submitter_of
from tidings.kafka.broker import Broker, Turn
from tidings.kafka.server.connection import Connection
from tidings.kafka.server.connections import Connections
from tidings.kafka.server.listeners import BACKLOG, Listening
from tidings.kafka.server.request_handler import REQUEST_HANDLER, RequestHandler
from tidings.kafka.settings import ListenerSettings
from tidings.protocol.security.principal import ANONYMOUS
from tidings.protocol.security.protocols import SecurityProtocol
from tidings.system.loopback import sockets_of

if TYPE_CHECKING:
    from tidings.kafka.security.login import Login
    from tidings.kafka.server.entrance import Entrance
    from tidings.kafka.server.guest import Guest

logger = logging.getLogger(__name__)

ARRIVAL_TURNS = 20
"""The number of loop iterations without a new client after which a stopping broker stops accepting.

The kernel may hold connections and requests that arrived before the stop signal. The loop accepts
one client per iteration, and reads from it in a later one.
"""

LINGERING_PATIENCE_S = 5.0
"""How long a stopping broker waits for the upload of lingering records."""


class Server:
    """The listeners and their connections."""

    def __init__(
        self,
        broker: Broker,
        tasks: asyncio.TaskGroup,
        request_handler: RequestHandler = REQUEST_HANDLER,
    ) -> None:
        """Run requests in the task group `tasks`. A failing request does not cancel the group."""
        self._broker = broker
        self._request_handler = request_handler
        self._tasks = tasks
        self.connections = Connections(broker.settings)
        broker.large_answers.memory = self.connections
        self._listeners: list[asyncio.Server] = []
        self._sweep: asyncio.Task[None] | None = None
        self._readiness: asyncio.Task[None] | None = None
        # Accepts clients on listeners with TLS or SASL.
        self._entrance: Entrance | None = None

    async def start(self, listening: Iterable[Listening]) -> None:
        """Start serving. Most requests wait until the log has recovered.

        Raises:
            InvalidRequest: A TLS listener has no usable certificate.
        """
        if not self._broker.log.has_recovered:
            self.connections.is_ready = False
            self._readiness = self._tasks.create_task(self._begin_when_recovered())
        for listener in listening:
            if listener.settings.protocol is not SecurityProtocol.PLAINTEXT:
                self._open_entrance(listener)
                continue
            connection = partial(self._connection, listener.settings)
            for bound in sockets_of(listener.socket):
                server = await asyncio.get_running_loop().create_server(
                    connection, sock=bound, backlog=BACKLOG
                )
                self._listeners.append(server)
        self._sweep = self._tasks.create_task(self.connections.sweep(), name="sweep")

    async def _begin_when_recovered(self) -> None:
        await self._broker.log.wait_until_recovered()
        self.connections.begin()

    async def _accept_pending(self, timeout_s: float) -> None:
        loop = asyncio.get_running_loop()
        end_s = loop.time() + timeout_s
        quiet_turns, seen = 0, self.connections.arrivals
        while quiet_turns < ARRIVAL_TURNS and loop.time() <= end_s:
            await asyncio.sleep(0)
            quiet_turns = quiet_turns + 1 if self.connections.arrivals == seen else 0
            seen = self.connections.arrivals

    def _open_entrance(self, listening: Listening) -> None:
        # Imported lazily, so that a broker without security starts faster.
        from tidings.kafka.server.entrance import Entrance  # noqa: PLC0415

        if self._entrance is None:
            self._entrance = Entrance(
                self._broker,
                self._tasks,
                self._request_handler,
                self._admit,
                connections=self.connections,
            )
            self.connections.guests = self._entrance
        self._entrance.open(listening)

    def _admit(
        self,
        guest: Guest,
        listener: ListenerSettings,
        principal: str,
        login: Login | None,
        turn: Turn,
    ) -> None:
        """Hand a guest over to a `Connection`. `login` is given only if the session expires."""
        if login is None:
            guest.hand_over(self._connection(listener, principal, turn=turn))
            return
        from tidings.kafka.server.authentication import Renewals  # noqa: PLC0415 -- see above

        renewals = Renewals(login, self._request_handler)
        connection = self._connection(listener, principal, renewals.request_handler, turn=turn)
        renewals.stop = connection.stop
        guest.hand_over(connection)

    def _connection(
        self,
        listener: ListenerSettings,
        principal: str = ANONYMOUS,
        request_handler: RequestHandler | None = None,
        *,
        turn: Turn | None = None,
    ) -> Connection:
        return Connection(
            self._broker,
            self._tasks,
            self.connections,
            request_handler or self._request_handler,
            listener,
            principal=principal,
            turn=turn,
        )

    def renew_certificate(self) -> None:
        """Reload changed certificates now, without waiting for the next periodic check."""
        if self._entrance is not None:
            self._entrance.renew_certificate()

    def stop_accepting(self) -> None:
        """Stop accepting clients, leaving new ones in the kernel's accept queue.

        Call this one loop iteration before `stop_listening`: asyncio leaks a newly accepted
        connection if the server closes in the same iteration.
        """
        loop = asyncio.get_running_loop()
        for listener in self._listeners:
            for listening in listener.sockets:
                with contextlib.suppress(NotImplementedError):  # of Windows' own loop
                    loop.remove_reader(listening.fileno())

    def stop_listening(self) -> None:
        """Close the listeners, but keep existing connections."""
        for listener in self._listeners:
            listener.close()
        if self._entrance is not None:
            self._entrance.close()

    def abort(self) -> None:
        """Close the listeners and all connections at once, and cancel their requests."""
        self.stop_listening()
        if self._entrance is not None:
            self._entrance.clear()
        self.connections.cancel_all()

    async def store_lingering(self) -> None:
        """If topics linger, stop taking requests and store their records.

        Call this before leaving the cluster, after which clients send newer records elsewhere.
        """
        submitter = submitter_of(self._broker.log)
        if not submitter.may_linger:
            return
        await self._accept_pending(self._broker.settings.shutdown_patience_s)
        self.stop_listening()
        self._broker.sharing.keeper.stop_deliveries()
        self.connections.stop_reading()
        try:
            async with asyncio.timeout(LINGERING_PATIENCE_S):
                await submitter.stop_lingering()
        except TimeoutError:
            logger.warning(
                "lingering records were not stored within %g s; those with acks=0 may be lost",
                LINGERING_PATIENCE_S,
            )

    async def stop(self, slack_s: float = 0.0) -> None:
        """Stop accepting clients and requests, and wait until in-flight requests have ended.

        They get `slack_s` more time, unless the operator has chosen the timeout.
        """
        timeout_s = self._broker.settings.shutdown_patience_s
        await self._accept_pending(timeout_s)
        if "shutdown_patience_s" not in self._broker.settings.explicit_fields:
            timeout_s += round(slack_s, 1)
        self.stop_listening()
        if self._readiness is not None:
            self._readiness.cancel()
        if self._sweep is not None:
            self._sweep.cancel()
        if self._entrance is not None:
            self._entrance.clear()
        in_flight = Counter(self.connections.active_requests())
        logger.info(
            "stopping: %d connections; waiting up to %g s for in-flight requests: %s",
            self.connections.count,
            timeout_s,
            _listed(in_flight),
            extra={"fields": {"connections": self.connections.count, "at_work": in_flight}},
        )
        self._broker.sharing.keeper.stop_deliveries()
        cancelled = Counter(await self.connections.drain(timeout_s))
        logger.info(
            "all connections are closed; cancelled requests: %s",
            _listed(cancelled),
            extra={"fields": {"cut_off": cancelled}},
        )


def _listed(requests: Counter[str]) -> str:
    return ", ".join(f"{count} {api}" for api, count in sorted(requests.items())) or "none"
