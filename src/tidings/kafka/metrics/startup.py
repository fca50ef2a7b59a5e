"""Answers health checks on the metrics port while a broker waits for its stores or its journal.

A supervisor would otherwise restart a broker that only waits. Most brokers are ready before this
server starts. It does not insist on the port, which a broker that is being replaced may still hold.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial
from ipaddress import ip_address

from tidings.errors import InvalidRequest
from tidings.kafka.metrics.http import PlainResponse, pages_application
from tidings.kafka.server.listeners import listen_or_explain
from tidings.kafka.settings import BrokerSettings
from tidings.kafka.web.guard import tls_context
from tidings.system.loopback import ServerSocket
from tidings.web.lazy_server import serving

LOOPBACK = "127.0.0.1"
"""The default host for metrics if clients must authenticate."""

DELAY_S = 1.0
"""The time until the server starts, and between attempts to bind its port."""


class StartupServer:
    """Holds the metrics port until the broker's own endpoints take over."""

    def __init__(self, settings: BrokerSettings) -> None:
        self._settings = settings
        self._socket: ServerSocket | None = None
        self._task: asyncio.Task[None] | None = None
        self._has_stopped = asyncio.Event()
        self._reason = "starting"

    def note_waiting(self, reason: str) -> None:
        """Record why the broker is waiting for its stores."""
        self._reason = f"waiting for the stores: {reason}"

    def listen(self) -> ServerSocket:
        """Return the socket of the metrics port, now that the stores are open.

        Raises:
            InvalidRequest: The address cannot be bound.
        """
        self._reason = "reading the journal"
        return self._bind()

    def _bind(self) -> ServerSocket:
        settings = self._settings
        assert settings.metrics_port is not None, "metrics require a port"
        if self._socket is None:
            host = settings.metrics_host or (LOOPBACK if settings.is_secure else settings.host)
            self._socket = listen_or_explain(host, settings.metrics_port, "--metrics-port")
        return self._socket

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Serve until `hand_over` is called or the block ends."""
        error: BaseException | None = None
        async with asyncio.TaskGroup() as tasks:
            self._task = tasks.create_task(self._serve(), name="startup server")
            self._task.add_done_callback(lambda _: self._has_stopped.set())
            try:
                yield
            except BaseException as raised:  # noqa: BLE001 -- raised below: a group would wrap it
                error = raised
            self._task.cancel()
        if self._socket is not None:
            self._socket.close()
        if error is not None:
            raise error

    async def hand_over(self) -> None:
        """Stop serving, and leave the socket open."""
        if self._task is not None:
            self._task.cancel()
            await self._has_stopped.wait()

    async def _serve(self) -> None:
        listening = None
        while listening is None:
            await asyncio.sleep(DELAY_S)
            with suppress(InvalidRequest):
                listening = self._bind()
        host = listening.getsockname()[0]
        # No password can be checked without the stores, so strangers are told no reason.
        is_guarded = self._settings.is_secure and not ip_address(host).is_loopback

        async def health() -> PlainResponse:
            return PlainResponse(200, b"ok\n")

        async def not_ready() -> PlainResponse:
            return PlainResponse(503, f"{'starting' if is_guarded else self._reason}\n".encode())

        pages = dict.fromkeys(("/metrics", "/readyz", "/servingz"), not_ready)
        application = partial(pages_application, pages | {"/healthz": health})
        tls = tls_context(self._settings, host) if is_guarded else None
        async with serving(listening.dup(), application, tls=tls):
            await asyncio.Event().wait()
