"""Gives the visitors of a page the rights that they would have as clients of the broker.

A visitor could also have come through a listener: on loopback through any, from elsewhere only
through one that is open there as well. The page asks for what these listeners ask for.
"""

import asyncio
import logging
import ssl
from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple

from tidings.kafka.broker import Broker
from tidings.kafka.server.complaints import Complaints
from tidings.kafka.server.listening import Listening
from tidings.kafka.settings import BrokerSettings
from tidings.kafka.web.exposure import is_here, is_open, leads_to
from tidings.protocol.login.exchange import LoginRefused, hide_effort
from tidings.protocol.security.protocols import SecurityProtocol
from tidings.web.users import IsUser, User

logger = logging.getLogger(__name__)

IsRight = Callable[[str, str, str], Awaitable[bool]]
"""Whether a user with this name and password may ask from this address."""


class WebAddress(NamedTuple):
    """Where something is served over HTTP."""

    host: str
    port: int
    is_encrypted: bool
    """Whether to ask by HTTPS."""


class Protection(NamedTuple):
    """What `tidings.web.serving.serving` needs besides the application."""

    is_user: IsUser | None = None
    tls: ssl.SSLContext | None = None
    names: Sequence[str] = ()


def protection(broker: Broker, host: str, is_right: IsRight) -> Protection:
    """Return how to serve only users on an address: by HTTPS if others can listen there.

    Without a certificate there is no HTTPS, as there is none for logins either.
    """
    complaints = Complaints()

    async def is_user(user: User, address: str) -> bool:
        """Answer as slowly as to a failed login of a client of Kafka, and log it as such."""
        began_s = asyncio.get_running_loop().time()
        if await is_right(*user, address):
            return True
        complaints.say(address, "login", str(LoginRefused.of_user(user.name)))
        await hide_effort(began_s)
        return False

    return Protection(is_user, _tls(broker.settings, host))


def protection_like(
    broker: Broker, listeners: Sequence[Listening], host: str, what: str
) -> Protection:
    """Return how to serve a page on an address, by the listeners that its visitors can reach."""
    settings = broker.settings
    ways = [each for each in listeners if leads_to(host, each.address.host)]
    if not ways and not settings.is_secure:
        logger.warning(
            "everyone who can open the %s on %s has all rights, although clients can only connect "
            "from this machine",
            what,
            host,
        )
        return Protection()
    open_ways = [each for each in ways if is_open(settings, each)]
    if any(each.settings.protocol is SecurityProtocol.PLAINTEXT for each in open_ways):
        return Protection()
    if open_ways:
        return Protection(tls=_tls(settings, host))
    has_logins = any(each.settings.protocol.has_login for each in ways)

    async def is_right(name: str, password: str, _address: str) -> bool:
        return has_logins and await broker.passwords.is_right(name, password)

    return protection(broker, host, is_right)


def _tls(settings: BrokerSettings, host: str) -> ssl.SSLContext | None:
    if settings.own_tls is None or is_here(host):
        return None
    # Imported late: a broker without security starts faster without it.
    from tidings.protocol.security.certificates import Certificates  # noqa: PLC0415

    return Certificates(settings.own_tls).following_context()
