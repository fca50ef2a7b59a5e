"""Finds out which addresses are this machine's, and which of its ports are in use."""

import errno
import os
import socket
from contextlib import suppress
from functools import lru_cache

HOSTS_MAX = 256


def is_taken(port: int) -> bool:
    """Whether a server listens on a port of localhost. The server notices nothing."""
    for host in ("127.0.0.1", "0.0.0.0", "::1"):  # noqa: S104 -- nothing listens
        try:
            with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
                if os.name != "nt":  # Connections that have just been closed do not count.
                    probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                probe.bind((host, port))
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                return True
    return False


def is_local(ip_address: str) -> bool:
    """Whether an address belongs to this machine."""
    family = socket.AF_INET6 if ":" in ip_address else socket.AF_INET
    with suppress(OSError), socket.socket(family) as probe:
        probe.bind((ip_address, 0))
        return True
    return False


def is_same_host(first: str, second: str) -> bool:
    """Whether two names or addresses lead to one machine."""
    both = _addresses_of(first), _addresses_of(second)
    return bool(both[0] & both[1]) or all(any(map(is_local, addresses)) for addresses in both)


@lru_cache(HOSTS_MAX)
def _addresses_of(host: str) -> frozenset[str]:
    try:
        return frozenset(str(entry[4][0]) for entry in socket.getaddrinfo(host, None))
    except (OSError, UnicodeError):
        return frozenset([host])
