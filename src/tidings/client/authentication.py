"""Authenticates a new connection with SASL."""

import base64
import hmac
import secrets
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from typing import Protocol

from kio.schema.errors import ErrorCode

from tidings.client.errors import BrokerRefused, check
from tidings.client.security import PLAIN, SCRAMS, ClientLogin, read_token
from tidings.errors import InvalidRequest, Unavailable
from tidings.protocol.login.scram import Scram, credential, salted_password
from tidings.protocol.wire.schema import Entity

NONCE_BYTES = 24

ITERATIONS_MAX = 1_000_000
"""The maximum SCRAM iteration count accepted, so that a broker cannot make the client hash
indefinitely.
"""


class RequestSender(Protocol):
    """A connection to a broker."""

    @property
    def address(self) -> str:
        """The broker's address."""

    async def ask(self, module: str, **values: object) -> Entity:
        """See `Connection.ask`."""


async def log_in(
    connection: RequestSender, login: ClientLogin, *, is_encrypted: bool
) -> ClientLogin | None:
    """Authenticate a connection with SASL, or return the login that needs a new connection.

    Raises:
        BrokerRefused: The name or password is wrong.
        InvalidRequest: The broker offers no mechanism that this client may use.
        Unavailable: The broker disconnected, or cannot prove that it knows the password.
    """
    mechanism = login.mechanism or SCRAMS[0]
    response = await connection.ask("sasl_handshake", mechanism=mechanism)
    if response.error_code == ErrorCode.unsupported_sasl_mechanism and login.mechanism is None:
        mechanism = _best(connection.address, response.mechanisms, is_encrypted=is_encrypted)
        try:
            response = await connection.ask("sasl_handshake", mechanism=mechanism)
        except Unavailable:
            # Apache Kafka has closed the connection, whereas Tidings lets the client retry.
            return replace(login, mechanism=mechanism)
    if response.error_code == ErrorCode.unsupported_sasl_mechanism:
        raise InvalidRequest(
            f"{connection.address} does not support {mechanism}, only "
            f"{', '.join(response.mechanisms)}"
        )
    check(f"login at {connection.address}", response.error_code)

    async def send(message: bytes) -> bytes:
        reply = await connection.ask("sasl_authenticate", auth_bytes=message)
        if reply.error_code != ErrorCode.none:
            subject = f"login of {login.user or 'the owner of the token'} at {connection.address}"
            raise BrokerRefused(subject, reply.error_code, reply.error_message)
        return reply.auth_bytes

    match mechanism:
        case "PLAIN":
            await send(f"\0{login.user}\0{login.secret}".encode())
        case "OAUTHBEARER":
            if await send(f"n,,\x01auth=Bearer {_current_token(login)}\x01\x01".encode()):
                # The broker reports the failure once its challenge is acknowledged (RFC 7628).
                await send(b"\x01")
        case _:
            await log_in_by_scram(Scram(mechanism), login.user, login.secret, send)
    return None


def _current_token(login: ClientLogin) -> str:
    if login.token_file is None:
        return login.secret
    try:
        return read_token(login.token_file)
    except InvalidRequest as error:
        # Another program may be replacing the file right now.
        raise Unavailable(str(error)) from error


def _best(address: str, offered: Sequence[str], *, is_encrypted: bool) -> str:
    """Choose a SASL mechanism. A mechanism that sends the password unencrypted is never chosen."""
    preferred = (*SCRAMS, PLAIN) if is_encrypted else SCRAMS
    best = next((mechanism for mechanism in preferred if mechanism in offered), None)
    if best is None:
        raise InvalidRequest(
            f"{address} offers {', '.join(offered)}. Choose one with --mechanism, or use TLS."
        )
    return best


async def log_in_by_scram(
    scram: Scram, user: str, password: str, send: Callable[[bytes], Awaitable[bytes]]
) -> None:
    """Perform the client's side of SCRAM. Raises Unavailable if the server's side is invalid."""
    name = user.replace("=", "=3D").replace(",", "=2C")
    nonce = base64.b64encode(secrets.token_bytes(NONCE_BYTES))
    bare = b"n=%s,r=%s" % (name.encode(), nonce)
    first = await send(b"n,," + bare)
    try:
        parts = dict(part.split(b"=", 1) for part in first.split(b","))
        salt, iterations = base64.b64decode(parts[b"s"]), int(parts[b"i"])
        whole_nonce = parts[b"r"]
    except (KeyError, ValueError) as error:
        raise Unavailable("the broker sent an invalid SCRAM message") from error
    if not whole_nonce.startswith(nonce) or not 0 < iterations <= ITERATIONS_MAX:
        raise Unavailable("the broker sent an invalid SCRAM message")
    salted = salted_password(scram, password, salt, iterations)
    keys = credential(scram, salted, salt, iterations)
    final = b"c=biws,r=" + whole_nonce
    auth_message = b",".join((bare, first, final))
    client_key = hmac.digest(salted, b"Client Key", scram.digest)
    signature = hmac.digest(keys.stored_key, auth_message, scram.digest)
    proof = bytes(byte ^ other for byte, other in zip(client_key, signature, strict=True))
    last = await send(final + b",p=" + base64.b64encode(proof))
    expected = b"v=" + base64.b64encode(hmac.digest(keys.server_key, auth_message, scram.digest))
    if not hmac.compare_digest(last.partition(b",")[0], expected):
        raise Unavailable("the broker's SCRAM signature is invalid, so it may be an impostor")
