"""Receives the clients of listeners with TLS or a login.

Such a client is a *guest* until it has authenticated. Then a `Connection` takes over. There is room
for `GUESTS_MAX` guests. When more come, the broker disconnects the oldest: an honest client is a
guest for milliseconds, so that clients that only connect displace each other.
"""

import asyncio
import logging
import socket
import ssl
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any

from tidings.errors import InvalidRequest
from tidings.kafka.broker import Broker
from tidings.kafka.security.authenticator import Authenticator
from tidings.kafka.security.certificate_names import distinguished_name
from tidings.kafka.security.login import Login
from tidings.kafka.server.complaints import Complaints
from tidings.kafka.server.guest import GUEST_PATIENCE_S, GUESTS_MAX, Guest
from tidings.kafka.server.listening import Listening, plain_address
from tidings.kafka.server.logging_in import LOGIN_BYTES_MAX, log_in
from tidings.kafka.server.request_handler import Peer, Pending, RequestHandler
from tidings.kafka.server.secure_listeners import Way, warn_of_weakness, ways_in
from tidings.kafka.server.user_watch import UserWatch
from tidings.kafka.settings import ListenerSettings
from tidings.protocol.login.exchange import LoginRefused
from tidings.protocol.security.principal import ANONYMOUS, Client, user
from tidings.protocol.security.settings import LoginSettings
from tidings.protocol.wire.codec import Buffers

logger = logging.getLogger(__name__)

SHUTDOWN_PATIENCE_S = 5.0
"""The time that a client has to confirm the end of a TLS connection."""

ACCEPT_PAUSE_S = 1.0
"""The pause of a listener after it could not accept a client."""

_REASONS = {
    "CERTIFICATE_VERIFY_FAILED": "its certificate is refused",
    "HTTP_REQUEST": "it speaks HTTP on a listener for Kafka's clients",
    "NO_SHARED_CIPHER": "it knows no cipher that this broker offers",
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "it showed no certificate, which this listener requires",
    "SSLV3_ALERT_BAD_CERTIFICATE": "it refuses the certificate of this broker",
    "SSLV3_ALERT_CERTIFICATE_EXPIRED": "it finds that the certificate of this broker has expired",
    "SSLV3_ALERT_CERTIFICATE_UNKNOWN": "it refuses the certificate of this broker",
    "TLSV1_ALERT_UNKNOWN_CA": "it does not know who issued the certificate of this broker",
    "UNSUPPORTED_PROTOCOL": "it only speaks versions of TLS before 1.2",
    "WRONG_VERSION_NUMBER": "it speaks without TLS on a listener with TLS",
}
"""The meaning of OpenSSL's reasons."""

Admit = Callable[[Guest, ListenerSettings, str, Login | None], None]
"""Admits a guest of a listener with its principal. The guest may have to renew its login."""


class Entrance:
    """The guests of all listeners."""

    def __init__(
        self,
        broker: Broker,
        tasks: asyncio.TaskGroup,
        handler: RequestHandler,
        admit: Admit,
        *,
        end_user: Callable[[str], int],
    ) -> None:
        """Receive guests in `tasks`; `end_user` ends the connections of a principal.

        Raises:
            InvalidRequest: The certificate cannot be used, or there is none and there must be.
        """
        settings = broker.settings
        self._broker = broker
        self._tasks = tasks
        self._handler = handler
        self._admit = admit
        self._ways = ways_in(settings)
        # The tasks that accept clients and renew the certificates.
        self._doors: list[asyncio.Task[None]] = []
        # The task of each guest; the oldest comes first.
        self._guests: dict[asyncio.Task[None], None] = {}
        self.complaints = Complaints()
        self._authenticators: dict[LoginSettings, Authenticator] = {}
        self._open: list[Listening] = []
        for way in dict.fromkeys(self._ways.values()):
            look = way.certificates.keep_fresh(broker.clock, partial(self._warn, way))
            self._doors.append(tasks.create_task(look))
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
        self._doors.append(tasks.create_task(UserWatch(broker.log, broker.users, end_user).run()))

    @property
    def count(self) -> int:
        """See `Guests`."""
        return len(self._guests)

    @property
    def turned_away(self) -> int:
        """See `Guests`."""
        return self.complaints.count

    @property
    def certificate_expires_s(self) -> float | None:
        """See `Guests`."""
        found = [each.certificates.expires_s for each in self._ways.values()]
        return min((each for each in found if each is not None), default=None)

    async def _prepare(self) -> None:
        for each in self._authenticators.values():
            await each.prepare()
        for each in self._authenticators.values():
            await each.read_keys()

    def open(self, listening: Listening) -> None:
        """Receive the clients of a listener from now on."""
        warn_of_weakness(self._broker.settings, listening)
        self._open.append(listening)
        door = self._tasks.create_task(self._receive(listening))
        # Also if it was cancelled before it began.
        door.add_done_callback(lambda _: listening.socket.close())
        self._doors.append(door)

    def _warn(self, way: Way) -> None:
        """Warn again if clients will refuse a new certificate."""
        for each in self._open:
            if self._ways.get(each.settings.name) is way:
                warn_of_weakness(self._broker.settings, each)

    def close(self) -> None:
        """Receive no more clients."""
        for door in self._doors:
            door.cancel()

    def clear(self) -> None:
        """Disconnect all guests."""
        for arrival in list(self._guests):
            arrival.cancel()
        for authenticator in self._authenticators.values():
            authenticator.close()

    def renew_certificate(self) -> None:
        """Read changed certificates again."""
        for each in self._ways.values():
            each.certificates.renew()

    async def _receive(self, listening: Listening) -> None:
        loop = asyncio.get_running_loop()
        listening.socket.settimeout(0)
        while True:
            try:
                client, address = await loop.sock_accept(listening.socket)
            except OSError as error:
                # The client has left already, or this process has too many files open.
                logger.info("a client could not be received: %s", error)
                await asyncio.sleep(ACCEPT_PAUSE_S)
                continue
            peer = Peer(Client(plain_address(address).host), listening.told)
            self._welcome(client, self._bring_in(client, peer, listening.settings))

    def _welcome(self, client: socket.socket, coming: Coroutine[Any, Any, None]) -> None:
        if len(self._guests) >= GUESTS_MAX:
            oldest = next(iter(self._guests))
            # At once: it takes some turns of the loop to end, in which more may come.
            del self._guests[oldest]
            oldest.cancel()
            self.complaints.say(
                "the oldest guest",
                "room",
                f"{GUESTS_MAX} clients have connected and not shown who they are",
            )
        arrival = self._tasks.create_task(coming)
        self._guests[arrival] = None
        arrival.add_done_callback(partial(self._forget, client))

    def _forget(self, client: socket.socket, arrival: asyncio.Task[None]) -> None:
        self._guests.pop(arrival, None)
        if arrival.cancelled():
            # It may not even have begun.
            client.close()

    async def _bring_in(
        self, client: socket.socket, peer: Peer, listener: ListenerSettings
    ) -> None:
        """Admit a guest when it has authenticated, or disconnect it."""
        has_login = listener.protocol.has_login
        guest = Guest(LOGIN_BYTES_MAX if has_login else None)
        try:
            async with asyncio.timeout(GUEST_PATIENCE_S):
                await self._connect(guest, client, listener)
                if has_login:
                    login = await self._log_in(guest, peer, listener)
                    assert login.session is not None, "it is in"
                    ends = login.session.ends_s is not None
                    owner = user(login.session.user)
                    self._admit(guest, listener, owner, login if ends else None)
                else:
                    self._admit(guest, listener, self._owner_of(guest, listener), None)
        except LoginRefused as error:
            self.complaints.say(peer.client.host, "login", str(error))
            # The client still has to read why.
            guest.transport.close()
        except (ssl.SSLError, InvalidRequest, TimeoutError) as error:
            self.complaints.say(peer.client.host, type(error).__name__, _reason(error))
        except (OSError, EOFError):
            # It has left, as a check of whether somebody listens does.
            pass
        except Exception:
            # A bug must not end the broker.
            logger.exception("a client of %s could not be let in", listener.name)
        finally:
            guest.leave()

    async def _connect(
        self, guest: Guest, client: socket.socket, listener: ListenerSettings
    ) -> None:
        """Connect a guest to its client, with TLS if the protocol says so.

        Raises:
            OSError: The client does not agree, or has left; SSLError tells why.
        """
        loop = asyncio.get_running_loop()
        if listener.protocol.is_encrypted:
            await loop.connect_accepted_socket(
                lambda: guest,
                client,
                ssl=self._ways[listener.name].certificates.context,
                ssl_handshake_timeout=GUEST_PATIENCE_S,
                ssl_shutdown_timeout=SHUTDOWN_PATIENCE_S,
            )
        else:
            await loop.connect_accepted_socket(lambda: guest, client)
        if not guest.is_connected:
            # So it is when a connection breaks in the middle of the handshake.
            raise ConnectionResetError("it has left")

    async def _log_in(self, guest: Guest, peer: Peer, listener: ListenerSettings) -> Login:
        settings = self._broker.settings

        async def answer(pending: Pending) -> Buffers:
            return await self._handler.answer(self._broker, peer, pending, 0)

        login = Login(self._authenticators[settings.login_of(listener)])
        await log_in(guest, login, settings, answer)
        return login

    def _owner_of(self, guest: Guest, listener: ListenerSettings) -> str:
        """Return the principal that a guest's certificate stands for.

        Raises:
            InvalidRequest: The certificate has a name that no rule matches.
        """
        if not guest.transport.get_extra_info("peercert"):
            return ANONYMOUS
        # The text that Python makes of it lacks the types of values, which are part of the name.
        certificate = guest.transport.get_extra_info("ssl_object").getpeercert(binary_form=True)
        name = distinguished_name(certificate)
        found = self._ways[listener.name].rules.user_of(name)
        if found is None:
            raise InvalidRequest(f"no rule matches the name in its certificate, {name!r}")
        return user(found)


def _reason(error: Exception) -> str:
    match error:
        case TimeoutError():
            return f"it has not shown who it is within {GUEST_PATIENCE_S:g} s"
        case ssl.SSLCertVerificationError():
            return f"its certificate is refused: {error.verify_message}"
        case ssl.SSLError():
            return _REASONS.get(error.reason or "", f"no TLS handshake: {error.reason or error}")
        case _:
            return str(error)
