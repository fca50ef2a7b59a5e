"""Gives web users the same permissions that they would have as Kafka clients.

A local visitor could also connect to any Kafka listener, and a remote visitor to any remotely
reachable one. The page requires the same authentication as the listeners that its visitors can
reach. But a firewall or an unpublished port may close a listener that looks reachable, so an open
listener beside one with authentication counts only as far as `AnonymousAccess` allows.
"""

import asyncio
import logging
import ssl
from collections.abc import Callable, Sequence
from enum import Enum, auto
from typing import NamedTuple

from tidings.kafka.broker import Broker
from tidings.kafka.server.listeners import Listening
from tidings.kafka.server.rejection_log import RejectionLog
from tidings.kafka.settings import BrokerSettings
from tidings.kafka.web.exposure import is_here, is_open, is_within_reach_of
from tidings.kafka.web.logins import is_valid
from tidings.protocol.login.exchange import LoginRefused, delay_rejection
from tidings.protocol.security.principal import Client, user
from tidings.protocol.security.protocols import SecurityProtocol
from tidings.web.users import IsUser, Login

logger = logging.getLogger(__name__)

Admits = Callable[[Client], bool]
"""Returns whether a user who has logged in may use a service."""


class AnonymousAccess(Enum):
    """Where an open listener opens a service, although another listener needs authentication."""

    NOWHERE = auto()
    ON_LOOPBACK = auto()
    EVERYWHERE = auto()

    def includes(self, host: str) -> bool:
        """Whether it applies to a service on this IP address."""
        return self is AnonymousAccess.EVERYWHERE or (
            self is AnonymousAccess.ON_LOOPBACK and is_here(host)
        )


class WebAddress(NamedTuple):
    """The address of an HTTP service."""

    host: str
    port: int
    is_encrypted: bool
    """Whether the service uses HTTPS."""


class Protection(NamedTuple):
    """The security arguments for `tidings.web.lazy_server.serving`."""

    is_user: IsUser | None = None
    tls: ssl.SSLContext | None = None
    names: Sequence[str] = ()


def protection(broker: Broker, host: str, admits: Admits) -> Protection:
    """Return settings that require a login, and HTTPS unless the address is loopback.

    If the broker has no certificate, plain HTTP is used, since Kafka logins are then unencrypted
    too.
    """
    complaints = RejectionLog()

    async def is_user(login: Login, address: str) -> bool:
        """Verify a login. Failures are delayed and logged, as they are for Kafka clients."""
        began_s = asyncio.get_running_loop().time()
        if await is_valid(broker, login) and admits(Client(address, user(login.name))):
            return True
        complaints.say(address, "login", str(LoginRefused.of_user(login.name)))
        await delay_rejection(began_s)
        return False

    return Protection(is_user, tls_context(broker.settings, host))


def protection_like(
    broker: Broker,
    listeners: Sequence[Listening],
    host: str,
    page_name: str,
    anonymous: AnonymousAccess,
) -> Protection:
    """Return a page's security settings, based on the listeners that its visitors can reach."""
    settings = broker.settings
    reachable = [
        listener for listener in listeners if is_within_reach_of(host, listener.address.host)
    ]
    if not reachable and not settings.is_secure:
        logger.warning(
            "anyone who can open the %s on %s has full access, although Kafka clients can only "
            "connect from this machine",
            page_name,
            host,
        )
        return Protection()
    unauthenticated = [listener for listener in reachable if is_open(settings, listener)]
    closed = [listener for listener in listeners if not is_open(settings, listener)]
    if unauthenticated and closed and not anonymous.includes(host):
        logger.info(
            "the %s requires a login, because the listener on %s:%d requires authentication. To "
            "open it, add --http-anonymous or set TIDINGS_SERVE_HTTP_ANONYMOUS=true",
            page_name,
            *closed[0].address,
        )
        has_users = any(listener.settings.protocol.has_login for listener in closed)
        return protection(broker, host, lambda _client: has_users)
    if any(
        listener.settings.protocol is SecurityProtocol.PLAINTEXT for listener in unauthenticated
    ):
        return Protection()
    if unauthenticated:
        return Protection(tls=tls_context(settings, host))
    has_logins = any(listener.settings.protocol.has_login for listener in reachable)
    return protection(broker, host, lambda _client: has_logins)


def tls_context(settings: BrokerSettings, host: str) -> ssl.SSLContext | None:
    """Return the TLS settings for a page on `host`; None on loopback or without a certificate."""
    if settings.own_tls is None or is_here(host):
        return None
    # Imported late: a broker without security starts faster without it.
    from tidings.protocol.security.certificates import Certificates  # noqa: PLC0415

    return Certificates(settings.own_tls).following_context()
