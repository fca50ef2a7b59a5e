"""Connects the console and the REST proxy to the broker that hosts them.

Requests go directly to the handlers, as if the visitor had sent them. Host-based ACLs must see the
visitor's address, not the broker's.
"""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from ipaddress import ip_address

from tidings.client.cluster import Cluster
from tidings.client.connection import Connection
from tidings.client.printed_commands import PrintedCommands
from tidings.client.security import ClientLogin, ClientSecurity, in_process_context
from tidings.errors import Unavailable
from tidings.kafka.broker import Broker
from tidings.kafka.server.listeners import Listening
from tidings.kafka.server.request_handler import Peer, accept
from tidings.kafka.web.logins import is_valid
from tidings.protocol.security.principal import ANONYMOUS, Client, user
from tidings.services.visitors import Visitor

RESPONSE_BYTES_MAX = 16 * 1024 * 1024
"""The maximum size of a response that contains records."""

_SIZE_BYTES = 4


async def reach_inside(broker: Broker, listeners: Sequence[Listening], who: Visitor) -> Cluster:
    """Return a cluster client that acts with a visitor's permissions.

    This broker authorizes and handles every request. A request that changes a group coordinated by
    another broker is also sent to that coordinator, which sees this broker's address. Nothing else
    is forwarded.

    Raises:
        Unavailable: The broker cannot answer, or the visitor's login is no longer valid.
    """
    listener = _listener_for(who, listeners)
    connection = Connection(
        str(listener.advertised.host), _InProcessConnection(broker, listener, who)
    )
    await connection.learn_versions()
    security = ClientSecurity(
        in_process_context() if listener.settings.protocol.is_encrypted else None,
        None if who.user is None else ClientLogin(*who.user),
    )
    cluster = Cluster(connection, security, broker.settings.node_id)
    options = ["--tls"] * (security.tls is not None) + (
        ["--user", who.user.name] if who.user else []
    )
    cluster.commands = PrintedCommands([listener.advertised[:2]], options)
    return cluster


def client_of(who: Visitor) -> Client:
    """Return the host and principal that identify a visitor to the broker."""
    return Client(who.host, ANONYMOUS if who.user is None else user(who.user.name))


class _InProcessConnection:
    """A `Wire` that calls a broker's request handlers directly."""

    is_encrypted = True
    is_open = True

    def __init__(self, broker: Broker, listener: Listening, who: Visitor) -> None:
        self._broker = broker
        self._handler = listener.request_handler
        self._peer = Peer(client_of(who), listener.advertised, is_only_asked=True)
        self._user = who.user

    def send(self, frame: bytes) -> Callable[[], Awaitable[bytes]]:
        return partial(self._exchange, frame)

    async def _exchange(self, frame: bytes) -> bytes:
        broker = self._broker
        await broker.log.wait_until_recovered()
        await self._check_login()
        pending = accept(frame, broker.settings)
        if pending.api.module == "describe_groups":
            # The group may have just been created on another coordinator.
            await broker.catch_up()
        response = await self._handler.answer(broker, self._peer, pending, RESPONSE_BYTES_MAX)
        # A Fetch may have waited for records.
        await self._check_login()
        return b"".join(response)[_SIZE_BYTES:]

    async def _check_login(self) -> None:
        if self._user is not None and not await is_valid(self._broker, self._user):
            self.is_open = False
            raise Unavailable(f"the user {self._user.name} no longer exists, or has a new password")

    def close(self) -> None:
        self.is_open = False


def _listener_for(visitor: Visitor, listeners: Sequence[Listening]) -> Listening:
    """Return the listener for reaching other brokers on behalf of a visitor.

    A loopback listener works only if all brokers are on this machine.
    """
    fitting = [
        listener
        for listener in listeners
        if listener.settings.protocol.has_login == (visitor.user is not None)
    ]
    return min(
        fitting,
        key=lambda listener: (
            listener.settings.protocol.is_encrypted,
            _is_here(listener.advertised.host),
        ),
    )


def _is_here(host: str) -> bool:
    """Whether a host is a loopback address."""
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
