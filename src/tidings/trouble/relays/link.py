"""One relayed connection, with the operations that kinds of trouble apply to its requests."""

import asyncio
import re
from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus
from typing import NoReturn

from tidings.trouble.cluster.moments import RequestShape
from tidings.trouble.relays.channel import Channel
from tidings.trouble.relays.deadlocks import MySqlDeadlocks, PostgresDeadlocks
from tidings.trouble.relays.gate import Session
from tidings.trouble.relays.http_traffic import HttpRequest, HttpTraffic, error_response
from tidings.trouble.relays.request_shapes import ShapeReader
from tidings.trouble.server_types import MYSQL, POSTGRESQL

RESPONSE_TIMEOUT_S = 2.0
"""How long trouble waits for a response that it withholds. Some requests have none."""

BODY_TIMEOUT_S = 0.5
"""How long the start of an HTTP request waits for the rest, which a client may stream."""

STATEMENT_TIMEOUT_S = 0.01
"""How long PostgreSQL's BEGIN waits for a statement that the client sends without a response."""

_BEGIN = re.compile(rb"Q\0\0\0.BEGIN(?: READ ONLY)?\0", re.DOTALL)


class Link:
    """The connections to a client and to the server, and the client's current request."""

    def __init__(
        self,
        client: Channel,
        server: Channel,
        session: Session | None,
        on_answered: Callable[[HttpRequest], None],
    ) -> None:
        """`on_answered` gets each HTTP request before the client gets the server's response."""
        self._client, self._server, self._session = client, server, session
        self._requests = session or client
        self._shapes = ShapeReader(session.protocol if session else "")
        self._deadlocks: PostgresDeadlocks | MySqlDeadlocks | None = None
        self.http = HttpTraffic(on_answered)
        self.request = b""
        """The client's latest request, until it is forwarded."""
        self.shape = RequestShape("")
        self.first_chunk = b""
        self.may_have_written = False
        self.responded = asyncio.Event()
        """Set by each response. The relay clears it when a request begins."""
        self.responded.set()
        self._withheld: asyncio.Queue[bytes] | None = None
        self._is_server_busy = False

    async def read_request(self) -> bool:
        """Read a chunk, or a whole HTTP request. Return False if the client sends no more."""
        data = await self._requests.read()
        if not data:
            return False
        # The JDBC driver writes BEGIN and the first statement separately. Timing must not decide
        # whether they are one step or two, since a plan names the steps of the baseline.
        if _BEGIN.fullmatch(data) and await self._has_statement():
            data += await self._requests.read()
        self.shape = self._shapes.read(data)
        self.first_chunk = self.first_chunk or data
        self.may_have_written = self.may_have_written or self._shapes.may_write(data, self.shape)
        if self._deadlocks is None and self._shapes.protocol in (POSTGRESQL, MYSQL):
            is_postgres = self._shapes.protocol == POSTGRESQL
            self._deadlocks = PostgresDeadlocks() if is_postgres else MySqlDeadlocks()
        if self._deadlocks is not None:
            self._deadlocks.note_request(data)
        self.http.note_request_data(data)
        chunks = [data]
        with suppress(TimeoutError):
            async with asyncio.timeout(BODY_TIMEOUT_S):
                while self.http.expects_more and (data := await self._requests.read()):
                    self.http.note_request_data(data)
                    chunks.append(data)
        self.request = b"".join(chunks)
        return True

    async def _has_statement(self) -> bool:
        with suppress(TimeoutError):
            async with asyncio.timeout(STATEMENT_TIMEOUT_S):
                await self._client.peek(1)
        return self._client.has_more

    async def forward_request(self) -> None:
        """Send the current request to the server, unless a fault has already consumed it."""
        request, self.request = self.request, b""
        self._is_server_busy |= bool(request)
        self._server.write(request)
        await self._server.drain()

    async def forward_responses(self) -> NoReturn:
        """Send the server's responses to the client, until either closes its connection."""
        while data := await self._server.read():
            if self._session is not None and not self._session.note_response(data):
                continue
            self._is_server_busy = False
            self.responded.set()
            self.http.note_response_data(data)
            if self._withheld is not None:
                with suppress(asyncio.QueueFull):
                    self._withheld.put_nowait(data)
                continue
            self._client.write(self._deadlocks.response(data) if self._deadlocks else data)
            await self._client.drain()
        raise ConnectionAbortedError

    def end_requests(self) -> None:
        """Tell the server that the client sends no more."""
        self._server.end()

    @property
    def server_sessions(self) -> set[bytes]:
        """See `Session`."""
        return self._session.server_sessions if self._session else set()

    @property
    def has_client_left(self) -> bool:
        """Whether the client has closed its connection."""
        return self._client.has_peer_left

    async def abandon(self) -> None:
        """Close the client's connection.

        If an HTTP request is pending, wait for the response, so that the history shows whether the
        server accepted the request.
        """
        self._client.close()
        if self.http.is_http and self._is_server_busy:
            await self._withhold_response()

    async def execute(self) -> None:
        """Forward the request, and wait for the response.

        Neither this response nor any later response reaches the client.
        """
        await self.round_trip(self.request)

    async def round_trip(self, request: bytes) -> bytes:
        """Send a request; return the first chunk of the response, or nothing after a timeout."""
        self._server.write(request)
        return await self._withhold_response()

    async def _withhold_response(self) -> bytes:
        self._withheld = asyncio.Queue(1)
        with suppress(TimeoutError):
            async with asyncio.timeout(RESPONSE_TIMEOUT_S):
                return await self._withheld.get()
        return b""

    async def swallow(self, duration_s: float) -> NoReturn:
        """Discard requests for some time or until the client gives up, then close."""
        with suppress(TimeoutError):
            async with asyncio.timeout(duration_s):
                while await self._client.read():
                    pass
        raise ConnectionResetError

    def reject(self, status: HTTPStatus) -> NoReturn:
        """Respond to an HTTP request in place of the server, and close."""
        if self.http.latest is not None and self.http.is_between_requests:
            self._client.write(error_response(self.http.latest, status))
        raise ConnectionResetError

    @property
    def database_error(self) -> str:
        """The error that `fail_transaction` would cause; empty if the request takes no locks."""
        return self._deadlocks.error_name if self._deadlocks else ""

    async def fail_transaction(self) -> None:
        """Make the request the victim of a deadlock. It must have a `database_error`."""
        assert self._deadlocks is not None
        if isinstance(self._deadlocks, PostgresDeadlocks):
            self.request = self._deadlocks.failing_request(self.request)
        else:
            self._client.write(await self._deadlocks.fail(self.request, self.round_trip))
            self.request, self._withheld = b"", None
