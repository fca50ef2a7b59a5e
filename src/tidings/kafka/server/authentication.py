"""Handles SASL authentication of guests, and re-authentication on connections.

Before it is authenticated, a client may send ApiVersions, SaslHandshake and SaslAuthenticate, in
this order. With SaslHandshake v0, the messages in both directions have no header, only a four-byte
length.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.errors import InvalidRequest
from tidings.kafka.apis import SASL_AUTHENTICATE_KEY, SASL_HANDSHAKE_KEY
from tidings.kafka.broker import Broker
from tidings.kafka.security.login import Login, LoginReply
from tidings.kafka.server.guest import Guest
from tidings.kafka.server.request_handler import (
    InlineRequest,
    Peer,
    Pending,
    RequestHandler,
    accept,
    response,
)
from tidings.kafka.settings import BrokerSettings
from tidings.protocol.login.exchange import LoginRefused
from tidings.protocol.wire.codec import API_VERSIONS_KEY, Buffers, decode
from tidings.protocol.wire.error_responses import refusing

if TYPE_CHECKING:
    from tidings.kafka.messages import SaslAuthenticateRequest, SaslHandshakeRequest

LOGIN_BYTES_MAX = 64 * 1024
"""The buffer limit for an unauthenticated client: four times the size of the largest SASL token."""

HANDSHAKES_MAX = 3
"""The maximum number of SaslHandshake attempts per client."""

Answer = Callable[[Pending], Awaitable[Buffers]]
"""Handles an ApiVersions request."""


async def log_in(guest: Guest, login: Login, settings: BrokerSettings, respond: Answer) -> None:
    """Handle a guest's requests until it has authenticated.

    Raises:
        LoginRefused: Authentication failed, or the client sent another request during it. The error
            response has been sent.
        InvalidRequest: The client sent another request before authenticating.
        EOFError: The client disconnected.
    """
    try:
        await _log_in(guest, login, settings, respond)
    except EOFError, InvalidRequest, LoginRefused:
        # Not every client acknowledges a challenge. The log needs the actual cause.
        if login.refusal is not None:
            raise login.refusal from None
        raise


async def _log_in(guest: Guest, login: Login, settings: BrokerSettings, respond: Answer) -> None:
    handshakes = 0
    while True:
        pending = accept(await guest.read_frame(), settings)
        match pending.api.key:
            case key if key == API_VERSIONS_KEY and not login.is_chosen:
                guest.write(b"".join(await respond(pending)))
            case key if key == SASL_HANDSHAKE_KEY and not login.is_chosen:
                handshakes += 1
                reply = _choose(login, pending)
                guest.write(b"".join(_answered(pending, reply)))
                if reply.refusal is None and pending.prefix.api_version == 0:
                    await _exchange_bare(guest, login)
                    return
                if reply.refusal is not None and handshakes >= HANDSHAKES_MAX:
                    raise LoginRefused(reply.refusal)
            case key if key == SASL_AUTHENTICATE_KEY and login.is_chosen:
                reply = await _authenticate(login, pending)
                guest.write(b"".join(_answered(pending, reply)))
                if reply.refusal is not None:
                    raise LoginRefused(reply.refusal)
                if login.session is not None:
                    return
            case _ if login.is_chosen:
                guest.write(b"".join(_refused(pending)))
                raise LoginRefused(f"it sent a {pending.api.module} request during its login")
            case _:
                raise InvalidRequest(f"it sent a {pending.api.module} request before its login")


async def _exchange_bare(guest: Guest, login: Login) -> None:
    while login.session is None:
        guest.write_frame(await login.take(await guest.read_frame()))


def _refused(pending: Pending) -> Buffers:
    """Return the error response to a request that is not allowed during authentication."""
    module, version = pending.api.module, pending.prefix.api_version
    request = decode(module, version, pending.frame)
    reason = f"a {module} request is not allowed during a login"
    body = refusing(module, version, request.body, ErrorCode.illegal_sasl_state, reason)
    return response(pending.api, pending.prefix, body)


def _choose(login: Login, pending: Pending) -> LoginReply:
    request: SaslHandshakeRequest = decode(
        pending.api.module, pending.prefix.api_version, pending.frame
    ).body
    return login.choose(request.mechanism)


async def _authenticate(login: Login, pending: Pending) -> LoginReply:
    request: SaslAuthenticateRequest = decode(
        pending.api.module, pending.prefix.api_version, pending.frame
    ).body
    return await login.authenticate(request.auth_bytes)


def _answered(pending: Pending, reply: LoginReply) -> Buffers:
    return response(pending.api, pending.prefix, reply.body)


class Renewals:
    """Handles the requests of a client whose session expires (KIP-368).

    The client may re-authenticate at any time. Once the session has expired, it must do so before
    any other request.
    """

    def __init__(self, login: Login, inner: RequestHandler) -> None:
        """Requests other than SASL requests are passed to `inner`."""
        self._login = login
        self._inner = inner
        self.stop: Callable[[], None]
        """Stops reading requests, and closes the connection once the pending responses are sent."""

    @property
    def request_handler(self) -> RequestHandler:
        """The request handler, wrapped so that it enforces re-authentication."""
        return RequestHandler(self._answer, self._begin, self._allows_rounds)

    def _allows_rounds(self, broker: Broker, peer: Peer) -> bool:
        return not self._has_ended() and self._inner.allows_rounds(broker, peer)

    def _begin(self, broker: Broker, peer: Peer, pending: Pending) -> InlineRequest | None:
        self._check(pending)
        return self._inner.begin(broker, peer, pending)

    async def _answer(
        self, broker: Broker, peer: Peer, pending: Pending, answer_bytes_max: int
    ) -> Buffers:
        if pending.api.key == SASL_HANDSHAKE_KEY:
            reply = _choose(self._login, pending)
            if reply.refusal is not None:
                self.stop()
            return _answered(pending, reply)
        if pending.api.key == SASL_AUTHENTICATE_KEY and self._login.is_chosen:
            reply = await _authenticate(self._login, pending)
            if reply.refusal is not None:
                self.stop()
            return _answered(pending, reply)
        self._check(pending)
        return await self._inner.answer(broker, peer, pending, answer_bytes_max)

    def _check(self, pending: Pending) -> None:
        """Raise InvalidRequest if the session has expired, unless this is a SASL request."""
        if pending.api.key not in (SASL_HANDSHAKE_KEY, SASL_AUTHENTICATE_KEY) and self._has_ended():
            self._login.count_expiry()
            raise InvalidRequest("its session expired without re-authentication")

    def _has_ended(self) -> bool:
        if self._login.refusal is not None:
            return True
        session = self._login.session
        assert session is not None, "the client is in"
        return session.ends_s is not None and asyncio.get_running_loop().time() > session.ends_s
