"""Finds out which addresses are this machine's, and which of its ports are in use."""

import errno
import os
import socket
import sys
from collections.abc import Collection, Iterator
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

from tidings.system.process_group import members_of

HOSTS_MAX = 256

_LISTENING = "0A"


def is_taken(port: int, ip_address: str = "") -> bool:
    """Whether a server listens on a port of localhost, or of one address. It notices nothing."""
    for host in [ip_address] if ip_address else ("127.0.0.1", "0.0.0.0", "::1"):  # noqa: S104 -- nothing listens
        try:
            with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
                if os.name != "nt":  # Connections that have just been closed do not count.
                    probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                if host == "::":  # Otherwise a server on IPv4 would count too.
                    probe.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
                probe.bind((host, port))
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                return True
    return False


def is_served_by(port: int, process_groups: Collection[int]) -> bool | None:
    """Whether some process groups, and only they, listen on a port; None where that is unknown."""
    sockets = listeners(port)
    own: set[str] = set()
    if sockets:
        for process_id in members_of(process_groups):
            with suppress(OSError):  # The process has ended.
                own.update(_open_files(process_id))
    return None if sockets is None else bool(sockets) and sockets.keys() <= own


def serving_programs(port: int, names: Collection[str]) -> set[str]:
    """Return those of some programs that listen on a port, as far as Linux shows that.

    The sockets of another user's process are hidden, so it counts if that user has the port.
    """
    import psutil  # noqa: PLC0415 -- a faster start

    sockets = listeners(port) or {}
    found: set[str] = set()
    for process in psutil.process_iter() if sockets else ():
        with suppress(OSError, psutil.Error):  # The process has ended.
            if (name := process.name()) not in names:
                continue
            try:
                if not sockets.keys().isdisjoint(_open_files(process.pid)):
                    found.add(name)
            except PermissionError:
                if sys.platform == "linux" and process.uids().real in set(sockets.values()) - {0}:
                    found.add(name)
    return found


def own_client_ports(server_port: int) -> set[int]:
    """Return the ports from which this process is connected to a server."""
    import psutil  # noqa: PLC0415 -- a faster start

    ends = ((entry.laddr, entry.raddr) for entry in psutil.Process().net_connections("tcp"))
    return {own.port for own, peer in ends if own and peer and peer.port == server_port}


def listeners(port: int) -> dict[str, int] | None:
    """Return the sockets that listen on a port, by name, with their users; None except on Linux.

    psutil does not report a socket's user, and reads the open files of every process for this.
    """
    tables = [path.read_text("utf-8") for path in Path("/proc/net").glob("tcp*")]
    # The tables also have thousands of closed connections, which are not worth splitting.
    suffix = f":{port:04X}"
    rows = (line.split() for table in tables for line in table.splitlines() if suffix in line)
    listening = (row for row in rows if row[1].endswith(suffix) and row[3] == _LISTENING)
    return {f"socket:[{row[9]}]": int(row[7]) for row in listening} if tables else None


def _open_files(process_id: int) -> Iterator[str]:
    for descriptor in Path(f"/proc/{process_id}/fd").iterdir():
        with suppress(FileNotFoundError):
            yield str(descriptor.readlink())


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
    except OSError, UnicodeError:
        return frozenset([host])
