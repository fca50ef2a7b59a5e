"""Makes the two addresses of localhost, 127.0.0.1 and ::1, act as one.

Some clients try only one of them. Those that arrive on ::1 count as 127.0.0.1, so that ACLs and
quotas for that address do not depend on how a client resolves the name.
"""

import socket
from collections.abc import Sequence
from typing import Self

IPV4 = "127.0.0.1"
IPV6 = "::1"


class LoopbackPair:
    """A listening IPv4 socket, and one on the same port of ::1."""

    def __init__(self, ipv4: socket.socket, ipv6: socket.socket) -> None:
        self.sockets = ipv4, ipv6

    def getsockname(self) -> tuple[str, int]:
        """Return the IPv4 address."""
        host, port = self.sockets[0].getsockname()
        return host, port

    def dup(self) -> LoopbackPair:
        """Duplicate both sockets."""
        return LoopbackPair(*(member.dup() for member in self.sockets))

    def close(self) -> None:
        """Close both sockets."""
        for member in self.sockets:
            member.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


ServerSocket = socket.socket | LoopbackPair


def sockets_of(listening: ServerSocket) -> Sequence[socket.socket]:
    """Return the sockets on which a server must accept clients."""
    return listening.sockets if isinstance(listening, LoopbackPair) else (listening,)


def canonical_host(host: str, bound_host: str) -> str:
    """Return how a server on `bound_host` reports either end of a connection."""
    return IPV4 if host == IPV6 and ":" not in bound_host else host
