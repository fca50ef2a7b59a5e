"""The certificates of listeners, and their rules for the certificates of clients."""

import logging
from ipaddress import ip_address
from typing import NamedTuple

from tidings.errors import InvalidRequest
from tidings.kafka.security.certificate_names import MappingRules
from tidings.kafka.security.tokens import require_joserfc
from tidings.kafka.server.listening import Listening
from tidings.kafka.settings import BrokerSettings
from tidings.protocol.login.plain import PLAIN
from tidings.protocol.security.certificates import Certificates, refusal_of_clients
from tidings.protocol.security.protocols import SecurityProtocol
from tidings.protocol.security.settings import TlsSettings

logger = logging.getLogger(__name__)


class Way(NamedTuple):
    """The certificates and rules of a listener with TLS."""

    certificates: Certificates
    rules: MappingRules
    """Derive a principal from a client's certificate."""


def ways_in(settings: BrokerSettings) -> dict[str, Way]:
    """Return the certificates and rules by listener; listeners with equal settings share them.

    Raises:
        InvalidRequest: A certificate cannot be used, or there is none and there must be.
    """
    found: dict[str, Way] = {}
    known: dict[TlsSettings, Way] = {}
    for each in settings.every_listener:
        if each.protocol.is_encrypted:
            tls = settings.tls_of(each)
            if tls is None:
                raise InvalidRequest(
                    f"The listener {each.name} needs a certificate. Add --ssl-keystore-location "
                    "with a PEM file that has the certificate and its private key."
                )
            if tls not in known:
                known[tls] = Way(Certificates(tls), MappingRules(tls.principal_mapping_rules))
            found[each.name] = known[tls]
    return found


def check_security(settings: BrokerSettings) -> None:
    """Check that the listeners can be secure, before the broker opens anything.

    Raises:
        InvalidRequest: A certificate cannot be used, or something is missing.
    """
    ways_in(settings)
    if any(settings.login_of(each).tokens is not None for each in settings.every_listener):
        require_joserfc()


def warn_of_weakness(settings: BrokerSettings, listening: Listening) -> None:
    """Warn if a listener exposes passwords, or has a certificate that clients will refuse."""
    protocol, name = listening.settings.protocol, listening.settings.name
    mechanisms = settings.login_of(listening.settings).mechanisms
    if protocol is SecurityProtocol.SASL_PLAINTEXT and PLAIN in mechanisms:
        if not ip_address(listening.address.host).is_loopback:
            logger.warning(
                "whoever listens on the way to %s can read the passwords of clients that log in by "
                "PLAIN: use SASL_SSL, or leave PLAIN out of --sasl-enabled-mechanisms",
                name,
            )
        return
    host = listening.told.host
    tls = settings.tls_of(listening.settings)
    if tls is None or host in ("0.0.0.0", "::"):  # noqa: S104
        return
    refusal = refusal_of_clients(tls, host)
    if refusal is not None:
        logger.warning(
            "clients that connect to %s will refuse the certificate in %s: %s",
            host,
            tls.certificate,
            refusal,
        )
