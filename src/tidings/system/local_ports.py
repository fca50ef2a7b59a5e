"""Finds out whether a port of this machine is in use."""

import errno
import os
import socket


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
