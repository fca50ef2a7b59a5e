"""Accepts clients on listeners with TLS or SASL.

Such a client is a *guest* until it has authenticated, and then a `Connection` takes over. Beyond
`GUESTS_MAX` guests, the oldest is disconnected. A legitimate client is a guest only for
milliseconds, so in practice only clients that never authenticate are displaced.
"""

import asyncio
import logging
import socket
import ssl
from collections.abc import Callable, Coroutine, Mapping
from functools import partial
from typing import Any

from tidings.errors import InvalidRequest
from tidings.kafka.broker import Broker, Turn
from tidings.kafka.security.authenticator import LOGIN_OUTCOMES, Authenticator
from tidings.kafka.security.certificate_names import distinguished_name
from tidings.kafka.security.login import Login
from tidings.kafka.server.authentication import LOGIN_BYTES_MAX, log_in
from tidings.kafka.server.connections import Connections
from tidings.kafka.server.guest import GUEST_TIMEOUT_S, GUESTS_MAX, Guest
from tidings.kafka.server.listeners import Listening, plain_address
from tidings.kafka.server.rejection_log import RejectionLog
from tidings.kafka.server.request_handler import Peer, Pending, RequestHandler
from tidings.kafka.server.secure_listeners import ListenerTls, tls_by_listener, warn_of_weakness
from tidings.kafka.server.user_watch import UserWatch
from tidings.kafka.settings import ListenerSettings
from tidings.protocol.login.exchange import LoginRefused
from tidings.protocol.security.principal import ANONYMOUS, Client, user
from tidings.protocol.security.settings import LoginSettings
from tidings.protocol.wire.codec import Buffers
from tidings.system.loopback import sockets_of

logger = logging.getLogger(__name__)

TLS_SHUTDOWN_TIMEOUT_S = 5.0
"""How long a client may take to confirm a TLS shutdown."""

ACCEPT_PAUSE_S = 1.0
"""How long a listener pauses after `accept` fails."""

_REASONS = {
    "CERTIFICATE_VERIFY_FAILED": "its certificate failed verification",
    "HTTP_REQUEST": "it sent an HTTP request to a Kafka listener",
    "NO_SHARED_CIPHER": "it supports none of this broker's ciphers",
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "it sent no certificate, but this listener requires one",
    "SSLV3_ALERT_BAD_CERTIFICATE": "it rejected this broker's certificate",
    "SSLV3_ALERT_CERTIFICATE_EXPIRED": "it reports that this broker's certificate has expired",
    "SSLV3_ALERT_CERTIFICATE_UNKNOWN": "it rejected this broker's certificate",
    "TLSV1_ALERT_UNKNOWN_CA": "it does not trust the issuer of this broker's certificate",
    "UNSUPPORTED_PROTOCOL": "it supports only TLS versions older than 1.2",
    "WRONG_VERSION_NUMBER": "it sent plaintext to a TLS listener",
}
"""Explanations of OpenSSL's reason codes."""

Admit = Callable[[Guest, ListenerSettings, str, Login | None, Turn], None]
"""A callback that admits an authenticated guest.

It receives the guest, its listener, its principal, its login if the session expires, and the
turn of its requests so far.
"""


class Entrance:
    """Authenticates the guests of all listeners."""

    def __init__(
        self,
        broker: Broker,
        tasks: asyncio.TaskGroup,
        handler: RequestHandler,
        admit: Admit,
        *,
        connections: Connections,
    ) -> None:
        """Run guest tasks in the task group `tasks`.

        Raises:
            InvalidRequest: A required certificate is missing or unusable.
        """
        settings = broker.settings
        self._broker = broker
        self._tasks = tasks
        self._handler = handler
        self._admit = admit
        self._connections = connections
        self._tls_by_listener = tls_by_listener(settings)
        # The tasks that accept clients and reload certificates.
        self._doors: list[asyncio.Task[None]] = []
        # The task of each guest, oldest first.
        self._guests: dict[asyncio.Task[None], None] = {}
        self.complaints = RejectionLog()
        self._authenticators: dict[LoginSettings, Authenticator] = {}
        self._open: list[Listening] = []
        for tls in dict.fromkeys(self._tls_by_listener.values()):
            reloading = tls.certificates.keep_fresh(broker.clock, partial(self._warn, tls))
            self._doors.append(tasks.create_task(reloading))
        for listener in settings.every_listener:
            login = settings.login_of(listener)
            if listener.protocol.has_login and login not in self._authenticators:
                self._authenticators[login] = Authenticator(
                    broker.log,
                    users=broker.users,
                    passwords=broker.passwords,
                    settings=login,
                    clock=broker.clock,
                    rng=broker.rng,
                )
        self._doors.append(tasks.create_task(self._prepare()))
        self._doors.append(
            tasks.create_task(UserWatch(broker.log, broker.users, connections.end).run())
        )

    @property
    def count(self) -> int:
        """See `Guests`."""
        return len(self._guests)

    @property
    def rejected_count(self) -> int:
        """See `Guests`."""
        return self.complaints.count

    @property
    def logins(self) -> Mapping[str, int]:
        """See `Guests`."""
        authenticators = self._authenticators.values()
        return {
            outcome: sum(authenticator.outcomes[outcome] for authenticator in authenticators)
            for outcome in LOGIN_OUTCOMES
        }

    @property
    def certificate_expires_s(self) -> float | None:
        """See `Guests`."""
        expiry_times = [item.certificates.expires_s for item in self._tls_by_listener.values()]
        return min((item for item in expiry_times if item is not None), default=None)

    async def _prepare(self) -> None:
        for authenticator in self._authenticators.values():
            await authenticator.prepare()
        for authenticator in self._authenticators.values():
            await authenticator.read_keys()

    def open(self, listening: Listening) -> None:
        """Start accepting clients on a listener."""
        warn_of_weakness(self._broker.settings, listening)
        self._open.append(listening)
        for bound in sockets_of(listening.socket):
            self._accept_on(bound, listening)

    def _accept_on(self, bound: socket.socket, listening: Listening) -> None:
        acceptor = self._tasks.create_task(self._receive(bound, listening))
        # A callback, so that the socket is closed even if the task is cancelled before it starts.
        acceptor.add_done_callback(lambda _: bound.close())
        self._doors.append(acceptor)

    def _warn(self, tls: ListenerTls) -> None:
        """Repeat the security warnings for the listeners whose certificate was reloaded."""
        for listening in self._open:
            if self._tls_by_listener.get(listening.settings.name) is tls:
                warn_of_weakness(self._broker.settings, listening)

    def close(self) -> None:
        """Stop accepting clients."""
        for task in self._doors:
            task.cancel()

    def clear(self) -> None:
        """Disconnect all guests."""
        for arrival in list(self._guests):
            arrival.cancel()
        for authenticator in self._authenticators.values():
            authenticator.close()

    def renew_certificate(self) -> None:
        """Reload certificates that have changed."""
        for tls in self._tls_by_listener.values():
            tls.certificates.renew()

    async def _receive(self, bound: socket.socket, listening: Listening) -> None:
        loop = asyncio.get_running_loop()
        bound.settimeout(0)
        while True:
            try:
                client, address = await loop.sock_accept(bound)
            except OSError as error:
                # The client has already disconnected, or the process is out of file descriptors.
                logger.info("cannot accept a client: %s", error)
                await asyncio.sleep(ACCEPT_PAUSE_S)
                continue
            if not self._connections.has_file_for(client.fileno()):
                client.close()
                # Otherwise idle guests could lock out all clients. This one will reconnect.
                self._displace_oldest()
                continue
            host = plain_address(address, listening.settings.host).host
            peer = Peer(Client(host), listening.advertised)
            self._welcome(client, self._admit_guest(client, peer, listening.settings))

    def _welcome(self, client: socket.socket, coming: Coroutine[Any, Any, None]) -> None:
        if len(self._guests) >= GUESTS_MAX:
            self._displace_oldest()
            self.complaints.say(
                "the oldest guest",
                "room",
                f"{GUESTS_MAX} clients have connected without authenticating",
            )
        arrival = self._tasks.create_task(coming)
        self._guests[arrival] = None
        arrival.add_done_callback(partial(self._forget, client))

    def _displace_oldest(self) -> None:
        if (oldest := next(iter(self._guests), None)) is not None:
            # Remove it now: cancellation takes a few loop iterations, in which more may arrive.
            del self._guests[oldest]
            oldest.cancel()

    def _forget(self, client: socket.socket, arrival: asyncio.Task[None]) -> None:
        self._guests.pop(arrival, None)
        if arrival.cancelled():
            # The task may not have started.
            client.close()

    async def _admit_guest(
        self, client: socket.socket, peer: Peer, listener: ListenerSettings
    ) -> None:
        """Authenticate a guest, and admit it on success or disconnect it on failure."""
        has_login = listener.protocol.has_login
        guest = Guest(LOGIN_BYTES_MAX if has_login else None)
        try:
            async with asyncio.timeout(GUEST_TIMEOUT_S):
                await self._connect(guest, client, listener)
                if has_login:
                    login = await self._log_in(guest, peer, listener)
                    assert login.session is not None, "the login succeeded"
                    ends = login.session.ends_s is not None
                    owner = user(login.session.user)
                    self._admit(guest, listener, owner, login if ends else None, peer.turn)
                else:
                    self._admit(guest, listener, self._owner_of(guest, listener), None, peer.turn)
        except LoginRefused as error:
            self.complaints.say(peer.client.host, "login", str(error))
            # Close gracefully, so that the client can read the error.
            guest.transport.close()
        except (ssl.SSLError, InvalidRequest, TimeoutError) as error:
            self.complaints.say(peer.client.host, type(error).__name__, _reason(error))
        except OSError, EOFError:
            # The client disconnected, as a port check does.
            pass
        except Exception:
            # A bug must not crash the broker.
            logger.exception("cannot admit a client on listener %s", listener.name)
        finally:
            guest.leave()

    async def _connect(
        self, guest: Guest, client: socket.socket, listener: ListenerSettings
    ) -> None:
        """Attach a guest to the client's socket, with TLS if the listener uses it.

        Raises:
            OSError: The client disconnected, or the handshake failed (an SSLError with the reason).
        """
        loop = asyncio.get_running_loop()
        if listener.protocol.is_encrypted:
            await loop.connect_accepted_socket(
                lambda: guest,
                client,
                ssl=self._tls_by_listener[listener.name].certificates.context,
                ssl_handshake_timeout=GUEST_TIMEOUT_S,
                ssl_shutdown_timeout=TLS_SHUTDOWN_TIMEOUT_S,
            )
        else:
            await loop.connect_accepted_socket(lambda: guest, client)
        if not guest.is_connected:
            # This happens when the connection breaks during the handshake.
            raise ConnectionResetError("the client disconnected")

    async def _log_in(self, guest: Guest, peer: Peer, listener: ListenerSettings) -> Login:
        settings = self._broker.settings

        async def answer(pending: Pending) -> Buffers:
            return await self._handler.answer(self._broker, peer, pending, 0)

        login = Login(self._authenticators[settings.login_of(listener)])
        await log_in(guest, login, settings, answer)
        return login

    def _owner_of(self, guest: Guest, listener: ListenerSettings) -> str:
        """Return the principal of a guest's certificate.

        Raises:
            InvalidRequest: No mapping rule matches the certificate's subject.
        """
        if not guest.transport.get_extra_info("peercert"):
            return ANONYMOUS
        # Python's decoded form lacks the value types, which are part of the name.
        certificate = guest.transport.get_extra_info("ssl_object").getpeercert(binary_form=True)
        name = distinguished_name(certificate)
        user_name = self._tls_by_listener[listener.name].rules.user_of(name)
        if user_name is None:
            raise InvalidRequest(f"no rule matches the name in its certificate, {name!r}")
        return user(user_name)


def _reason(error: Exception) -> str:
    match error:
        case TimeoutError():
            return f"it did not authenticate within {GUEST_TIMEOUT_S:g} s"
        case ssl.SSLCertVerificationError():
            return f"its certificate failed verification: {error.verify_message}"
        case ssl.SSLError():
            return _REASONS.get(
                error.reason or "", f"TLS handshake failed: {error.reason or error}"
            )
        case _:
            return str(error)
