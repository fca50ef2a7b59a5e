"""Runs an ASGI application on uvicorn, with per-client resource limits.

uvicorn's public interface is a server that owns the process's signals and logging. It has no
deadline for a client that does not send or read, and no way to close an idle connection for a new
one. So `_Connection` extends uvicorn's protocol class, which is private: only this module imports
uvicorn, and pyproject.toml bounds its version.
"""

import asyncio
import logging
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from email.utils import formatdate
from functools import partial
from typing import Any

import uvicorn
from starlette.exceptions import HTTPException
from starlette.types import ASGIApp, Message, Receive, Scope, Send
from uvicorn.protocols.http.h11_impl import H11Protocol, RequestResponseCycle
from uvicorn.server import ServerState

from tidings.system.loopback import ServerSocket, sockets_of
from tidings.system.open_files import is_reserved
from tidings.web.limits import CONNECTIONS_MAX
from tidings.web.request_head import HEAD_BYTES_MAX, CheckedHead

BODIES_BYTES_MAX = 128 * 1024 * 1024
"""The maximum combined body size of all requests in progress."""

TIMEOUT_S = 10.0
"""The timeout for a client to send its request headers or to read a response."""

BODY_TIMEOUT_S = 60.0
"""The timeout for a client to send its request body."""

ACCEPT_PAUSE_S = 1.0
"""The delay after a failure to accept a connection."""

IDLE_TIMEOUT_S = 60
"""The keep-alive timeout for idle connections."""

_logger = logging.getLogger(__name__)
# uvicorn's only warnings are about invalid HTTP, and those clients already get an error response.
_logger.setLevel(logging.ERROR)


MakeConnection = Callable[[], asyncio.Protocol]
"""Creates the protocol for a new connection."""


class HttpServer:
    """Serves one application."""

    def __init__(self, application: ASGIApp, body_bytes_max: int) -> None:
        # With no log_config, uvicorn leaves logging alone; the embedding program may configure it.
        self._config = uvicorn.Config(
            _Bounded(CheckedHead(application), body_bytes_max),
            log_config=None,
            interface="asgi3",
            lifespan="auto",
            ws="none",
            proxy_headers=False,
            timeout_keep_alive=IDLE_TIMEOUT_S,
            h11_max_incomplete_event_size=HEAD_BYTES_MAX,
        )
        self._config.load()
        self._state = ServerState()
        # Connections that are waiting for their client, longest wait first.
        self._waiting: dict[_Connection, None] = {}
        self._handshakes: dict[asyncio.Task[None], None] = {}

    async def run(self, listening: ServerSocket, tls: ssl.SSLContext | None = None) -> None:
        """Serve until cancelled; then close all connections, and cancel their requests.

        The application's lifespan starts before serving and shuts down after this cleanup.
        """
        loop = asyncio.get_running_loop()
        lifespan = self._config.lifespan_class(self._config)
        lifespan.logger = _logger
        await lifespan.startup()

        def connection() -> _Connection:
            return _Connection(self._config, self._state, lifespan.state, loop, self._waiting)

        try:
            async with asyncio.TaskGroup() as acceptors:
                for bound in sockets_of(listening):
                    acceptors.create_task(
                        self._run_open(bound, connection)
                        if tls is None
                        else self._run_encrypted(bound, connection, tls)
                    )
        finally:
            await self._end()
            await lifespan.shutdown()

    @staticmethod
    async def _run_open(listening: socket.socket, connection: MakeConnection) -> None:
        loop = asyncio.get_running_loop()
        server = await loop.create_server(connection, sock=listening)
        try:
            await server.serve_forever()
        finally:
            server.close()

    async def _run_encrypted(
        self, listening: socket.socket, connection: MakeConnection, tls: ssl.SSLContext
    ) -> None:
        """Serve over TLS. If too many handshakes are in progress, the oldest one is aborted."""
        loop = asyncio.get_running_loop()
        listening.settimeout(0)
        arriving = self._handshakes

        async def shake_hands(client: socket.socket) -> None:
            with suppress(OSError):
                await loop.connect_accepted_socket(
                    connection, client, ssl=tls, ssl_handshake_timeout=TIMEOUT_S
                )

        def forget(client: socket.socket, arrival: asyncio.Task[None]) -> None:
            arriving.pop(arrival, None)
            if arrival.cancelled():
                # The task may not have started.
                client.close()

        async with asyncio.TaskGroup() as tasks:
            while True:
                try:
                    client, _ = await loop.sock_accept(listening)
                except OSError:
                    await asyncio.sleep(ACCEPT_PAUSE_S)
                    continue
                lacks_files = bool(arriving) and is_reserved(client.fileno(), is_http=True)
                if lacks_files or len(arriving) >= CONNECTIONS_MAX:
                    oldest = next(iter(arriving))
                    # Remove it now: cancellation takes several loop iterations, and more clients
                    # may arrive.
                    del arriving[oldest]
                    oldest.cancel()
                arrival = tasks.create_task(shake_hands(client))
                arriving[arrival] = None
                arrival.add_done_callback(partial(forget, client))

    async def _end(self) -> None:
        for connection in list(self._state.connections):
            assert isinstance(connection, _Connection), "this server created the connection"
            connection.abort()
        for task in list(self._state.tasks):
            task.cancel()
            with suppress(asyncio.CancelledError):  # raised if the task had not even begun
                await task


class _Connection(H11Protocol):
    """An HTTP connection with timeouts.

    It is closed if the client is too slow, or if it is idle when the connection limit is reached.
    """

    def __init__(
        self,
        config: uvicorn.Config,
        state: ServerState,
        lifespan_state: dict[str, Any],
        loop: asyncio.AbstractEventLoop,
        waiting: dict[_Connection, None],
    ) -> None:
        super().__init__(config, state, lifespan_state, loop)
        self._waiting = waiting
        self._patience_s: float | None = None
        self._timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override] # as uvicorn's
        super().connection_made(transport)
        self.logger = _logger
        self.access_log = False
        handle = transport.get_extra_info("socket")
        lacks_files = handle is not None and is_reserved(handle.fileno(), is_http=True)
        if lacks_files or len(self.connections) > CONNECTIONS_MAX:
            in_the_way = next(iter(self._waiting), self)
            in_the_way.abort()
            if in_the_way is self:
                return
        self._watch()

    def connection_lost(self, exc: Exception | None) -> None:
        self._waiting.pop(self, None)
        if self._timer is not None:
            self._timer.cancel()
        super().connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        super().data_received(data)
        cycle = self._newest_cycle()
        is_discarding = cycle is not None and cycle.response_complete
        if is_discarding and len(data) > HEAD_BYTES_MAX and not self.transport.is_closing():
            # The rest of a refused body is discarded without flow control, and libuv would read
            # megabytes of it in one iteration.
            self.flow.pause_reading()
            self.loop.call_soon(self._resume_discarding)
        self._watch()

    def _resume_discarding(self) -> None:
        if not self.transport.is_closing():
            self.flow.resume_reading()

    def on_response_complete(self) -> None:
        super().on_response_complete()
        self._watch()

    def pause_writing(self) -> None:
        super().pause_writing()
        self._watch()

    def resume_writing(self) -> None:
        super().resume_writing()
        self._watch()

    def abort(self) -> None:
        """Close the connection immediately, without sending any more data."""
        # Remove it now: the transport reports the close in a later loop iteration.
        self._waiting.pop(self, None)
        self.connections.discard(self)
        if cycle := self._newest_cycle():
            cycle.disconnected = True
        self.transport.abort()

    def _newest_cycle(self) -> RequestResponseCycle | None:
        return self.cycle  # uvicorn's annotation omits None

    def _watch(self) -> None:
        """Start the timeout for the connection's current phase, unless it is already running."""
        timeout_s: float | None = None
        cycle = self._newest_cycle()
        if cycle is None:
            timeout_s = TIMEOUT_S
        elif cycle.response_complete:
            # The client may not have read the response yet, even if the connection is closing.
            timeout_s = IDLE_TIMEOUT_S + TIMEOUT_S
        elif self.flow.write_paused:
            timeout_s = TIMEOUT_S
        self._waiting.pop(self, None)
        waits = timeout_s is not None or (cycle is not None and cycle.more_body)
        if waits and not self.transport.is_closing():
            # Move the connection to the end, because its client was just active.
            self._waiting[self] = None
        if timeout_s == self._patience_s:
            return
        self._patience_s = timeout_s
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None if timeout_s is None else self.loop.call_later(timeout_s, self.abort)


class _Bounded:
    """Middleware that limits the size and duration of request bodies.

    It also adds the Date header, which HTTP requires.
    """

    def __init__(self, application: ASGIApp, body_bytes_max: int) -> None:
        self._application = application
        self._body_bytes_max = body_bytes_max
        # Bytes of the bodies of all requests in progress.
        self._held_bytes = 0

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._application(scope, receive, send)
            return
        until_s = asyncio.get_running_loop().time() + BODY_TIMEOUT_S
        left = self._body_bytes_max
        is_whole = False

        async def receive_body() -> Message:
            nonlocal left, is_whole
            if is_whole:
                return await receive()
            try:
                async with asyncio.timeout_at(until_s):
                    message = await receive()
            except TimeoutError:
                text = f"The request body did not arrive within {BODY_TIMEOUT_S:g} s."
                raise HTTPException(408, text) from None
            size = len(message.get("body", b""))
            left -= size
            self._held_bytes += size
            if self._held_bytes > BODIES_BYTES_MAX:
                raise HTTPException(503, "Too many concurrent large requests. Try again.")
            if left < 0:
                text = f"The request body is larger than {self._body_bytes_max} bytes."
                raise HTTPException(413, text)
            is_whole = not message.get("more_body", False)
            return message

        async def send_dated(message: Message) -> None:
            if message["type"] == "http.response.start":
                date = (b"date", formatdate(usegmt=True).encode())
                message = {**message, "headers": [date, *message.get("headers", [])]}
            await send(message)

        try:
            await self._application(scope, receive_body, send_dated)
        except asyncio.CancelledError:
            # Only `HttpServer` cancels requests, after closing the connection. If the cancellation
            # propagated, uvicorn would log an error.
            return
        finally:
            self._held_bytes -= self._body_bytes_max - left
