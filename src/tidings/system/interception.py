"""The sockets with which the `fence` puts Tidings between a process and a server."""

import errno
import os
import socket
import subprocess
import sys
from pathlib import Path

CONNECT_TIMEOUT_S = 10

_CONNECT_AS = """
import os, socket, sys
os.setuid(int(sys.argv[1]))
sys.exit(socket.socket(fileno=0).connect_ex(sys.argv[2]))
"""


def connect_as(user_id: int, address: Path | tuple[str, int]) -> socket.socket:
    """Connect to a server, which may ask a Unix socket for its user. Raises OSError."""
    if not isinstance(address, Path):
        return socket.create_connection(address, CONNECT_TIMEOUT_S)
    if sys.platform != "linux":
        raise OSError(errno.ENOSYS, "only Linux has a fence")
    else:  # noqa: RET506 -- so that both branches are type-checked
        server = socket.socket(socket.AF_UNIX)
        if not address.is_absolute():
            code = server.connect_ex(f"\0{str(address)[1:]}")
        elif user_id == os.geteuid():
            code = server.connect_ex(str(address))
        else:
            command = [sys.executable, "-ISc", _CONNECT_AS, str(user_id), str(address)]
            code = subprocess.call(command, stdin=server.fileno())  # noqa: S603 -- our own program
        if code:
            server.close()
            raise OSError(code, os.strerror(code))
        return server


def socket_pair(protocol: str) -> tuple[socket.socket, socket.socket]:
    """Return two connected sockets. The first has the protocol that Linux calls so."""
    if not protocol.startswith("TCP"):
        return socket.socketpair()
    is_ipv6 = protocol == "TCPv6"
    with socket.create_server(("127.0.0.1", 0)) as listener:
        client = socket.socket(socket.AF_INET6 if is_ipv6 else socket.AF_INET)
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        client.connect(("::ffff:" * is_ipv6 + "127.0.0.1", listener.getsockname()[1]))
        return client, listener.accept()[0]
