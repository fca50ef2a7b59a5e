"""Handles the SASL requests of a connection.

SaslHandshake names a mechanism, and SaslAuthenticate carries the messages of its exchange. A client
whose login expires re-authenticates before the expiry (KIP-368).
"""

import asyncio
from typing import TYPE_CHECKING, NamedTuple

from kio.schema.errors import ErrorCode

from tidings.kafka.security.authenticator import (
    EXPIRED,
    FAILED,
    RENEWAL_INTERVAL_S,
    SUCCEEDED,
    Authenticator,
    LoginSession,
)
from tidings.protocol.login.exchange import Accepted, Exchange, LoginRefused, RefusedWithChallenge
from tidings.protocol.login.plain import PLAIN

if TYPE_CHECKING:
    from tidings.kafka.messages import SaslAuthenticateResponse, SaslHandshakeResponse

type _Body = SaslHandshakeResponse | SaslAuthenticateResponse


class LoginReply(NamedTuple):
    """The response to a request."""

    body: _Body
    refusal: str | None = None
    """The reason for a rejection, for the log; None on success."""


class Login:
    """The authentication of one connection, including reauthentications."""

    def __init__(self, authenticator: Authenticator) -> None:
        self._authenticator = authenticator
        self._mechanism = ""
        self._exchange: Exchange | None = None
        self.session: LoginSession | None = None
        """The current session; None until the client has authenticated."""
        self.refusal: RefusedWithChallenge | None = None
        """A failure that the client was sent as a challenge. It is final, whatever follows."""

    @property
    def is_chosen(self) -> bool:
        """Whether the client has chosen a SASL mechanism and may start the exchange."""
        return self._exchange is not None

    def choose(self, mechanism: str) -> LoginReply:
        """Handle SaslHandshake. If the mechanism is not enabled, the client may choose another."""
        supported = self._authenticator.mechanisms
        if mechanism not in supported:
            code = ErrorCode.unsupported_sasl_mechanism
            enabled = ", ".join(supported)
            refusal = (
                f"it requested the mechanism {mechanism[:100]!r}; the enabled mechanisms are "
                f"{enabled}"
            )
            return LoginReply({"error_code": code, "mechanisms": supported}, refusal)
        now_s = asyncio.get_running_loop().time()
        if self.session is not None and now_s < self.session.began_s + RENEWAL_INTERVAL_S:
            return LoginReply({"error_code": ErrorCode.illegal_sasl_state, "mechanisms": supported})
        self._mechanism = mechanism
        self._exchange = self._authenticator.begin(mechanism)
        return LoginReply({"error_code": ErrorCode.none, "mechanisms": supported})

    async def take(self, message: bytes) -> bytes:
        """Process the client's next SASL message, and return the response.

        `session` is set once the exchange completes.

        Raises:
            LoginRefused: The credentials are wrong, or a renewal is for another user.
        """
        exchange = self._exchange
        assert exchange is not None, "the client has chosen a mechanism"
        if self.refusal is not None:
            raise self.refusal
        try:
            result = await self._authenticator.take(exchange, message)
        except RefusedWithChallenge as refusal:
            self.refusal = refusal
            self._authenticator.outcomes[FAILED] += 1
            return refusal.challenge
        except LoginRefused:
            self._exchange = None
            self._authenticator.outcomes[FAILED] += 1
            raise
        if not isinstance(result, Accepted):
            return result
        self._exchange = None
        former = self.session
        if former is not None and (self._mechanism, result.user) != former[:2]:
            self._authenticator.outcomes[FAILED] += 1
            raise LoginRefused(
                f"it was previously authenticated as {former.user[:100]!r} with {former.mechanism}"
            )
        self.session = self._authenticator.session(self._mechanism, result)
        self._authenticator.outcomes[SUCCEEDED] += 1
        return result.message

    def count_expiry(self) -> None:
        """Record that the connection is closed because its session has expired."""
        self._authenticator.outcomes[EXPIRED] += 1

    async def authenticate(self, message: bytes) -> LoginReply:
        """Handle SaslAuthenticate from a client that has chosen a mechanism."""
        mechanism, former = self._mechanism, self.session
        try:
            result = await self.take(message)
        except LoginRefused as refusal:
            code = ErrorCode.sasl_authentication_failed
            return LoginReply(_body(code, _error_message(mechanism, refusal)), str(refusal))
        session = self.session
        if session is former or session is None or session.ends_s is None:
            return LoginReply(_body(ErrorCode.none, None, result))
        lifetime_s = session.ends_s - session.began_s
        return LoginReply(_body(ErrorCode.none, None, result, max(1, round(lifetime_s * 1000))))


def _error_message(mechanism: str, refusal: LoginRefused) -> str:
    """Return Kafka's message for a failed login."""
    if isinstance(refusal, RefusedWithChallenge):
        return refusal.challenge.decode()
    if mechanism == PLAIN:
        return "Authentication failed: Invalid username or password"
    return (
        "Authentication failed during authentication due to invalid credentials with "
        f"SASL mechanism {mechanism}"
    )


def _body(
    code: ErrorCode, text: str | None, message: bytes = b"", lifetime_ms: int = 0
) -> SaslAuthenticateResponse:
    return {
        "error_code": code,
        "error_message": text,
        "auth_bytes": message,
        "session_lifetime": lifetime_ms,
    }
