"""Network addresses: `log.example:9092`, `[::1]:9092`, `PLAINTEXT://log.example:9092`."""

import ipaddress
import re
from typing import NamedTuple

from tidings.errors import InvalidRequest

KAFKA_PORT = 9092

WILDCARD_HOST = "0.0.0.0"  # noqa: S104 -- an omitted host means this, as in Kafka

_PLAIN_SCHEMES = ("plaintext", "kafka", "tcp")
"""URL schemes accepted for an unencrypted broker."""

_SECURE_SCHEMES = ("ssl", "sasl_plaintext", "sasl_ssl")

_NAME = re.compile(r"\w(?:[\w.-]*\w)?\.?")
_SCHEME = re.compile(r"([A-Za-z][\w.+-]*)://(.*?)/?")


class Address(NamedTuple):
    """A host and a port."""

    host: str
    port: int


def read_address(text: str, *, port_min: int = 1) -> Address:
    """Parse an address, discarding any scheme.

    Raises:
        InvalidRequest: The address is malformed, or its scheme is not a plaintext one.
    """
    scheme, where = split_scheme(text)
    if scheme is not None and scheme.lower() in _SECURE_SCHEMES:
        raise InvalidRequest(
            f"{text!r} specifies TLS or SASL. Give only HOST:PORT here, and use options such as "
            "--tls and --user for security."
        )
    if scheme is not None and scheme.lower() not in _PLAIN_SCHEMES:
        raise _no_address(text)
    name, _, port = where.rpartition(":")
    host = _bare_host(name)
    is_port = port.isascii() and port.isdecimal() and port_min <= int(port[:6]) < 2**16
    if host is None or not is_port:
        raise _no_address(text)
    return Address(host, int(port))


def read_addresses(text: str) -> list[Address]:
    """Parse a comma- or space-separated list of brokers. A missing port is Kafka's default.

    Raises:
        InvalidRequest: An address is invalid, or the list is empty.
    """
    addresses = [read_address(_with_port(part)) for part in re.split(r"[\s,]+", text) if part]
    if not addresses:
        raise _no_address(text)
    return addresses


def _with_port(text: str) -> str:
    _, where = split_scheme(text)
    # A number alone is a port that lacks its host.
    is_host = where.endswith("]") or not (":" in where or where.isdecimal())
    return f"{text}:{KAFKA_PORT}" if is_host and _bare_host(where) else text


def write_address(host: str, port: int) -> str:
    """Format an address for `read_address` or a URL."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def reachable_host(host: str) -> str:
    """Return the address at which this machine reaches a server that listens on `host`."""
    return {WILDCARD_HOST: "127.0.0.1", "::": "::1"}.get(host, host)


def split_scheme(text: str) -> tuple[str | None, str]:
    """Split a string at `://` into the scheme (None if absent) and the rest."""
    text = text.strip()
    match = _SCHEME.fullmatch(text)
    return (None, text) if match is None else (match[1], match[2])


def read_host(text: str) -> str:
    """Parse a host name or IP address, stripping the brackets from an IPv6 literal.

    Raises:
        InvalidRequest: The string is not a valid host name or IP address.
    """
    host = _bare_host(text.strip())
    if host is None:
        raise InvalidRequest(f"{text!r} is not a host name or IP address.")
    return host


def _bare_host(host: str) -> str | None:
    """Return a host without IPv6 brackets, or None if it is invalid."""
    bare = host[1:-1] if host.startswith("[") and host.endswith("]") else host
    if ":" not in bare:
        return bare if bare == host and _NAME.fullmatch(bare) else None
    try:
        ipaddress.IPv6Address(bare)
    except ValueError:
        return None
    return bare


def _no_address(text: str) -> InvalidRequest:
    return InvalidRequest(f"{text!r} is not an address. Use HOST:PORT, such as log.example:9092.")
